//! Balances the groups' leaders over the nodes that may lead.

use std::collections::BTreeMap;
use std::sync::Arc;

use weir_meta::plan::leader_transfers;
use weir_meta::{GroupId, MetaState, NodeId};

use super::reconcile::Reconciler;
use super::survey::in_use;
use crate::replication::replicas::calls::transfer_leadership;

impl Reconciler {
    /// Asks for the transfers that would spread `leaders` more evenly. A later round repeats those that fail.
    pub(super) async fn balance_leaders(&self, state: &MetaState, leaders: &BTreeMap<GroupId, NodeId>) {
        let now = self.survey.wall();
        // A balanced cluster needs no survey.
        if leader_transfers(state, leaders, now, |_, _| true).is_empty() {
            return;
        }
        // A node may have stopped or started since the last survey. A group transferred to it would accept no writes
        // for seconds.
        let responses = self.survey.round(in_use(state)).await;
        let own_may_lead = self.health.may_lead();
        let own_problems = self.replicas.problems();
        let may_lead = |group: GroupId, node: NodeId| {
            if node.0 == self.survey.node() {
                own_may_lead && own_problems.iter().all(|problem| problem.group != group.0)
            } else {
                let response = responses.get(&node.0);
                response.is_some_and(|response| response.may_lead() && response.is_healthy_in(group.0))
            }
        };
        for (group, from, to) in leader_transfers(state, leaders, now, may_lead) {
            // An operator may have cordoned a node or transferred a group since the round began.
            let latest = Arc::clone(&self.machine.states().borrow());
            if !latest.has_same_leadership(state) {
                return;
            }
            let Some(info) = state.group(group) else { continue };
            if let (Some(from), Some(to)) = (info.replica_on(from), info.replica_on(to)) {
                let _ = transfer_leadership(&self.peers, group.0, from.id.0, from.node.0, to.id.0).await;
            }
        }
    }
}
