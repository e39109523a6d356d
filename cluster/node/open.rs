//! Opens a node, step by step: its data directory, its cluster, its journal, the meta group, the streams.

use std::sync::Arc;

use tokio::sync::{Semaphore, watch as signal};
use weir_journal::Journal;

use super::bootstrap::{bootstrap_cluster, complete_restored, introduce, wait_for_state};
use super::data_directory::DataDirectory;
use super::journal::open_journal;
use super::options::{NodeOptions, OpenError};
use super::peer_endpoint::{NodeState, PeerEndpoint, hello};
use super::tasks::{Tasks, first_failure, spawn_until};
use super::{Node, force_new_cluster};
use crate::blocking::{blocking, stay_on_this_thread};
use crate::control::StorageKind;
use crate::control::{
    self, Commands, Discovery, Locator, Member, MemberParts, MetaGroupState, Place, Process, ReplicaManager,
    StoreOptions, Survey, addresses, in_use, routing_table,
};
use crate::group::NodeContext;
use crate::limits::READS_UNDER_WAY;
use crate::peer::{Addresses, Peers};
use crate::platform::{Network, Threads};
use crate::raft::{RaftSettings, Replica, ReplicaOptions};
use crate::repair::Repairs;
use crate::router::Router;
use crate::routing::{Routing, RoutingTable};
use crate::streams::ClusterStreams;
use crate::subscription::Service;
use crate::time::ClusterTime;
use crate::version::Compatibility;

