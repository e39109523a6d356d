//! Unhealthy replicas, risky layouts, and work that waits.

use std::collections::BTreeMap;

use weir_admin_api::cluster::{LeaseWait, Status};
use weir_meta::MetaState;
use weir_proto::control as pb;

use super::overview::Overview;
use super::recovery::last_recovery;
use super::report::problems_of;
use super::work::warnings_of;
use crate::control::in_use;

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

impl Overview {
    /// The part of the status that needs an operator's attention, by the latest responses of the other nodes.
    pub(super) fn findings(&self) -> Status {
        let mut problems = problems_of(self.node.0, self.repairs.problems());
        let mut waits = waits_of(self.node.0, self.leases.waits());
        for (node, response) in self.survey.latest() {
            problems.extend(problems_of(node, response.problems));
            waits.extend(waits_of(node, response.waits));
        }
        problems.sort_by_key(|problem| (problem.node, problem.group));
        waits.sort_by_key(|wait| (wait.group, wait.node));

        let state = self.control.state();
        let mut warnings = self.node_warnings();
        for node in self.repairs.dead_nodes(&state) {
            warnings.push(format!(
                "node {node} has been unreachable for longer than replace_after: its replicas move to spare nodes, if there are any"
            ));
        }
        let groups_without_room = self.control.groups_without_room();
        warnings.extend(self.control.room_warning(&groups_without_room));
        let work = self.work.of_all_nodes();
        warnings.extend(work.iter().flat_map(warnings_of));
        warnings.extend(zone_warnings(&state));
        if !self.splits.is_splitting(&state) {
            warnings.extend(size_warning(&state));
        }
        warnings.extend(self.splits.split_warning(&state));
        warnings.extend(self.jobs.erasure_warnings());
        warnings.extend(self.recovery.recovery_warnings(&state));
        warnings.extend(self.settings.auth_warning());
        warnings.extend(state.is_copy().then(|| COPY_WARNING.to_owned()));
        let differing_settings = self.settings.differing_settings();
        for (key, values) in &differing_settings {
            warnings.push(format!(
                "the setting {key} should be the same on all nodes, but is {values}"
            ));
        }
        let tier_warnings = self.tier.tier_warnings();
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
            requires_auth: self.settings.requires_auth(),
            began_empty: Some(state.epoch() & weir_meta::EPOCH_OF_COPY == 0),
            original: state.original().map(ToOwned::to_owned),
            is_copy: state.is_copy(),
            recovery: last_recovery(&state),
            ..Status::default()
        }
    }
}

const COPY_WARNING: &str = "this cluster is a copy, so it holds back all webhooks, and a restore does not choose its backups over \
     the original's. If it replaces the original, run `weir cluster promote`";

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
    let all = crate::base::text::count(state.groups().len() as u64, "group");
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
