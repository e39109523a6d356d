//! Brings a node back as a new one if its journal, identity or meta state is damaged, or if it went back in time.
//! `readmit` is the cluster's side.
//!
//! 1. The node asks the cluster until it agrees. Up to here, no file changes.
//! 2. It records its [`Intent`]. From now on the old files are never opened, and a start continues with the next step.
//! 3. The cluster checks again, registers the new node, and marks the old one as lost.
//! 4. The node sets the old files aside (`repair/old_files`), and writes its new identity.
//! 5. It deletes the intent, before it creates a journal. So the intent's UUID is never that of a node which has voted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::sync::watch as signal;
use weir_consensus::blocking::blocking;
use weir_consensus::peer::{CallError, Method, PeerListener, Peers};
use weir_consensus::raft::ADVICE;
use weir_journal::Disk;
use weir_meta::{ClusterId, Command, NewNode, NodeUuid};
use weir_mutant::Mutant;
use weir_proto::control::{self as pb, rejoin_reply::Verdict};
use weir_proto::raft::LogId;

use super::bootstrap::describe_node;
use super::data_directory::{DataDirectory, stored_state};
use super::force_new_cluster;
use super::options::{NodeOptions, OpenError};
use super::peer_endpoint::{NodeState, PeerEndpoint, hello};
use super::restart::Restart;
use crate::base::background::Supervisor;
use crate::base::disk::{JOURNAL_DIR, read, seal, unseal, write_atomically};
use crate::base::history::{Isolation, Standing};
use crate::control::{Discovery, Identity, Member, Reminder};
use crate::operations::repair::OldFiles;
use crate::replication::replicas::{ReplicaManager, addresses};

const INTENT_FILE: &str = "rejoin.json";

