//! Real `weir serve` processes, and the namespaces and disks that they run on.
//!
//! | file | what it holds |
//! |---|---|
//! | `sandbox` | The namespaces of a run, which remove everything when they end |
//! | `scratch` | The run's folder, and the removal of what dead runs left |
//! | `disk` | A node's own file system on a loop device |
//! | `volume` | A device with the speed of a cloud's volume |
//! | `node` | One process: start, kill, pause, shutdown |
//! | `binary` | Finds or builds the program to test |
//! | `certificates` | The certificate of nodes that encrypt |
//! | `bucket` | The bucket of the cold tier |
//! | `plain` | Requests for streams outside of the history |
//! | `admin` | Client of the admin API |
//! | `command` | Runs helper programs |
//! | `error` | Errors of the harness itself |

pub(crate) mod admin;
pub(crate) mod binary;
pub(crate) mod bucket;
pub(crate) mod certificates;
pub(crate) mod command;
pub(crate) mod disk;
pub(crate) mod error;
pub(crate) mod node;
pub(crate) mod plain;
pub(crate) mod sandbox;
pub(crate) mod scratch;
mod volume;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

pub use error::Error;

use crate::net::proxy::{self, Pids};
use crate::net::switch::Switch;
use crate::net::{CLIENTS, Rules, wire};
use admin::{Admin, Group, Member};
use bucket::Bucket;
use disk::Disk;
use node::{Addresses, Ended, Launch, Node};

/// Time limit for the cluster to form, on a busy machine.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);

/// Of the bucket.
pub(crate) const TIER_FOLDER: &str = "tier";

/// Where the nodes run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// Each node in its own network namespace, and on its own disk.
    Namespaces,
    /// All nodes on loopback, behind proxies.
    Loopback,
}

impl Place {
    /// The name in a history.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Namespaces => "namespaces",
            Self::Loopback => "loopback",
        }
    }
}

/// The configuration of a cluster.
#[derive(Debug, Clone)]
pub(crate) struct Setup {
    /// Where it runs.
    pub(crate) place: Place,
    /// The run's folder.
    pub(crate) scratch: PathBuf,
    /// The folder for the logs.
    pub(crate) logs: PathBuf,
    /// The program.
    pub(crate) binary: PathBuf,
    /// Number of nodes that form the cluster.
    pub(crate) nodes: u32,
    /// Number of spare nodes, which may join later.
    pub(crate) spares: u32,
    /// Number of groups.
    pub(crate) groups: u32,
    /// Further flags for all nodes.
    pub(crate) flags: Vec<String>,
    /// Further variables for all nodes.
    pub(crate) variables: Vec<(String, String)>,
    /// The libfaketime library, if clocks are to be changed.
    pub(crate) faketime: Option<PathBuf>,
    /// Whether nodes in namespaces get a disk of their own.
    pub(crate) has_disks: bool,
    /// The folder for the data of these disks, if they are to be modelled cloud volumes.
    pub(crate) volumes: Option<PathBuf>,
    /// Whether the nodes have a cold tier.
    pub(crate) has_tier: bool,
    /// The folder for MinIO, if that is to serve the bucket.
    pub(crate) minio: Option<PathBuf>,
    /// Seed for all randomness in the network.
    pub(crate) seed: u64,
}

/// A running cluster. Dropping it kills its processes.
pub(crate) struct Cluster {
    /// The network's faults.
    pub(crate) rules: Rules,
    nodes: Vec<Node>,
    members: u32,
    pids: Pids,
    bucket: Option<Bucket>,
    _switch: Option<Switch>,
}

