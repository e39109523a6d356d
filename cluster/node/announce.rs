//! Reports this node's addresses to the meta group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::peer::{Method, Peers};
use weir_meta::{Address, Addresses, Command, MetaError, NewNode, NodeId};
use weir_proto::control::HelloReply;

use crate::base::background::Backoff;
use crate::control::{CommandError, Commands, MetaGroupState};

/// Pause after a failed attempt.
const PAUSE: Duration = Duration::from_millis(500);

/// Longest pause while the cluster refuses the addresses. It refuses them until the node that holds them reports new ones.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps this node's addresses and zone in the meta group's state up to date.
#[derive(Clone)]
pub(super) struct Announcer {
    pub(super) commands: Arc<Commands>,
    pub(super) machine: Arc<MetaGroupState>,
    pub(super) peers: Arc<Peers>,
    pub(super) node: NodeId,
    pub(super) own: NewNode,
}

impl Announcer {
    /// Runs forever. Other nodes can reach this one only if the cluster knows its addresses.
    pub(super) async fn run(self) {
        let mut states = self.machine.states();
        self.report().await;
        // A node that takes over this node's address marks this node as moved. That may overwrite a newer address, which is
        // then reported again.
        while states.changed().await.is_ok() {
            let is_marked_as_moved = {
                let state = states.borrow_and_update();
                let recorded = state.node(self.node).map(|info| &info.addresses.peer);
                recorded.is_some_and(|peer| Some(peer) == moved_placeholder(self.node).as_ref())
            };
            if is_marked_as_moved {
                self.report().await;
            }
        }
    }

    /// Retries until the cluster knows the addresses.
    async fn report(&self) {
        let mut pause = PAUSE;
        let mut logged = None;
        let mut refusals = Backoff::new(PAUSE * 2, LONGEST_PAUSE);
        while !self.is_recorded() {
            let Err(error) = self.update_node(self.node, self.own.addresses.clone()).await else {
                return;
            };
            if let CommandError::Refused(refusal) = &error {
                if let MetaError::AddressTaken(holder) = refusal
                    && self.free_address(*holder).await
                {
                    continue;
                }
                if logged.as_ref() != Some(refusal) {
                    tracing::warn!(%error, "the cluster has not accepted this node's addresses yet");
                    logged = Some(refusal.clone());
                }
                pause = refusals.next_delay();
            }
            tokio::time::sleep(pause).await;
        }
    }

    fn is_recorded(&self) -> bool {
        let state = Arc::clone(&self.machine.states().borrow());
        let info = state.node(self.node);
        info.is_none_or(|info| info.addresses == self.own.addresses && info.zone == self.own.zone)
    }

    async fn update_node(&self, node: NodeId, addresses: Addresses) -> Result<(), CommandError> {
        let state = Arc::clone(&self.machine.states().borrow());
        let zone = match state.node(node) {
            Some(info) if node != self.node => info.zone.clone(),
            _ => self.own.zone.clone(),
        };
        let command = Command::UpdateNode { node, addresses, zone };
        self.commands.run(command).await.map(drop)
    }

    /// Frees this node's address in the state. Two nodes may have swapped their addresses, and neither can register its own
    /// while the other one holds it. An address that leads to this node leads to no other, so `holder` gets a placeholder
    /// address until it reports its new address.
    async fn free_address(&self, holder: NodeId) -> bool {
        let own_address = self.own.addresses.peer.as_str();
        let response = self
            .peers
            .call_at(own_address, Method::Hello, Bytes::new(), CALL_TIMEOUT)
            .await;
        let hello = response.ok().and_then(|body| HelloReply::decode(body).ok());
        if hello.is_none_or(|hello| hello.uuid != self.own.uuid.to_string()) {
            return false;
        }
        let state = Arc::clone(&self.machine.states().borrow());
        let recorded = state.node(holder).map(|info| info.addresses.clone());
        let (Some(recorded), Some(peer)) = (recorded, moved_placeholder(holder)) else {
            return false;
        };
        if recorded.peer != self.own.addresses.peer {
            // The holder has reported its new address meanwhile.
            return false;
        }
        tracing::info!(%holder, address = own_address, "this node has the former address of another node");
        self.update_node(holder, Addresses { peer, ..recorded }).await.is_ok()
    }
}

/// The address recorded for a node that has moved to an unknown one. No name below `invalid` ever resolves (RFC 6761).
fn moved_placeholder(node: NodeId) -> Option<Address> {
    format!("node-{node}.moved.invalid:1").parse().ok()
}
