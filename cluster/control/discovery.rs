//! Finds out which nodes respond at the known addresses. These are the addresses in the settings, those of nodes that have
//! searched for this one or refused it, and the former addresses of nodes, which another node may have taken over.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use thiserror::Error;
use tokio::time::Instant;
use weir_consensus::peer::{Addresses, Method, Peers};
use weir_meta::{NodeId, NodeState, NodeUuid, is_later};
use weir_proto::control as pb;

use super::meta_group_state::MetaGroupState;
use crate::base::history::Standing;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// How often to check whether another process with this node's identity is gone, and the pause in between. It may be
/// shutting down.
const ATTEMPTS: u32 = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

/// The response from one address.
pub(crate) type HelloResult = Result<pb::HelloReply, String>;

/// Finds out which node is at which address.
pub(crate) struct Discovery {
    pub(crate) machine: Arc<MetaGroupState>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) addresses: Arc<Addresses>,
    pub(crate) cluster: String,
    pub(crate) node: NodeId,
    pub(crate) uuid: NodeUuid,
    pub(crate) process: Process,
    pub(crate) standing: Arc<Standing>,
    /// Peer addresses from the node's settings, including its own.
    pub(crate) listed: Vec<String>,
}

/// Why a node must not take part with its disk.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DiskError {
    /// Two processes with one identity would receive each other's votes, writes and connections.
    #[error(
        "the node of this data directory is already running at {0}: one of the two directories is a copy of the \
         other. Stop one of the nodes. To add a node, start it with an empty directory and --join"
    )]
    Copy(String),
    /// The cluster has removed this node.
    #[error(
        "the node at {0} reports that this node was removed from the cluster. If a recovery or a forced new cluster \
         removed it, this node's log says whether it has writes that the cluster lacks. To add it as a new node, \
         start it with an empty data directory and --join"
    )]
    Removed(String),
    /// Other nodes still respond. A new cluster would leave them behind.
    #[error(
        "a new cluster cannot be forced while other nodes respond: {0}. If they form a majority, the cluster \
         works as it is; otherwise start this node as usual, and run `weir cluster recover`"
    )]
    NotAlone(String),
}

impl Discovery {
    /// Calls all known addresses.
    pub(crate) async fn call_all(&self) -> BTreeMap<String, HelloResult> {
        self.call_all_and(BTreeSet::new()).await
    }

    /// Calls all known addresses, and those in `next`.
    pub(crate) async fn call_all_and(&self, mut next: BTreeSet<String>) -> BTreeMap<String, HelloResult> {
        next.extend(self.listed.iter().map(|address| address.to_ascii_lowercase()));
        next.extend(self.addresses.all());
        next.extend(self.standing.callers());
        {
            let state = Arc::clone(&self.machine.states().borrow());
            let in_use = state.nodes().values().filter(|info| info.state.in_use());
            next.extend(in_use.map(|info| info.addresses.peer.to_string()));
        }
        let mut responses = BTreeMap::new();
        // An address in the settings may lead to any node, for example through a service name. That node reports its own
        // address, and perhaps newer ones of this node and the leader. The second round calls those.
        for _ in 0..2 {
            next.retain(|address| !responses.contains_key(address));
            self.wait_for_dns(&next, &mut responses).await;
            let calls = std::mem::take(&mut next).into_iter().map(|address| async {
                let response = self.call_with(&self.peers, &address).await;
                (address, response)
            });
            for (address, response) in futures_util::future::join_all(calls).await {
                if let Ok(hello) = &response
                    && hello.cluster == self.cluster
                {
                    let reported = [&hello.peer_address, &hello.asker_address, &hello.leader_address];
                    next.extend(reported.into_iter().filter(|address| !address.is_empty()).cloned());
                }
                responses.insert(address, response);
            }
        }
        responses
    }

    /// The checks take a node that does not respond for absent, which slow DNS must not cause.
    async fn wait_for_dns(&self, addresses: &BTreeSet<String>, responses: &mut BTreeMap<String, HelloResult>) {
        let before_ms = self.process.running_ms();
        let look_ups = addresses.iter().map(|address| self.peers.until_looked_up(address));
        futures_util::future::join_all(look_ups).await;
        // The processes that have responded must not seem younger than this one because of the wait.
        let waited_ms = self.process.running_ms() - before_ms;
        for hello in responses.values_mut().flatten() {
            hello.running_ms = hello.running_ms.saturating_add(waited_ms);
        }
    }

    /// Asks who is at an address, on these links.
    pub(crate) async fn call_with(&self, peers: &Peers, address: &str) -> HelloResult {
        let request = pb::HelloRequest {
            wants_settings: false,
            caller_address: self.standing.address(),
            is_stopping: false,
        };
        let body = request.encode_to_vec().into();
        let response = peers.call_at(address, Method::Hello, body, CALL_TIMEOUT);
        let body = response.await.map_err(|error| error.to_string())?;
        pb::HelloReply::decode(body).map_err(|error| error.to_string())
    }

    /// The nodes whose calls failed only because of TLS, with their addresses. They are not lost.
    pub(crate) async fn tls_failures(&self, responses: &BTreeMap<String, HelloResult>) -> Vec<(NodeId, String)> {
        let state = Arc::clone(&self.machine.states().borrow());
        let others = state
            .nodes()
            .iter()
            .filter(|(node, info)| **node != self.node && info.state.in_use());
        let probes = others.map(|(node, _)| async move {
            let address = self.addresses.get(node.0)?;
            let has_failed = responses.get(&address).is_some_and(Result::is_err);
            (has_failed && self.peers.fails_on_tls(&address).await).then_some((*node, address))
        });
        let probes = futures_util::future::join_all(probes).await;
        probes.into_iter().flatten().collect()
    }