impl Cluster {
    /// Starts all nodes except the spares, and waits until they serve.
    ///
    /// # Errors
    /// When something that it needs is missing, or the cluster does not form in time.
    pub(crate) async fn start(setup: &Setup) -> Result<Self, Error> {
        let rules = Rules::new(setup.seed);
        std::fs::create_dir_all(&setup.logs).map_err(Error::io(setup.logs.display()))?;
        let count = setup.nodes + setup.spares;
        let switch = match setup.place {
            Place::Namespaces => Some(wire::join(&setup.scratch, count as usize, &rules).await?),
            Place::Loopback => None,
        };
        let address = match setup.place {
            Place::Namespaces => wire::address(CLIENTS),
            Place::Loopback => Ipv4Addr::LOCALHOST,
        };
        let bucket = match &setup.minio {
            _ if !setup.has_tier => None,
            Some(dir) => Some(Bucket::start_minio(address, dir, &setup.logs.join("minio.log")).await?),
            None => Some(Bucket::start(address).await?),
        };
        let mut cluster = Self {
            bucket,
            rules,
            nodes: Vec::new(),
            members: setup.nodes,
            pids: Pids::default(),
            _switch: switch,
        };
        for id in 1..=count {
            let node = cluster.make(setup, id).await?;
            cluster.nodes.push(node);
        }
        let founders: Vec<String> = cluster
            .members()
            .map(|node| node.addresses.advertised.to_string())
            .collect();
        let founders = founders.join(",");
        for node in &mut cluster.nodes {
            let how = if node.id <= setup.nodes { "--nodes" } else { "--join" };
            node.add_flags(&[how.to_owned(), founders.clone()]);
        }
        for node in cluster.members() {
            cluster.start_node(node.id).await?;
        }
        cluster.wait_settled(FORM_TIMEOUT).await?;
        Ok(cluster)
    }

    async fn make(&self, setup: &Setup, id: u32) -> Result<Node, Error> {
        let log = setup.logs.join(format!("n{id}.log"));
        let mut launch = Launch {
            binary: setup.binary.clone(),
            flags: setup.flags.clone(),
            variables: setup.variables.clone(),
            bucket_variables: self.bucket.iter().flat_map(Bucket::variables).collect(),
            namespace: None,
        };
        if self.bucket.is_some() {
            launch.flags.extend(["--tier-url".to_owned(), Bucket::url(TIER_FOLDER)]);
        }
        launch.flags.extend(["--groups".to_owned(), setup.groups.to_string()]);
        let mut clock = None;
        if let Some(library) = &setup.faketime {
            let file = setup.scratch.join(format!("n{id}.clock"));
            std::fs::write(&file, "+0").map_err(Error::io(file.display()))?;
            launch.variables.extend(faketime_variables(library, &file));
            clock = Some(file);
        }
        let folder = setup.scratch.join(format!("n{id}"));
        let mut node = match setup.place {
            Place::Namespaces => {
                let disk = match setup.has_disks {
                    true => Some(Disk::make(&setup.scratch, id, setup.volumes.as_deref()).await?),
                    false => None,
                };
                launch.namespace = Some(wire::namespace(&setup.scratch, id as usize));
                let address = |port| SocketAddr::from((wire::address(id as usize), port));
                let addresses = Addresses {
                    client: address(4437),
                    admin: address(4439),
                    peer: address(4436),
                    advertised: address(4436),
                };
                let mut node = Node::new(id, addresses, launch, &folder, log);
                node.disk = disk;
                node
            }
            Place::Loopback => {
                std::fs::create_dir_all(&folder).map_err(Error::io(folder.display()))?;
                let addresses = self.behind_proxy(id as usize).await?;
                Node::new(id, addresses, launch, &folder, log)
            }
        };
        node.clock = clock;
        Ok(node)
    }

    /// Picks free ports for a node, and starts a proxy in front of its peer port.
    async fn behind_proxy(&self, id: usize) -> Result<Addresses, Error> {
        let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let mut free = Vec::new();
        for _ in 0..3 {
            free.push(bind().await.map_err(Error::io("a free port"))?);
        }
        let address = |listener: &TcpListener| listener.local_addr().map_err(Error::io("a free port"));
        let (client, admin, peer) = (address(&free[0])?, address(&free[1])?, address(&free[2])?);
        let front = bind().await.map_err(Error::io("a free port"))?;
        let advertised = address(&front)?;
        tokio::spawn(proxy::serve(
            front,
            id,
            peer,
            self.rules.clone(),
            Arc::clone(&self.pids),
        ));
        Ok(Addresses {
            client,
            admin,
            peer,
            advertised,
        })
    }