impl Node {
    /// Opens a node. The first start bootstraps or joins a cluster. Later ones recover the node's state, also after a crash.
    /// Waits for other nodes where necessary. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn open(options: NodeOptions) -> Result<Self, OpenError> {
        Self::open_as(options, false).await
    }

    /// Opens a node as a new cluster of its own, after the other nodes lost their disks for good. Writes that this node had
    /// not received are lost. The other nodes cannot come back, but new nodes can join.
    ///
    /// # Errors
    /// [`OpenError`]; also when another node of the cluster responds.
    pub async fn open_as_new_cluster(options: NodeOptions) -> Result<Self, OpenError> {
        Self::open_as(options, true).await
    }

    async fn open_as(options: NodeOptions, forces_new_cluster: bool) -> Result<Self, OpenError> {
        if options.storage != StorageKind::Redb && !(options.nodes.is_empty() && options.join.is_empty()) {
            return Err(OpenError::NotReplicated);
        }
        let threads = options.platform.threads.clone();
        if matches!(threads, Threads::None(_)) {
            stay_on_this_thread();
        }
        let mut data_dir = DataDirectory::open(&options)?;
        let introduced = introduce(&options, &data_dir.identity)?;
        let forces_new_cluster = force_new_cluster::is_due(&data_dir, forces_new_cluster)?;
        let comes_back = data_dir.identity.member.is_some();
        let stores = store_options(&options, &data_dir);
        let (stop, stopped) = signal::channel(false);
        let space = Arc::new(data_dir.space());
        spawn_until(&stopped, Arc::clone(&space).run());

        let known = NodeState {
            versions: Arc::new(Compatibility::new(options.versions)),
            time: Arc::new(ClusterTime::new(Arc::clone(&options.clock))),
            fitness: Arc::default(),
            process: Process::default(),
        };
        let (versions, time) = (&known.versions, &known.time);
        let endpoint = PeerEndpoint::of(hello(&options, &data_dir.identity), &data_dir.identity, known.clone());
        endpoint.open(options.peer_listener, &stopped);
        let member = data_dir
            .belong(&introduced, &options.platform.network, versions)
            .await?;
        endpoint.name(&member);
        tracing::info!(cluster = %member.cluster, node = %member.node, "this node belongs to a cluster");
        let disk = (data_dir.in_memory, &data_dir.disk, &space);
        let peers = Peered::with(&member, &options.platform.network, versions);
        let machine = open_machine(&stores, &data_dir, &member).await?;
        let listed = introduced.listed.iter().chain(&introduced.join);
        let discovery = Arc::new(Discovery {
            machine: Arc::clone(&machine),
            peers: Arc::clone(&peers.peers),
            addresses: Arc::clone(&peers.addresses),
            cluster: member.cluster.to_string(),
            node: member.node,
            uuid: data_dir.identity.uuid,
            process: known.process,
            listed: listed.chain([&options.peer_address]).cloned().collect(),
        });
        let checked = async {
            match comes_back && !data_dir.in_memory {
                true => discovery.check_disk().await,
                false => Ok(()),
            }
        };
        let journal = open_journal(&data_dir.dir, &data_dir.identity, &member, disk, threads);
        let (checked, journal) = tokio::join!(checked, journal);
        checked?;
        let journal = journal?;
        data_dir.note_start(&member)?;
        if forces_new_cluster {
            discovery.check_alone().await?;
            force_new_cluster::begin(&data_dir, &journal, &member, &machine).await?;
        }
        let meta = Meta::open(&stores, &member, machine, &journal, &peers.peers).await?;
        if forces_new_cluster {
            force_new_cluster::take_over(&meta.commands, &meta.machine, member.node, &introduced.node).await?;
        }
        versions.note_running(meta.machine.states().borrow().cluster_version());
        let (fail, failed) = signal::channel(None);
        let routing = Routing::new(RoutingTable::default());
        let context = NodeContext {
            time: Arc::clone(time),
            versions: Arc::clone(versions),
            peers: Arc::clone(&peers.peers),
            routing: routing.clone(),
            journal: Arc::clone(&journal),
            disk: space,
            node: member.node.0,
            // Never 0, which stands for no client.
            client: uuid::Uuid::new_v4().as_u64_pair().0 | 1,
            blocking_reads: !data_dir.in_memory,
            reads: Arc::new(Semaphore::new(READS_UNDER_WAY)),
            releases: Arc::default(),
            work: Arc::default(),
            failed: fail.clone(),
        };
        let manager = Arc::new(ReplicaManager::new(Arc::new(context), stores));
        manager.count_memtables();
        let streams = Arc::new(ClusterStreams::new(Router::new(routing.clone(), Arc::clone(&manager))));
        let survey = Arc::new(Survey::new(Arc::clone(&peers.peers), Arc::clone(time), member.node.0));
        let repairs = Arc::new(Repairs::new(
            Arc::clone(&manager),
            Arc::clone(&meta.machine),
            Arc::clone(&survey),
        ));
        // From here on, other nodes can reach this node's replicas.
        endpoint.let_in(MemberParts {
            cluster: member.cluster.to_string(),
            can_replicate: options.storage == StorageKind::Redb,
            repairs: Arc::clone(&repairs),
            commands: Arc::clone(&meta.commands),
            machine: Arc::clone(&meta.machine),
            manager: Arc::clone(&manager),
            streams: Arc::clone(&streams),
        });
        // A node without a state must reach another member to get one.
        let locator = Locator {
            commands: Arc::clone(&meta.commands),
            peers: Arc::clone(&peers.peers),
            discovery,
        };
        spawn_until(&stopped, locator.run());
        let mut states = meta.machine.states();
        let state = tokio::select! {
            bootstrapped = async {
                bootstrap_cluster(&member, &introduced.node, &meta.commands, &meta.machine).await?;
                complete_restored(&mut data_dir, &meta.commands).await?;
                Ok(wait_for_state(&mut states, member.node).await)
            } => bootstrapped,
            failure = first_failure(&journal, &meta.replica) => Err(OpenError::Replica(failure)),
        }?;
        versions.note_running(state.cluster_version());
        peers.addresses.update(addresses(&state));
        routing.replace(routing_table(&state));
        // Sets the clocks before anything depends on them.
        survey.round(in_use(&state)).await;
        let followed = match forces_new_cluster {
            true => manager.follow_as_only_node(&state).await,
            false => manager.follow(&state).await,
        };
        followed.map_err(|error| OpenError::Replica(error.to_string()))?;
        if forces_new_cluster {
            force_new_cluster::note_end(&data_dir)?;
        }

        let subscriptions = Arc::new(Service::new(Arc::clone(&streams), meta.machine.states()));
        let tasks = Tasks {
            own: introduced.node,
            node: member.node,
            known: known.clone(),
            states,
            commands: meta.commands,
            machine: Arc::clone(&meta.machine),
            meta: Arc::clone(&meta.replica),
            manager: Arc::clone(&manager),
            journal: Arc::clone(&journal),
            peers: peers.peers,
            addresses: peers.addresses,
            routing,
            survey,
            repairs,
            streams: Arc::clone(&streams),
            subscriptions: Arc::clone(&subscriptions),
            upgrade_after: options.upgrade_after,
            failed: fail,
        };
        Ok(Self {
            admin: tasks.spawn(&stopped),
            streams,
            subscriptions,
            time: Arc::clone(time),
            manager,
            meta: meta.replica,
            meta_machine: meta.machine,
            journal,
            failed,
            stop,
        })
    }
}

