//! Balances the leaders within the limits that the nodes' health and the operators set.

use std::collections::BTreeSet;

use weir_protocol::Timestamp;

use super::exchange::leader_exchange;
use super::leaders::{Leaders, Transfer, can_lead, leader_balance};
use crate::ids::{GroupId, NodeId};
use crate::state::MetaState;

/// The transfers of [`leader_balance`], or else those of [`leader_exchange`], among the nodes that may lead.
///
/// A node that is cordoned, or for which `may_lead` is false, gets no group. It is not emptied either: it may only have missed
/// one survey, and otherwise hands its groups over by itself.
///
/// While a group is led where it is pinned, it stays there, and the nodes that it was taken from get no other group. Neither
/// holds back a leader whose node is being drained.
pub fn leader_transfers(
    state: &MetaState,
    leaders: &Leaders,
    now: Timestamp,
    may_lead: impl Fn(GroupId, NodeId) -> bool,
) -> Vec<Transfer> {
    let mut pinned = BTreeSet::new();
    let mut relieved: BTreeSet<NodeId> = BTreeSet::new();
    for (group, pin) in &state.leadership.pins {
        if pin.is_in_force(now) && leaders.get(group) == Some(&pin.to) {
            pinned.insert(*group);
            relieved.extend(pin.from.iter().copied());
        }
    }
    let is_allowed = |group: GroupId, node: NodeId| {
        let leader = leaders.get(&group).copied();
        if leader == Some(node) {
            return true;
        }
        if state.is_cordoned(node) || !may_lead(group, node) {
            return false;
        }
        let must_move = leader.is_some_and(|leader| !can_lead(state, group, leader));
        let reverts_transfer = pinned.contains(&group) || relieved.contains(&node);
        must_move || !reverts_transfer
    };
    let transfers = leader_balance(state, leaders, &is_allowed);
    if transfers.is_empty() {
        leader_exchange(state, leaders, &is_allowed)
    } else {
        transfers
    }
}
