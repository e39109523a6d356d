//! Unhealthy replicas, risky layouts, and work that waits.

use std::collections::BTreeMap;

use weir_admin_api::cluster::{LeaseWait, Status};
use weir_admin_api::repair::ReplicaProblem;
use weir_meta::MetaState;
use weir_proto::control::{self as pb, replica_problem::Kind};

use super::Admin;
use super::recovery::last_recovery;
use super::work::warnings_of;
use crate::control::in_use;

pub(super) fn problems_of(node: u64, problems: Vec<pb::ReplicaProblem>) -> Vec<ReplicaProblem> {
    let convert = |problem: pb::ReplicaProblem| ReplicaProblem {
        node,
        group: problem.group,
        kind: match problem.kind() {
            Kind::Damaged => "damaged",
            Kind::DiskFull => "disk-full",
            Kind::Lagging => "lagging",
            Kind::Stopped => "stopped",
            Kind::Diverged => "diverged",
            Kind::RolledBack => "rolled-back",
            Kind::Superseded => "superseded",
            Kind::Interrupted => "interrupted",
        }
        .to_owned(),
        file: problem.file,
        stream: problem.stream,
        cause: problem.cause,
        repair_error: problem.repair_error,
    };
    problems.into_iter().map(convert).collect()
}

fn waits_of(node: u64, waits: Vec<pb::LeaseWait>) -> Vec<LeaseWait> {
    let convert = |wait: pb::LeaseWait| LeaseWait {
        node,
        group: wait.group,
        waiter: wait.waiter,
        holder: wait.holder,
        seconds: wait.seconds,
    };
    waits.into_iter().map(convert).collect()
}

/// A node's own repairs, for its metrics.
#[derive(Debug)]
pub struct RepairReport {
    /// Its replicas that are not healthy.
    pub problems: Vec<ReplicaProblem>,
    /// Replicas that it has repaired since it started.
    pub repaired: u64,
    /// The bytes that its scrubs have read since it started.
    pub scrubbed_bytes: u64,
    /// How often it has rejoined as a new node since it started, because its files were damaged.
    pub rejoins: u64,
    /// The bytes that its erasures have copied and uploaded since it started.
    pub erasure_bytes: u64,
    /// Whether it has failed to erase something within `erase_within`.
    pub is_erasure_overdue: bool,
    /// The groups of the cluster that need a replica for which no node has room.
    pub groups_without_room: u64,
}

impl Admin {
    /// The part of the status that needs an operator's attention, by the latest responses of the other nodes.
    pub(super) fn findings(&self) -> Status {
        let mut problems = problems_of(self.node.0, self.repairs.problems());
        let mut waits = waits_of(self.node.0, self.reconciler.leases.waits());
        for (node, response) in self.upgrader.survey.latest() {
            problems.extend(problems_of(node, response.problems));
            waits.extend(waits_of(node, response.waits));
        }
        problems.sort_by_key(|problem| (problem.node, problem.group));
        waits.sort_by_key(|wait| (wait.group, wait.node));

        let state = self.state();
        let mut warnings = self.node_warnings();
        for node in self.repairs.dead_nodes(&state) {
            warnings.push(format!(
                "node {node} has been unreachable for longer than replace_after: its replicas move to spare nodes, if there are any"
            ));
        }
        let groups_without_room = self.groups_without_room();
        warnings.extend(self.room_warning(&groups_without_room));
        let work = self.work();
        warnings.extend(work.iter().flat_map(warnings_of));
        warnings.extend(zone_warnings(&state));
        if !self.is_splitting(&state) {
            warnings.extend(size_warning(&state));
        }
        warnings.extend(self.split_warning(&state));
        warnings.extend(self.erasure_warnings());
        warnings.extend(self.recovery_warnings(&state));
        warnings.extend(self.auth_warning());
        let differing_settings = self.differing_settings();
        for (key, values) in &differing_settings {
            warnings.push(format!(
                "the setting {key} should be the same on all nodes, but is {values}"
            ));
        }
        let tier_warnings = self.tier_warnings();
        warnings.extend(tier_warnings.clone());
        Status {
            problems,
            health: self.health(),
            warnings,
            tier_warnings,
            waits,
            groups_without_room: groups_without_room.iter().map(|group| group.0).collect(),
            work,
            differing_settings,
            requires_auth: self.requires_auth(),
            recovery: last_recovery(&state),
            ..Status::default()
        }
    }

    /// This node's repairs. Sends no requests.
    #[must_use]
    pub fn repair_report(&self) -> RepairReport {
        RepairReport {
            problems: problems_of(self.node.0, self.repairs.problems()),
            repaired: self.repairs.repaired_replicas(),
            scrubbed_bytes: self.repairs.scrubbed_bytes(),
            rejoins: self.repairs.has_rejoined().into(),
            erasure_bytes: self.eraser.rewritten_bytes(),
            is_erasure_overdue: !self.eraser.report().overdue.is_empty(),
            groups_without_room: self.groups_without_room().len() as u64,
        }
    }
}

/// One warning for each named zone that holds a majority of some replicated group.
fn zone_warnings(state: &MetaState) -> impl Iterator<Item = String> {
    let mut groups_by_zone: BTreeMap<String, usize> = BTreeMap::new();
    for group in state.groups().values().filter(|group| group.replicas.len() > 1) {
        let nodes = group.replicas.iter().filter_map(|replica| state.node(replica.node));
        let zones: Vec<String> = nodes.map(|node| node.zone.to_string()).collect();
        let has_majority = |zone: &&String| zones.iter().filter(|other| other == zone).count() * 2 > zones.len();
        if let Some(zone) = zones.iter().find(has_majority)
            && !zone.is_empty()
        {
            *groups_by_zone.entry(zone.clone()).or_default() += 1;
        }
    }
    let all = crate::text::count(state.groups().len() as u64, "group");
    groups_by_zone.into_iter().map(move |(zone, count)| {
        format!(
            "zone {zone} holds a majority of the replicas in {count} of {all}: these groups stop if that zone fails"
        )
    })
}

fn size_warning(state: &MetaState) -> Option<String> {
    let nodes = in_use(state).count();
    let groups = state.groups().len();
    (nodes > groups).then(|| {
        format!("the cluster has more nodes ({nodes}) than groups ({groups}): some nodes lead no group; see `weir cluster split`")
    })
}