const RETRY_PAUSE: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Which node is replaced by which.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Intent {
    cluster: ClusterId,
    uuid: NodeUuid,
    successor: NodeUuid,
    /// The error that the start failed with.
    pub(super) cause: String,
    /// Peer addresses at which other nodes may be.
    peers: BTreeSet<String>,
    /// Whether the old files have writes that the cluster lacks, and so are never deleted.
    #[serde(default)]
    has_own_writes: bool,
    #[serde(skip)]
    is_recorded: bool,
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> OpenError {
    move |error| OpenError::Replica(format!("{} cannot be used: {error}", path.display()))
}

impl Intent {
    /// The intent of a start that was interrupted.
    pub(super) fn load(options: &NodeOptions) -> Result<Option<Self>, OpenError> {
        let path = options.data_dir.join(INTENT_FILE);
        if options.platform.disk.metadata(&path).is_err() {
            return Ok(None);
        }
        let intent = read(&*options.platform.disk, &path).and_then(|bytes| unseal(&bytes));
        Ok(Some(Self {
            is_recorded: true,
            ..intent.map_err(file_error(&path))?
        }))
    }

    fn record(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        write_atomically(disk, dir, INTENT_FILE, &seal(self)?)
    }

    /// Finds out from the intact files which node this was. `None` if that is uncertain, or if there is no other node to ask.
    pub(super) fn new(options: &NodeOptions, cause: &OpenError) -> Option<Self> {
        let disk = &options.platform.disk;
        let dir = &options.data_dir;
        let identity = Identity::read(&**disk, dir).ok();
        let member = identity.as_ref().and_then(|identity| identity.member.as_ref());
        let by_identity = member.zip(identity.as_ref());
        let by_identity = by_identity.map(|(member, identity)| (member.cluster, identity.uuid));
        let by_journal = weir_journal::owner(&dir.join(JOURNAL_DIR), &**disk).ok().flatten();
        let by_journal = by_journal.map(|owner| {
            let [cluster, uuid] = [owner.cluster, owner.node].map(u128::from_be_bytes);
            (ClusterId(cluster), NodeUuid(uuid))
        });
        let (cluster, uuid) = by_identity.or(by_journal)?;
        let journal_cluster = member.and_then(|member| member.journal_cluster).unwrap_or(cluster);
        if by_journal.is_some_and(|owner| owner != (journal_cluster, uuid)) {
            return None;
        }
        // The journal of a former copy names its original.
        let state = stored_state(disk, dir);
        let stored_cluster = state.as_ref().and_then(|state| state.cluster());
        let cluster = stored_cluster.map_or(cluster, |stored| stored.id);
        let mut peers: BTreeSet<String> = options.nodes.iter().chain(&options.join).cloned().collect();
        if let Some(member) = member {
            let others = member.peers.iter().filter(|(node, _)| **node != member.node.0);
            peers.extend(others.map(|(_, address)| address.clone()));
        }
        if let Some(state) = state
            && let Some((this_node, _)) = state.node_by_uuid(uuid)
        {
            let mut others = addresses(&state).filter(|(node, _)| *node != this_node.0).peekable();
            // The only node of a cluster has no other node to ask.
            others.peek()?;
            peers.extend(others.map(|(_, address)| address));
        }
        peers.remove(&options.peer_address);
        if peers.is_empty() {
            return None;
        }
        Some(Self {
            cluster,
            uuid,
            successor: Identity::generate().uuid,
            // That advice is wrong for a node that waits: its directory may have the last copy.
            cause: cause.to_string().replace(&format!(". {ADVICE}"), ""),
            peers,
            has_own_writes: false,
            is_recorded: false,
        })
    }
}

/// Leaves a data directory with the identity of a new member. Waits while the cluster lacks a majority. Returns `false` if
/// only an operator can help.
pub(super) async fn rejoin(
    options: &NodeOptions,
    listener: PeerListener,
    mut intent: Intent,
) -> Result<bool, OpenError> {
    let mut data_dir = DataDirectory {
        dir: options.data_dir.clone(),
        disk: Arc::clone(&options.platform.disk),
        in_memory: false,
        memory_disk: Arc::default(),
        identity: Identity {
            uuid: intent.successor,
            member: None,
            restored: Vec::new(),
        },
    };
    // By forcing a new cluster, the operator has declared this directory the last copy.
    if !matches!(
        force_new_cluster::is_due(&data_dir, options.forces_new_cluster),
        Ok(false)
    ) {
        return Ok(false);
    }
    tracing::error!(
        cause = intent.cause,
        "this node's files are damaged; it will rejoin as a new node if its groups have a healthy majority \
         without it"
    );
    let node_state = NodeState::of(options);
    let versions = Arc::clone(&node_state.versions);
    let client = RejoinClient {
        standing: Arc::clone(&node_state.standing),
        committed: BTreeMap::new(),
        successor: describe_node(options, &data_dir.identity)?.node,
        peers: Arc::new(Peers::new(
            intent.cluster.to_string(),
            0,
            Arc::default(),
            options.platform.network.clone(),
            versions,
        )),
    };
    // Other nodes learn that the old node is gone, and a node with an empty disk learns that there is a cluster.
    let (_stop, stopped) = signal::channel(false);
    let endpoint = PeerEndpoint::of(
        hello(options, &data_dir.identity),
        &data_dir.identity,
        node_state,
        options.memory,
    );
    endpoint.set_cluster(intent.cluster);
    endpoint.open(listener, &stopped, &Supervisor::default());

    let old_files = OldFiles::of(&data_dir.disk, &data_dir.dir, intent.uuid);
    let intent_path = data_dir.dir.join(INTENT_FILE);
    if !intent.is_recorded {
        if weir_mutant::is(Mutant::RejoinWithoutMajority) {
            old_files.set_aside().map_err(file_error(old_files.path()))?;
        } else if client.ask_until_decided(&mut intent, false).await.is_none() {
            return Ok(false);
        }
        intent
            .record(&*data_dir.disk, &data_dir.dir)
            .map_err(file_error(&intent_path))?;
    }
    let Some(joined) = client.ask_until_decided(&mut intent, true).await else {
        return Ok(false);
    };
    let member = Member::joined(intent.cluster, joined);
    let node = member.node;
    data_dir.identity.member = Some(member);
    let replace_files = blocking(move || {
        old_files.set_aside().map_err(file_error(old_files.path()))?;
        let kept = if intent.has_own_writes {
            old_files.keep().map(|()| true)
        } else {
            old_files.keep_if_room(&data_dir.space())
        };
        let is_kept = kept.map_err(file_error(old_files.path()))?;
        data_dir.save()?;
        let removed = data_dir.disk.remove(&intent_path);
        let removed = removed.and_then(|()| data_dir.disk.sync_dir(&data_dir.dir));
        removed.map_err(file_error(&intent_path))?;
        Ok::<_, OpenError>(is_kept.then(|| old_files.path().display().to_string()))
    });
    let old_files = replace_files.await.map_err(OpenError::Thread)??;
    tracing::warn!(%node, old_files, "this node has rejoined as a new node, and its replicas are being rebuilt");
    Ok(true)
}

/// Takes the first two steps for a running node that went back in time. It stays open meanwhile, so that a recovery can use it.
#[derive(Clone)]
pub(super) struct Rejoiner {
    pub(super) discovery: Arc<Discovery>,
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) own: NewNode,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) restart: Restart,
}

