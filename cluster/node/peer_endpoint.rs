//! The endpoint for other nodes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::watch as signal;
use weir_consensus::peer::{ClusterName, PeerListener, serve};
use weir_consensus::version::Compatibility;
use weir_meta::ClusterId;

use super::dispatch::{Dispatcher, Hello, MemberParts, SharedDispatcher};
use super::memory::MemoryBudget;
use super::options::NodeOptions;
use crate::base::background::Supervisor;
use crate::base::health::HealthState;
use crate::base::history::Standing;
use crate::base::time::ClusterTime;
use crate::control::{Identity, Member, OwnSettings, Process};

/// This node's description of itself, for its responses to `Hello`.
pub(super) fn hello(options: &NodeOptions, identity: &Identity) -> Hello {
    Hello {
        uuid: identity.uuid.to_string(),
        peer_address: options.peer_address.clone(),
        client_address: options.client_address.clone(),
        admin_address: options.admin_address.clone(),
        zone: options.zone.clone(),
    }
}

/// State that a node has whether or not it belongs to a cluster.
#[derive(Clone)]
pub(super) struct NodeState {
    pub(super) versions: Arc<Compatibility>,
    pub(super) time: Arc<ClusterTime>,
    pub(super) health: Arc<HealthState>,
    pub(super) process: Process,
    pub(super) standing: Arc<Standing>,
    pub(super) settings: OwnSettings,
}

impl NodeState {
    pub(super) fn of(options: &NodeOptions) -> Self {
        Self {
            versions: Arc::new(Compatibility::new(options.versions)),
            time: Arc::new(ClusterTime::new(Arc::clone(&options.clock))),
            health: Arc::default(),
            process: Process::default(),
            standing: Arc::new(Standing::at(options.peer_address.clone())),
            settings: options.settings.clone(),
        }
    }
}

/// Serves the requests of other nodes.
pub(super) struct PeerEndpoint {
    dispatcher: Arc<Dispatcher>,
}

impl PeerEndpoint {
    /// Reports the node's cluster from the start, if it belongs to one. It may take long until the rest of the node is open,
    /// and a node that finds no cluster may found another one.
    pub(super) fn of(hello: Hello, identity: &Identity, state: NodeState, memory: MemoryBudget) -> Self {
        let endpoint = Self {
            dispatcher: Arc::new(Dispatcher {
                hello,
                cluster: ClusterName::default(),
                node: AtomicU64::default(),
                process: state.process,
                versions: state.versions,
                time: state.time,
                health: state.health,
                standing: state.standing,
                settings: state.settings,
                response_bytes: memory.peer_response_bytes(),
                member: OnceLock::new(),
            }),
        };
        if let Some(member) = &identity.member {
            endpoint.set_member(member);
        }
        endpoint
    }

    /// Serves other nodes until this node is closed. Until it is a member, it responds to `Hello` only.
    pub(super) fn open(&self, listener: PeerListener, stopped: &signal::Receiver<bool>, supervisor: &Supervisor) {
        let name = Arc::clone(&self.dispatcher.cluster);
        let dispatcher = Arc::clone(&self.dispatcher);
        let versions = Arc::clone(&dispatcher.versions);
        let stopped = stopped.clone();
        supervisor.spawn_critical("peer-port", async move {
            let dispatcher = Arc::new(SharedDispatcher(dispatcher));
            if let Err(error) = serve(listener, name, versions, dispatcher, stopped).await {
                tracing::error!(%error, "peers cannot be served");
            }
        });
    }

    /// Sets the node's cluster. From now on, nodes of other clusters are refused.
    pub(super) fn set_member(&self, member: &Member) {
        self.dispatcher.node.store(member.node.0, Ordering::Relaxed);
        self.set_cluster(member.cluster);
    }

    pub(super) fn set_cluster(&self, cluster: ClusterId) {
        *self.dispatcher.cluster.write() = cluster.to_string();
    }

    /// Starts serving requests other than `Hello`.
    pub(super) fn set_member_parts(&self, parts: MemberParts) {
        // Never set before, as this is called once.
        let _ = self.dispatcher.member.set(parts);
    }
}

#[cfg(test)]
mod tests {
    use weir_meta::{NodeId, ReplicaId};

    use super::*;

    #[test]
    fn hello_reports_cluster_before_node_is_open() {
        let mut identity = Identity::generate();
        let state = NodeState {
            versions: Arc::default(),
            time: Arc::new(ClusterTime::new(Arc::new(crate::base::time::SystemClock))),
            health: Arc::default(),
            process: Process::default(),
            standing: Arc::default(),
            settings: OwnSettings::default(),
        };
        let reported = |identity: &Identity| {
            let endpoint = PeerEndpoint::of(Hello::default(), identity, state.clone(), MemoryBudget::UNLIMITED);
            endpoint.dispatcher.hello(0, false).cluster
        };
        assert_eq!(reported(&identity), "");
        let cluster = ClusterId(7);
        identity.member = Some(Member {
            cluster,
            node: NodeId(2),
            meta_replica: ReplicaId(2),
            bootstrap: Vec::new(),
            started: true,
            journal_cluster: None,
            peers: [].into(),
        });
        assert_eq!(reported(&identity), cluster.to_string());
    }
}
