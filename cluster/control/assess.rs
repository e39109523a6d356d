//! Collects the facts about this node that need no request, and has it judged.

use weir_meta::{GroupInfo, MetaState, NodeId, NodeState};
use weir_mutant::Mutant;
use weir_protocol::feature::OLDEST_SERVED_VERSION;
use weir_protocol::reason::FaultReason;

use crate::base::health::{Diagnosis, LocalFacts, ReplicaState};
use crate::replication::group::{Group, HealthIssue};
use crate::replication::replicas::ReplicaManager;

/// Brings the node's status up to date.
pub(crate) fn assess(state: &MetaState, manager: &ReplicaManager) -> Diagnosis {
    let context = manager.context();
    let node = NodeId(context.node);
    let groups = manager.groups();
    let locals = Vec::from_iter(groups.iter().filter_map(|group| group.host.local()));
    let lag = locals.iter().filter_map(|local| local.lag()).max();
    context
        .health
        .with_meters(|meters| meters.lag = lag.unwrap_or_default());
    let leads_all = locals
        .iter()
        .all(|local| local.replica.observer.is_leader() && local.replica.observer.is_acknowledged());
    let without_leader_for = groups.iter().map(|group| group.leader.unconfirmed_for()).max();
    context.health.update(LocalFacts {
        node: node.0,
        refusal: context.standing.refusal().map(FaultReason::text),
        lacks_auth: context.standing.lacks_auth(),
        is_removed: !state.node(node).is_some_and(|info| info.state.in_use()),
        is_cordoned: state.is_cordoned(node),
        is_version_refused: context.versions.is_refused(),
        is_clock_wrong: context.time.is_wrong(),
        is_disk_full: !manager.has_space(),
        is_in_memory: context.disk.is_memory(),
        refuses_entries: !groups.iter().all(|group| group.host.has_space_to_follow()),
        replicas: worst_replica(state, manager, node),
        placements: state.groups().values().map(nodes_of).collect(),
        has_followers: !leads_all,
        lacks_a_majority: groups.iter().any(|group| group.host.lacks_majority()),
        without_leader_for: without_leader_for.unwrap_or_default(),
    })
}

fn nodes_of(group: &GroupInfo) -> Vec<u64> {
    group.replicas.iter().map(|replica| replica.node.0).collect()
}

fn worst_replica(state: &MetaState, manager: &ReplicaManager, node: NodeId) -> ReplicaState {
    let assigned = state.groups().iter().filter_map(|(id, info)| {
        let replica = info.replica_on(node)?;
        let group = manager.group(id.0);
        Some(group.map_or(ReplicaState::Missing, |group| replica_state(&group, replica.id.0)))
    });
    let worst = assigned.max();
    let is_receiving = || {
        let mut incoming = state.groups().values().filter_map(GroupInfo::incoming);
        incoming.any(|replica| replica.node == node)
    };
    if weir_mutant::is(Mutant::UnreadyWhileReceiving) && is_receiving() {
        return ReplicaState::Stopped;
    }
    let is_awaited = manager.context().health.is_starting() && is_awaited(state, node, worst.is_some());
    let least = if is_awaited {
        ReplicaState::Awaited
    } else if state.cluster_version() < OLDEST_SERVED_VERSION {
        // Also a node without replicas waits for the switch.
        ReplicaState::CatchingUp
    } else {
        ReplicaState::Current
    };
    worst.map_or(least, |worst| worst.max(least))
}

fn replica_state(group: &Group, replica: u64) -> ReplicaState {
    let issue = group.host.health_issue().map(|(_, issue)| issue);
    let local = group.host.local().filter(|local| local.replica.id() == replica);
    match (issue, local) {
        (Some(HealthIssue::DiskFull), _) => ReplicaState::OutOfSpace,
        (Some(HealthIssue::Diverged(_)), _) => ReplicaState::Diverged,
        (Some(HealthIssue::Stopped(_)), _) => ReplicaState::Stopped,
        (Some(HealthIssue::Damaged(_)), None) => ReplicaState::Rebuilding,
        // It is closed while a copy replaces its store.
        (Some(HealthIssue::Lagging), None) => ReplicaState::Behind,
        (None, None) => ReplicaState::Missing,
        (_, Some(local)) if !local.is_caught_up() && local.lag().is_some() => ReplicaState::Behind,
        (_, Some(local)) if !local.is_caught_up() => ReplicaState::CatchingUp,
        (Some(HealthIssue::Lagging), Some(local)) => local.lag().map_or(ReplicaState::Current, ReplicaState::Lagging),
        // A damaged replica that is open still votes, and serves what is intact. It may be the only one.
        (Some(HealthIssue::Damaged(_)) | None, Some(_)) => ReplicaState::Current,
    }
}

/// Whether a node that has just started makes up for replicas that groups still lack. It stays unready meanwhile, in the place of
/// the node that is missing, so that a rolling restart does not take a second replica from those groups. The other nodes stay
/// ready, whatever they receive.
fn is_awaited(state: &MetaState, node: NodeId, has_replicas: bool) -> bool {
    let Some(own) = state.node(node).filter(|info| info.state == NodeState::Active) else {
        return false;
    };
    let makes_up_for = |replica: &weir_meta::Replica| {
        let lost = state.node(replica.node).filter(|info| !info.state.in_use());
        lost.is_some_and(|lost| !has_replicas || lost.addresses.peer == own.addresses.peer)
    };
    let wanted = state.wanted_replicas();
    let awaits_node = |info: &GroupInfo| {
        let could_join = info.replicas.len() < wanted && info.replica_on(node).is_none();
        could_join || info.replicas.iter().any(makes_up_for)
    };
    state.groups().values().any(awaits_node)
}