impl Rejoiner {
    pub(super) async fn run(self) {
        let mut changes = self.discovery.standing.changes();
        loop {
            let verdict = self.discovery.standing.verdict();
            let Some(verdict) = verdict.filter(|verdict| verdict.isolation == Isolation::RolledBack) else {
                let _ = changes.changed().await;
                continue;
            };
            let has_ended = async {
                while self.discovery.standing.verdict().as_ref() == Some(&verdict) {
                    let _ = changes.changed().await;
                }
            };
            tokio::select! {
                biased;
                () = has_ended => {}
                () = self.ask(verdict.cause.clone()) => {}
                () = self.restart_if_duplicate() => {}
            }
        }
    }

    /// Restarts the node if it is a copy of one that runs, as peers could take it for that one. The start then refuses the
    /// directory. Never returns.
    async fn restart_if_duplicate(&self) {
        while !self.discovery.is_displaced().await {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.restart
            .request("another process is running with this node's identity");
        std::future::pending().await
    }

    /// Never returns.
    async fn ask(&self, cause: String) {
        let state = Arc::clone(&self.discovery.machine.states().borrow());
        let mut peers = BTreeSet::from_iter(self.discovery.addresses.all());
        peers.extend(self.discovery.listed.iter().cloned());
        peers.remove(self.own.addresses.peer.as_str());
        let successor = Identity::generate().uuid;
        let client = RejoinClient {
            successor: NewNode {
                uuid: successor,
                ..self.own.clone()
            },
            peers: Arc::clone(&self.discovery.peers),
            standing: Arc::clone(&self.discovery.standing),
            committed: self.manager.committed(),
        };
        let intent = state.cluster().map(|cluster| Intent {
            cluster: cluster.id,
            uuid: self.own.uuid,
            successor,
            cause,
            peers,
            has_own_writes: self.discovery.standing.has_own_writes(),
            is_recorded: false,
        });
        if let Some(mut intent) = intent
            && client.ask_until_decided(&mut intent, false).await.is_some()
        {
            match intent.record(&*self.disk, &self.dir) {
                Ok(()) => self.restart.request("it is rejoining as a new node"),
                Err(error) => {
                    tracing::error!(%error, "this node cannot record in its data directory that it is rejoining")
                }
            }
        }
        std::future::pending().await
    }
}

/// Calls the cluster on behalf of the new node.
struct RejoinClient {
    successor: NewNode,
    /// Its calls carry the cluster's id, so the nodes of any other cluster refuse them.
    peers: Arc<Peers>,
    standing: Arc<Standing>,
    /// See [`pb::RejoinRequest::committed`].
    committed: BTreeMap<u64, LogId>,
}

impl RejoinClient {
    /// Asks until the meta group's leader agrees. `None` if the cluster refuses.
    async fn ask_until_decided(&self, intent: &mut Intent, commit: bool) -> Option<pb::JoinReply> {
        let request = pb::RejoinRequest {
            uuid: intent.uuid.to_string(),
            successor: Command::RegisterNode(self.successor.clone()).encode().into(),
            commit,
            committed: self.committed.clone().into_iter().collect(),
        };
        let body = Bytes::from(request.encode_to_vec());
        let mut reminder = Reminder::new();
        loop {
            intent.peers.extend(self.standing.callers());
            let calls = intent
                .peers
                .iter()
                .map(|address| self.ask(address.clone(), body.clone()));
            let mut calls: FuturesUnordered<_> = calls.collect();
            let mut reasons = Vec::new();
            let mut refusal = None;
            while let Some((address, reply)) = calls.next().await {
                intent.peers.extend(reply.peers);
                intent.has_own_writes |= reply.has_own_writes;
                match reply.verdict {
                    Some(Verdict::Granted(joined)) => return Some(joined),
                    Some(Verdict::Wait(reason)) => reasons.push(format!("{address}: {reason}")),
                    Some(Verdict::Refused(reason)) => refusal = Some(reason),
                    None => reasons.push(format!("{address}: its response cannot be decoded")),
                }
            }
            if let Some(reason) = refusal {
                tracing::error!(reason, "this node cannot rejoin as a new node");
                return None;
            }
            intent.peers.remove(self.successor.addresses.peer.as_str());
            if reminder.is_due() {
                tracing::warn!(
                    cause = intent.cause,
                    asked = ?reasons,
                    "this node waits for a healthy majority of its groups before it rejoins; keep its files, as they \
                     may be the last copy"
                );
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn ask(&self, address: String, body: Bytes) -> (String, pb::RejoinReply) {
        let verdict = match self.peers.call_at(&address, Method::Rejoin, body, CALL_TIMEOUT).await {
            Ok(body) => return (address, pb::RejoinReply::decode(body).unwrap_or_default()),
            Err(CallError::Refused { .. }) => Verdict::Wait("it is starting, or is damaged as well".to_owned()),
            Err(error) => Verdict::Wait(error.to_string()),
        };
        let reply = pb::RejoinReply {
            verdict: Some(verdict),
            ..pb::RejoinReply::default()
        };
        (address, reply)
    }
}
