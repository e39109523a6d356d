//! Seeds whose replicas are so large, and whose disks so slow, that a copy takes tens of seconds while a load goes on.
//! `../world/large` stages them.
//!
//! | file | what it holds |
//! |---|---|
//! | `ballast` | The clients that fill the stores, and then write at a steady rate |
//! | `sample` | What the checks see of the cluster at one moment |
//! | `readiness` | Checks which nodes are ready |
//! | `traffic` | Checks how much each node receives |
//! | `watch` | Runs all checks while the load goes on |

pub(crate) mod ballast;
mod readiness;
pub(crate) mod sample;
mod traffic;
pub(crate) mod watch;

use std::time::Duration;

use clap::ValueEnum;
use weir_cluster::RepairOptions;

use crate::bandwidth::Rates;
use crate::plan::Plan;
use crate::rng::Rng;

/// The size of all groups together, when a node leaves or returns.
pub(crate) const STORED_BYTES: u64 = 8 << 20;

/// The steady load, in all groups together. The journals and the stores write several times as much.
pub(crate) const LOAD_BYTES_PER_S: u64 = 40_000;

/// The reserve that a node keeps on its disk, which is the smallest one.
pub(crate) const RESERVE_BYTES: u64 = 32 << 20;

/// How long a dead node keeps its replicas.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(15);

/// Why replicas must catch up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Large {
    /// One of the others, chosen by the seed
    Any,
    /// A node misses more than `keep_log_bytes`, but only a small part of its stores
    ShortAbsence,
    /// A node misses most of its stores
    LongAbsence,
    /// A node returns with an empty disk
    LostDisk,
    /// A node stays dead, and its replacement comes while the others rebuild its replicas
    DeadNode,
    /// A node stays dead, and the spare nodes have no room for its replicas until its replacement comes
    NoRoom,
}

/// What consecutive seeds get.
const IN_TURN: [Large; 5] = [
    Large::ShortAbsence,
    Large::LongAbsence,
    Large::LostDisk,
    Large::DeadNode,
    Large::NoRoom,
];

/// What happens in the middle of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Nothing,
    BrokenLinks,
    LeaderChange,
    SourceKilled,
    ReceiverKilled,
    Split,
    Erasure,
    DiskFills,
}

/// Their number has no common divisor with that of the cases, so 40 consecutive seeds have all combinations.
const EVENTS: [Event; 8] = [
    Event::Nothing,
    Event::BrokenLinks,
    Event::LeaderChange,
    Event::SourceKilled,
    Event::ReceiverKilled,
    Event::Split,
    Event::Erasure,
    Event::DiskFills,
];

impl Event {
    pub(crate) const fn of(seed: u64) -> Self {
        EVENTS[seed as usize % EVENTS.len()]
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Nothing => "undisturbed",
            Self::BrokenLinks => "broken-links",
            Self::LeaderChange => "leader-change",
            Self::SourceKilled => "source-killed",
            Self::ReceiverKilled => "receiver-killed",
            Self::Split => "split",
            Self::Erasure => "erasure",
            Self::DiskFills => "disk-fills",
        }
    }

    /// Whether a copy may start over because of it.
    pub(crate) const fn may_restart_copy(self) -> bool {
        !matches!(self, Self::Nothing | Self::BrokenLinks | Self::LeaderChange)
    }
}

impl Large {
    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::ShortAbsence => "short-absence",
            Self::LongAbsence => "long-absence",
            Self::LostDisk => "lost-disk",
            Self::DeadNode => "dead-node",
            Self::NoRoom => "no-room",
        }
    }

    /// Adapts a plan: the disks are slow, the logs are short, and the usual workload is light and meets no other fault.
    pub(crate) fn change(self, plan: &mut Plan) {
        let rng = &mut Rng::of(plan.seed, "large");
        let case = match self {
            Self::Any => IN_TURN[plan.seed as usize % IN_TURN.len()],
            chosen => chosen,
        };
        let cluster = &mut plan.cluster;
        cluster.repairs = RepairOptions::default();
        if matches!(case, Self::DeadNode | Self::NoRoom) {
            cluster.nodes = 4;
            cluster.groups = 2;
            cluster.repairs.replace_after = REPLACE_AFTER;
        } else {
            cluster.nodes = 3;
            cluster.groups = *rng.pick(&[1, 1, 2, 3]);
        }
        // The server's defaults.
        cluster.heartbeat = Duration::from_millis(400);
        cluster.election_timeout = Duration::from_millis(1500);
        // The load writes several times as much during a copy.
        cluster.keep_log_bytes = (256 << 10) / cluster.groups;
        cluster.keeps_log_for_absent_members = case == Self::ShortAbsence || rng.chance(50);
        cluster.is_probed = true;
        cluster.disk_bytes = 16 * RESERVE_BYTES;
        plan.journal.segment_bytes = 512 << 10;
        plan.journal.cache_bytes = 256 << 10;
        plan.rates = Rates {
            disk: Some(rng.between(700_000, 1_000_000)),
            link: Some(*rng.pick(&[500_000, 4_000_000])),
        };
        plan.variant.large = Some(case);
        plan.latency_ms.1 = plan.latency_ms.1.min(10);
        plan.skews_ms = vec![0; cluster.nodes];
        plan.starts_ms.resize(cluster.nodes, 0);
        plan.think = Duration::from_secs(1);
        plan.load = Duration::from_secs(1);
        plan.look_at_one_of = u64::MAX;
        plan.faults.clear();
        plan.upgrade = None;
    }
}