    /// The node of this cluster that responded, identified by its disk's UUID. If the state does not know the UUID, the
    /// node is newer than the state, and its own id counts.
    fn member(&self, hello: &pb::HelloReply) -> Option<NodeId> {
        if hello.cluster != self.cluster {
            return None;
        }
        let uuid: NodeUuid = hello.uuid.parse().ok()?;
        if uuid == self.uuid {
            return Some(self.node);
        }
        let state = Arc::clone(&self.machine.states().borrow());
        if let Some((node, _)) = state.node_by_uuid(uuid) {
            return Some(node);
        }
        let node = NodeId(hello.node);
        (node.0 != 0 && state.node(node).is_none()).then_some(node)
    }

    /// The other nodes of this cluster that responded at their own address. Leaves out an isolated copy of one.
    pub(crate) fn members<'a>(
        &'a self,
        responses: &'a BTreeMap<String, HelloResult>,
    ) -> impl Iterator<Item = (NodeId, &'a str)> + 'a {
        responses.iter().filter_map(|(address, response)| {
            let hello = response.as_ref().ok()?;
            let node = self.member(hello).filter(|node| *node != self.node)?;
            let mut others = responses.values().flatten();
            let is_displaced = hello.is_isolated && others.any(|other| other.uuid == hello.uuid && !other.is_isolated);
            (hello.peer_address == *address && !is_displaced).then_some((node, address.as_str()))
        })
    }

    /// Describes the responses, for the log.
    pub(crate) fn describe(&self, responses: &BTreeMap<String, HelloResult>) -> Vec<String> {
        let lines = responses.iter().map(|(address, response)| match response {
            Err(error) => format!("{address}: {error}"),
            Ok(hello) => match self.member(hello) {
                Some(node) if node == self.node => format!("{address}: this node"),
                Some(node) => format!("{address}: node {node}"),
                None => format!("{address}: a node of another cluster"),
            },
        });
        lines.collect()
    }

    /// Checks whether a restarted node may take part with its disk.
    pub(crate) async fn check_disk(&self) -> Result<(), DiskError> {
        let mut attempt = 1;
        loop {
            let responses = self.call_all().await;
            match self.find_conflict(&responses) {
                Some(DiskError::Copy(_)) if attempt < ATTEMPTS => {}
                Some(error) => return Err(error),
                None => return Ok(()),
            }
            attempt += 1;
            tokio::time::sleep(ATTEMPT_PAUSE).await;
        }
    }

    /// Whether another process has this isolated node's identity, and the better claim to it.
    pub(crate) async fn is_displaced(&self) -> bool {
        let responses = self.call_all().await;
        let mut twins = responses.values().flatten().filter(|hello| self.is_duplicate(hello));
        twins.any(|twin| !twin.is_isolated || twin.running_ms >= self.process.running_ms())
    }

    /// Whether another process runs on a copy of this node's disk, or on the original of which this is a copy.
    fn is_duplicate(&self, hello: &pb::HelloReply) -> bool {
        let is_other_process = hello.process != 0 && hello.process != self.process.id;
        is_other_process && hello.cluster == self.cluster && hello.uuid == self.uuid.to_string()
    }

    fn find_conflict(&self, responses: &BTreeMap<String, HelloResult>) -> Option<DiskError> {
        let running_ms = self.process.running_ms();
        let state = Arc::clone(&self.machine.states().borrow());
        let knows_of_removal = state
            .node(self.node)
            .is_some_and(|info| info.state == NodeState::Removed);
        responses.iter().find_map(|(address, response)| {
            let hello = response.as_ref().ok().filter(|hello| hello.cluster == self.cluster)?;
            if hello.uuid == self.uuid.to_string() {
                // The process that started first keeps running.
                let is_first = self.is_duplicate(hello) && hello.running_ms >= running_ms;
                return is_first.then(|| DiskError::Copy(address.clone()));
            }
            // An earlier history, or one that was recovered separately, has no say.
            let theirs = hello.history.unwrap_or(state.history());
            let has_say = theirs == state.history() || is_later(theirs, state.history());
            (hello.removed && has_say && !knows_of_removal).then(|| DiskError::Removed(address.clone()))
        })
    }

    /// Checks that no other node of the cluster responds.
    pub(crate) async fn check_vacant(&self) -> Result<(), DiskError> {
        let responses = self.call_all().await;
        let others = responses.iter().filter_map(|(address, response)| {
            let hello = response.as_ref().ok()?;
            let node = self.member(hello).filter(|node| *node != self.node)?;
            Some(format!("node {node} at {address}"))
        });
        let mut others: Vec<String> = others.collect();
        for (node, address) in self.tls_failures(&responses).await {
            others.push(format!("node {node} at {address}, with a TLS error"));
        }
        if others.is_empty() {
            Ok(())
        } else {
            Err(DiskError::NotAlone(others.join(", ")))
        }
    }
}

/// One run of a node's process.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Process {
    /// Never 0, which stands for programs that send no id.
    pub(crate) id: u64,
    pub(crate) since: Instant,
}

impl Default for Process {
    fn default() -> Self {
        Self {
            id: uuid::Uuid::new_v4().as_u64_pair().0 | 1,
            since: Instant::now(),
        }
    }
}

impl Process {
    pub(crate) fn running_ms(&self) -> u64 {
        u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}
