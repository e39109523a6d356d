//! Turns the cluster's reports into the admin API's types.
//!
//! The reports cannot serve as those types: they are released, and so can neither become readable nor, in part, gain fields.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use weir_admin_api::{backup, cluster, groups, nodes, policies, recovery, repair, tier, tokens, work};

/// Like `Into`, which cannot be implemented for the types of other crates.
pub(super) trait Convert<T> {
    fn convert(self) -> T;
}

/// Converts structs whose fields have the same names.
macro_rules! by_field {
    ($($from:ty => $module:ident::$to:ident { $($field:ident),+ })+) => {$(
        impl Convert<$module::$to> for $from {
            fn convert(self) -> $module::$to {
                $module::$to { $($field: self.$field.convert()),+ }
            }
        }
    )+};
}

by_field! {
    weir_cluster::LeaseWait => cluster::LeaseWait { node, group, waiter, holder, seconds }
    weir_cluster::WorkSummary => work::WorkSummary { kind, done_bytes, total_bytes, seconds_left, entries }
    weir_cluster::WorkEntry => work::WorkEntry {
        node, group, step, done_bytes, total_bytes, seconds_left, waits_for, missing_bytes, restarts, restart_reason
    }
    weir_cluster::NodeHealth => nodes::NodeHealth { node, status, cause, detail, may_lead, is_ready }
    weir_cluster::Versions => nodes::Versions { oldest, newest }
    weir_cluster::ReplicaLine => groups::Replica { id, node, answers, lag }
    weir_cluster::ReplicaHash => groups::ReplicaHash { group, node, replica, applied, hash }
    weir_cluster::SplitStatus => groups::Splits {
        version, groups, automatic, requested, goal, current, next, waiting_for, waits_for_moves, failure
    }
    weir_cluster::CurrentSplit => groups::CurrentSplit { group, child, stage, copied_bytes, total_bytes, objects_left }
    weir_cluster::ReplicaProblem => repair::ReplicaProblem { node, group, kind, file, stream, cause, repair_error }
    weir_cluster::NodeScrub => repair::NodeScrub {
        node, state, stores, stores_done, bytes, objects, object_bytes, bucket_error, repaired, problems
    }
    weir_cluster::ErasureProgress => repair::Erasure { id, state, nodes }
    weir_cluster::NodeErasure => repair::NodeErasure { node, state, rewritten_bytes, errors }
    weir_cluster::RecoveryStatus => recovery::Recovery {
        count, at, is_finished, waiting_groups, lost_nodes, dropped_groups, copied_from
    }
    weir_cluster::DroppedGroup => recovery::DroppedGroup { group, at }
    weir_cluster::meta::plan::GroupPlan => recovery::GroupPlan { group, loss, continues, from_parent, set_aside }
    weir_cluster::meta::plan::ReplicaSummary => recovery::SurvivingReplica { node, last_index, written_at_ms }
    weir_cluster::SurvivorsPlan => backup::SurvivorsPlan {
        cluster, survivors, lost_nodes, groups, dropped_groups, tokens
    }
    weir_cluster::SurvivorGroup => backup::SurvivorGroup { plan, node, source }
    weir_cluster::TierStatus => tier::Tier {
        url, groups, recalling_groups, local_bytes, tiered_bytes, objects, object_bytes, requests, failures,
        uploaded_bytes, downloaded_bytes, requests_per_gib, problems, lost_bytes, lost_streams, lost, unknown_objects,
        is_contested
    }
    weir_cluster::TierCheck => tier::TierCheck { lost_bytes, lost_streams, unknown_objects }
    weir_cluster::LostPage => tier::LostPage { streams, next }
    weir_cluster::LostStream => tier::LostStream { group, stream, ranges, deleted, forks }
    weir_cluster::LostRange => tier::LostRange { from, until }
    weir_cluster::Totals => policies::Totals { bytes, streams }
    weir_cluster::StreamUsage => policies::StreamUsage { name, bytes, bytes_per_minute }
    weir_auth::OwnLimits => tokens::OwnLimits { max_requests, max_bytes, max_live_reads, max_creates }
}

macro_rules! unchanged {
    ($($type:ty),+) => {$(
        impl Convert<Self> for $type {
            fn convert(self) -> Self {
                self
            }
        }
    )+};
}

unchanged!(bool, u32, u64, usize, String, weir_cluster::BackupToken);

impl Convert<String> for &str {
    fn convert(self) -> String {
        self.to_owned()
    }
}

impl<A: Convert<B>, B> Convert<Option<B>> for Option<A> {
    fn convert(self) -> Option<B> {
        self.map(A::convert)
    }
}

impl<A: Convert<B>, B> Convert<Vec<B>> for Vec<A> {
    fn convert(self) -> Vec<B> {
        self.into_iter().map(A::convert).collect()
    }
}

impl<A: Convert<B>, B: Ord, V> Convert<BTreeMap<B, V>> for BTreeMap<A, V> {
    fn convert(self) -> BTreeMap<B, V> {
        self.into_iter().map(|(key, value)| (key.convert(), value)).collect()
    }
}

impl Convert<String> for weir_cluster::meta::plan::Loss {
    fn convert(self) -> String {
        json!(self).as_str().unwrap_or_default().to_owned()
    }
}

impl Convert<Value> for weir_cluster::SurvivorSource {
    fn convert(self) -> Value {
        json!(self)
    }
}

impl Convert<nodes::Node> for weir_cluster::NodeStatus {
    fn convert(self) -> nodes::Node {
        let surveyed = self.surveyed.as_ref();
        nodes::Node {
            id: self.id,
            uuid: self.uuid,
            peer_address: self.peer_address,
            client_address: self.client_address,
            admin_address: self.admin_address,
            zone: self.zone,
            state: self.state,
            answers: self.answers,
            replicas: self.replicas,
            votes_in_meta_group: self.votes_in_meta_group,
            in_the_way: self.in_the_way,
            program: surveyed.map(|node| node.program.clone()),
            cluster_versions: surveyed.map(|node| node.cluster_versions.convert()),
            clock_ahead_ms: surveyed.map(|node| node.clock_ahead_ms),
            trouble: surveyed.map(|node| node.trouble.clone()),
        }
    }
}
