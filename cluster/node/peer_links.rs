//! The connections to other nodes.

use std::sync::Arc;

use weir_consensus::peer::{Addresses, Network, PeerFilter, Peers};
use weir_consensus::raft::Guards;

use super::memory::MemoryBudget;
use super::peer_endpoint::NodeState;
use crate::control::Member;

pub(super) struct PeerLinks {
    pub(super) peers: Arc<Peers>,
    pub(super) addresses: Arc<Addresses>,
    pub(super) guards: Arc<Guards>,
}

impl PeerLinks {
    pub(super) fn with(member: &Member, network: &Network, state: &NodeState, memory: MemoryBudget) -> Self {
        let addresses = Arc::new(Addresses::default());
        addresses.update(member.peers.clone());
        let cluster = member.cluster.to_string();
        Self {
            peers: Arc::new(
                Peers::new(
                    cluster,
                    member.node.0,
                    Arc::clone(&addresses),
                    network.clone(),
                    Arc::clone(&state.versions),
                )
                .with_filter(Arc::clone(&state.standing) as Arc<dyn PeerFilter>)
                .with_link_bytes(memory.peer_request_bytes()),
            ),
            addresses,
            guards: Arc::clone(&state.standing.guards),
        }
    }
}