fn store_options(options: &NodeOptions, data_dir: &DataDirectory) -> StoreOptions {
    StoreOptions {
        kind: options.storage,
        dir: data_dir.dir.join(control::GROUPS_DIR),
        cache_bytes: options.cache_bytes,
        settings: RaftSettings {
            heartbeat: options.heartbeat,
            election_timeout: options.election_timeout,
        },
        keep_log_bytes: options.keep_log_bytes,
        versions: options.versions,
        disk: Arc::clone(&data_dir.disk),
        files: Arc::clone(&options.platform.files),
    }
}

/// The connections to other nodes.
struct Peered {
    peers: Arc<Peers>,
    addresses: Arc<Addresses>,
}

impl Peered {
    fn with(member: &Member, network: &Network, versions: &Arc<Compatibility>) -> Self {
        let addresses = Arc::new(Addresses::default());
        addresses.update(member.peers.clone());
        let cluster = member.cluster.to_string();
        Self {
            peers: Arc::new(Peers::new(
                cluster,
                member.node.0,
                Arc::clone(&addresses),
                network.clone(),
                Arc::clone(versions),
            )),
            addresses,
        }
    }
}

async fn open_machine(
    stores: &StoreOptions,
    data_dir: &DataDirectory,
    member: &Member,
) -> Result<Arc<MetaGroupState>, OpenError> {
    let place = (!data_dir.in_memory).then(|| Place {
        disk: Arc::clone(&data_dir.disk),
        dir: data_dir.dir.join("meta"),
        file: format!("{}.state", member.meta_replica.0),
    });
    let versions = stores.versions;
    let machine = blocking(move || MetaGroupState::open(place)?.knowing(versions)).await;
    let machine = machine.map_err(OpenError::Thread)?;
    Ok(Arc::new(
        machine.map_err(|error| OpenError::Replica(error.to_string()))?,
    ))
}

/// This node's replica of the meta group.
struct Meta {
    replica: Arc<Replica>,
    machine: Arc<MetaGroupState>,
    commands: Arc<Commands>,
}

impl Meta {
    async fn open(
        stores: &StoreOptions,
        member: &Member,
        machine: Arc<MetaGroupState>,
        journal: &Arc<Journal>,
        peers: &Arc<Peers>,
    ) -> Result<Self, OpenError> {
        let number = member.meta_replica.0;
        let replica = Replica::open(ReplicaOptions {
            group: 0,
            replica: number,
            journal: Arc::clone(journal),
            peers: Arc::clone(peers),
            machine: Arc::clone(&machine) as Arc<dyn crate::raft::ReplicatedState>,
            settings: stores.settings,
            keep_log_bytes: stores.keep_log_bytes,
            // The first node starts the meta group as its only member, and then adds the others.
            initial_members: (!member.bootstrap.is_empty()).then(|| [(number, member.node.0)].into_iter().collect()),
        });
        let replica = replica.await.map_err(|error| OpenError::Replica(error.to_string()))?;
        let commands = Arc::new(Commands::new(Arc::clone(&replica), Arc::clone(peers), member.node.0));
        Ok(Self {
            replica,
            machine,
            commands,
        })
    }
}