    /// The nodes that formed it.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.id <= self.members)
    }

    /// All nodes, including the spares.
    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// How many nodes formed it.
    pub(crate) const fn size(&self) -> u32 {
        self.members
    }

    /// A node by its number.
    pub(crate) fn node(&self, id: u32) -> &Node {
        &self.nodes[id as usize - 1]
    }

    /// The bucket of its cold tier.
    ///
    /// # Errors
    /// When it has none.
    pub(crate) fn bucket(&self) -> Result<&Bucket, Error> {
        self.bucket.as_ref().ok_or_else(|| Error::state("the run has no tier"))
    }

    /// The admin API of a node.
    pub(crate) fn admin(&self, id: u32) -> Admin {
        Admin::new(self.node(id).addresses.admin)
    }

    /// The cluster's state, from any node that responds.
    ///
    /// # Errors
    /// When none responds.
    pub(crate) async fn view(&self) -> Result<View, Error> {
        self.view_of_others(&[]).await
    }

    /// The cluster's state, from any node that responds, except the nodes in `but`. A node with old or damaged files may
    /// have outdated information.
    ///
    /// # Errors
    /// When none responds.
    pub(crate) async fn view_of_others(&self, but: &[u32]) -> Result<View, Error> {
        let mut last = Error::state("there are no nodes");
        for node in self.nodes.iter().filter(|node| !but.contains(&node.id)) {
            if node.hold().await.is_up() {
                match View::of(&self.admin(node.id), &self.nodes).await {
                    Ok(view) => return Ok(view),
                    Err(error) => last = error,
                }
            }
        }
        Err(last)
    }

    /// Starts a node unless it is running.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub(crate) async fn start_node(&self, id: u32) -> Result<(), Error> {
        self.start_node_with(id, &[]).await
    }

    /// Like [`Cluster::start_node`], with further flags for this start only.
    pub(crate) async fn start_node_with(&self, id: u32, flags: &[&str]) -> Result<(), Error> {
        let mut held = self.node(id).hold().await;
        held.start(flags)?;
        if let Some(pid) = held.pid() {
            let mut pids = self.pids.lock();
            pids.insert(pid, id as usize);
        }
        Ok(())
    }

    /// Undoes every fault on a node, in an order that works, and starts the node.
    ///
    /// # Errors
    /// When something cannot be undone.
    pub(crate) async fn restore(&self, id: u32) -> Result<(), Error> {
        self.rules.heal_end(id as usize);
        {
            let mut held = self.node(id).hold().await;
            if held.is_paused() {
                held.resume()?;
            }
            if let Some(disk) = &held.node().disk {
                disk.empty()?;
            }
        }
        self.start_node(id).await
    }

    /// Waits until all members have joined, and the cluster is settled.
    ///
    /// # Errors
    /// What is missing, when it takes longer than `limit`.
    pub(crate) async fn wait_settled(&self, limit: Duration) -> Result<Duration, Error> {
        let began = Instant::now();
        loop {
            let missing = match self.what_is_missing().await {
                None => return Ok(began.elapsed()),
                Some(missing) => missing,
            };
            if began.elapsed() > limit {
                return Err(Error::state(format!(
                    "the cluster has not settled within {limit:?}: {missing}"
                )));
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn what_is_missing(&self) -> Option<String> {
        let status = match self.admin(1).status().await {
            Ok(status) => status,
            Err(error) => return Some(error.to_string()),
        };
        if let Some(node) = self.absent_member(&status.nodes) {
            return Some(format!("{} has not joined, or does not respond", node.name()));
        }
        (!status.settled).then(|| {
            format!(
                "groups without leader {:?}, {} moves, nodes {}",
                status.groups_without_leader, status.moves, status.node_health
            )
        })
    }

    /// A node that should be a member, and is not among those that respond. The cluster cannot know that it is to join.
    pub(crate) fn absent_member(&self, listed: &[Member]) -> Option<&Node> {
        self.members().find(|node| {
            let address = node.addresses.admin.to_string();
            !listed
                .iter()
                .any(|member| member.answers && member.admin_address == address)
        })
    }

    /// Takes the processes that ended without the harness ending them.
    pub(crate) async fn take_ends(&self) -> Vec<Ended> {
        let mut ends = Vec::new();
        for node in &self.nodes {
            ends.extend(node.hold().await.take_ends());
        }
        ends
    }

    /// Kills all processes.
    ///
    /// # Errors
    /// When a process does not end.
    pub(crate) async fn kill_all(&self) -> Result<(), Error> {
        for node in &self.nodes {
            node.hold().await.kill().await?;
        }
        Ok(())
    }
}

/// The cluster as one node sees it, with the harness's node numbers.
pub(crate) struct View {
    /// The groups.
    pub(crate) groups: Vec<Group>,
    /// Its members, including removed ones.
    pub(crate) members: Vec<Member>,
    /// The member that leads the meta group.
    pub(crate) meta_leader: Option<u64>,
    /// Whether any one node may be stopped.
    pub(crate) settled: bool,
    /// The harness's number of every member, including removed ones.
    all: BTreeMap<u64, u32>,
    numbers: BTreeMap<u64, u32>,
}

impl View {
    async fn of(admin: &Admin, nodes: &[Node]) -> Result<Self, Error> {
        let status = admin.status().await?;
        let groups = admin.groups().await?;
        let number = |address: &str| nodes.iter().find(|node| node.addresses.admin.to_string() == address);
        let all = status
            .nodes
            .iter()
            .filter_map(|member| Some((member.id, number(&member.admin_address)?.id)));
        let all: BTreeMap<u64, u32> = all.collect();
        // If two members have the same address, the later one is running.
        let numbers = status
            .nodes
            .iter()
            .filter(|member| member.state != "removed" && member.state != "lost")
            .filter_map(|member| Some((member.id, *all.get(&member.id)?)));
        let numbers = numbers.collect();
        Ok(Self {
            groups,
            numbers,
            all,
            meta_leader: status.meta_leader,
            settled: status.settled,
            members: status.nodes,
        })
    }

    /// The members that the harness's node `id` is or was, except for removed ones.
    pub(crate) fn members_of(&self, id: u32) -> impl DoubleEndedIterator<Item = &Member> {
        let is_it = move |member: &&Member| self.all.get(&member.id) == Some(&id) && member.state != "removed";
        self.members.iter().filter(is_it)
    }

    /// The groups that have a replica on a member.
    pub(crate) fn groups_on(&self, member: u64) -> impl Iterator<Item = &Group> {
        let hosts = move |group: &&Group| group.replicas.iter().any(|replica| replica.node == member);
        self.groups.iter().filter(hosts)
    }

    /// The harness's number of a member.
    pub(crate) fn number(&self, member: u64) -> Option<u32> {
        self.numbers.get(&member).copied()
    }

    /// The harness's numbers of the leaders' nodes, once per group.
    pub(crate) fn leaders(&self) -> impl Iterator<Item = u32> {
        self.groups.iter().filter_map(|group| self.number(group.leader_node?))
    }

    /// The sum of all groups' terms, which grows with every election.
    pub(crate) fn terms(&self) -> u64 {
        self.groups.iter().map(|group| group.term).sum()
    }
}

/// Variables that shift a process's wall clock by the offset in `file`, and leave the monotonic clock alone.
fn faketime_variables(library: &Path, file: &Path) -> Vec<(String, String)> {
    [
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME_TIMESTAMP_FILE", file.display().to_string()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ("FAKETIME_NO_CACHE", "1".to_owned()),
        ("NO_FAKE_STAT", "1".to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .to_vec()
}

/// Names a link between two nodes, or between a node and the clients.
pub(crate) fn link_name(from: usize, to: usize) -> String {
    let name = |end| match end {
        CLIENTS => "clients".to_owned(),
        node => format!("n{node}"),
    };
    format!("{}>{}", name(from), name(to))
}
