//! A node's own measurements, for its metrics. Collecting them neither waits nor sends requests, so it works in any state
//! of the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use weir_admin_api::repair::ReplicaProblem;
use weir_consensus::peer::Peers;
use weir_consensus::raft::Replica;
use weir_journal::Stats;
use weir_meta::MetaState;
use weir_proto::control::{self as pb, replica_problem::Kind};
use weir_storage::DiskUsage;

use super::local::LocalNode;
use crate::control::leading_node;
use crate::features::subscription::Service;
use crate::replication::replicas::ReplicaManager;

/// A node's current measurements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Number of nodes in each state, according to this node's copy of the cluster's state.
    pub nodes: BTreeMap<String, u64>,
    /// Number of replica moves in progress, according to the same copy.
    pub moves: u64,
    /// The cluster version in force, according to the same copy.
    pub cluster_version: u32,
    /// How far this machine's clock is ahead of the median of all nodes' clocks, in milliseconds.
    pub clock_ahead_ms: i64,
    /// The replicas on this node. Group 0 is the meta group, of which every node has a replica.
    pub replicas: Vec<ReplicaReport>,
    /// The journal's counters.
    pub journal: Stats,
    /// The disk space of all stores, as measured some seconds ago. Zero unless they are redb files.
    pub stores: DiskUsage,
    /// Free bytes on the disk. Absent on a node without one.
    pub free_bytes: Option<u64>,
    /// Number of subscriptions in each condition, in the groups that this node leads, as counted some seconds ago.
    pub subscriptions: BTreeMap<&'static str, u64>,
    /// Whether any group refuses writes because the disk is full.
    pub refuses_writes: bool,
}

/// A replica's current measurements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaReport {
    /// Its group.
    pub group: u64,
    /// Whether it leads, and a majority has acknowledged that recently.
    pub leads: bool,
    /// Whether it has a leader that responds, along with a majority.
    pub has_leader: bool,
    /// Its term.
    pub term: u64,
    /// Index of the last entry in its log.
    pub last_log: u64,
    /// Index of the last entry that it has applied.
    pub applied: u64,
    /// On a leader: how many entries the slowest voter lacks.
    pub worst_lag: Option<u64>,
}

impl ReplicaReport {
    fn new(group: u64, replica: &Replica, peers: &Peers) -> Self {
        let status = replica.observer.status();
        let other_voters = status.voters.iter().flatten().filter(|id| **id != status.replica);
        let matched = |id: &u64| status.matched.get(id).copied().unwrap_or_default();
        let lags = other_voters.map(|id| status.last_log.saturating_sub(matched(id)));
        // A partitioned leader still reports that it leads.
        let leads = status.is_leader && replica.observer.is_acknowledged();
        Self {
            group,
            leads,
            has_leader: leading_node(replica, peers).is_some(),
            term: status.term,
            last_log: status.last_log,
            applied: status.applied,
            worst_lag: leads.then(|| lags.max().unwrap_or_default()),
        }
    }
}

impl Report {
    pub(crate) fn new(state: &MetaState, meta: &Replica, manager: &ReplicaManager, subscriptions: &Service) -> Self {
        let mut nodes = BTreeMap::new();
        for info in state.nodes().values() {
            *nodes.entry(info.state.to_string()).or_default() += 1;
        }
        let groups = manager.groups();
        let peers = &*manager.context().peers;
        let local = groups
            .iter()
            .filter_map(|group| Some((group, group.host.local()?)))
            .collect::<Vec<_>>();
        let replicas = local
            .iter()
            .map(|(group, local)| ReplicaReport::new(group.id(), &local.replica, peers));
        let mut stores = DiskUsage::default();
        for usage in local
            .iter()
            .filter_map(|(_, local)| local.machine.with_replica_store(|store| store.disk_usage()))
        {
            stores.live_bytes += usage.live_bytes;
            stores.reusable_bytes += usage.reusable_bytes;
        }
        Self {
            nodes,
            moves: state.moves() as u64,
            cluster_version: state.cluster_version(),
            clock_ahead_ms: manager.context().time.error_ms(),
            replicas: std::iter::once(ReplicaReport::new(0, meta, peers))
                .chain(replicas)
                .collect(),
            journal: manager.context().journal.stats(),
            stores,
            free_bytes: manager.context().disk.free_bytes(),
            subscriptions: subscriptions.conditions(),
            refuses_writes: local.iter().any(|(group, _)| !group.host.has_space()),
        }
    }
}

/// How a node's work progresses, for its metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgressReport {
    /// How long the journal has waited for the sync in progress.
    pub unfinished_sync: Duration,
    /// How late timers have fired in the last seconds, on average.
    pub scheduling_delay: Duration,
    /// The round trip of the last ping, for each node that responds.
    pub round_trips: BTreeMap<u64, Duration>,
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

impl LocalNode {
    /// This node's own view, for its metrics. Sends no requests.
    #[must_use]
    pub fn report(&self) -> Report {
        Report::new(
            &self.control.state(),
            self.commands.replica(),
            &self.manager,
            &self.service,
        )
    }

    /// This node's progress. Sends no requests.
    #[must_use]
    pub fn progress(&self) -> ProgressReport {
        let health = &self.manager.context().health;
        ProgressReport {
            unfinished_sync: health.with_meters(|meters| meters.unfinished_sync),
            scheduling_delay: health.typical_delays().scheduling,
            round_trips: health.round_trips(),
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
            groups_without_room: self.control.groups_without_room().len() as u64,
        }
    }
}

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
