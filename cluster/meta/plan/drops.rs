//! Describes everything that a recovery drops, for the operator who has to agree to it.

use std::fmt::Display;

use weir_protocol::slot::of_control_path;

use super::recovery::{GroupPlan, Loss};
use crate::slots::Slot;
use crate::state::{MetaState, NodeState};

/// One clause for each kind of thing that is lost between the survivors' state and the planned one.
pub(super) fn describe(before: &MetaState, after: &MetaState, groups: &[GroupPlan]) -> Vec<String> {
    let mut drops = contents(after, groups);
    drops.extend(recent_changes(groups));
    drops.extend(operations(before, after));
    drops
}

fn groups_with(loss: Loss, groups: &[GroupPlan]) -> Vec<u64> {
    let matching = groups.iter().filter(|plan| plan.group != 0 && plan.loss == loss);
    matching.map(|plan| plan.group).collect()
}

/// What was stored in the slots of which no replica has survived.
fn contents(state: &MetaState, groups: &[GroupPlan]) -> Vec<String> {
    let whole = groups_with(Loss::AllStreams, groups);
    let partial = groups_with(Loss::SomeStreams, groups);
    let mut drops = Vec::new();
    for (share, dropped) in [("all", &whole), ("some", &partial)] {
        if let Some(dropped) = list("group", dropped) {
            drops.push(format!(
                "{share} streams of {dropped}, with their producers, snapshots and tiered data"
            ));
            drops.push(format!(
                "{share} subscriptions stored in {dropped}, even those whose streams survive: create them again"
            ));
        }
    }
    if drops.is_empty() {
        return drops;
    }
    drops.push("the messages that forks in other groups have inherited from these streams".to_owned());
    let keys = "the keys that sign webhooks and wake tokens: receivers must fetch the new key set";
    match group_of_keys(state) {
        Some(group) if whole.contains(&group) => drops.push(keys.to_owned()),
        Some(group) if partial.contains(&group) => drops.push(format!("possibly {keys}")),
        _ => {}
    }
    // Every group has a copy of them.
    if whole.len() == state.groups().len() {
        drops.push("all policies, with their retention and quotas: set them again".to_owned());
    }
    drops
}

/// The group that stores the subscriptions' secrets.
fn group_of_keys(state: &MetaState) -> Option<u64> {
    let slot = Slot::new(of_control_path(""))?;
    Some(state.cluster()?.slots.group(slot).0)
}

/// What only the lost replicas of a surviving group may have received.
fn recent_changes(groups: &[GroupPlan]) -> Vec<String> {
    let mut drops = Vec::new();
    let mut behind = groups_with(Loss::RecentWrites, groups);
    behind.extend(groups_with(Loss::SomeStreams, groups));
    behind.sort_unstable();
    if let Some(behind) = list("group", behind) {
        drops.push(format!(
            "later changes to streams, subscriptions and policies in {behind}, if any"
        ));
    }
    if groups.iter().any(|plan| plan.group == 0 && plan.loss != Loss::Nothing) {
        drops.push("later changes to tokens and nodes, if any".to_owned());
    }
    drops
}

/// What operators have begun or decided, and may want to repeat.
fn operations(before: &MetaState, after: &MetaState) -> Vec<String> {
    let survivors = || after.active_nodes().map(|(node, _)| node);
    let cordoned = survivors().filter(|node| before.cordoned_nodes().contains(node));
    let leaving = survivors().filter(|node| before.node(*node).is_some_and(|info| info.state == NodeState::Draining));
    let moving = before.groups().iter().filter(|(_, info)| info.change.is_some());
    let aborted = before
        .splits
        .current
        .iter()
        .filter(|split| after.group(split.child).is_none());
    let mut drops = Vec::new();
    for (operation, subjects) in [
        ("the cordon of", list("node", cordoned)),
        ("the decommissioning of", list("node", leaving)),
        (
            "the move of a replica of",
            list("group", moving.map(|(group, _)| group)),
        ),
        ("the split of", list("group", aborted.map(|split| split.parent))),
    ] {
        if let Some(subjects) = subjects {
            drops.push(format!("{operation} {subjects}"));
        }
    }
    drops
}

/// Names ids after their noun, such as `nodes 1, 2`. `None` if there are none.
fn list(noun: &str, ids: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let ids = Vec::from_iter(ids.into_iter().map(|id| id.to_string()));
    match ids.as_slice() {
        [] => None,
        [id] => Some(format!("{noun} {id}")),
        _ => Some(format!("{noun}s {}", ids.join(", "))),
    }
}
