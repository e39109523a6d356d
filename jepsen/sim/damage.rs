//! Seeds in which the files of one node are damaged, among the usual faults. It must repair them, or rejoin as a new node.

use std::path::Path;
use std::time::Duration;

use weir_journal::Disk as _;

use crate::disk::SimDisk;
use crate::fault::{Fault, Timed};
use crate::node::DATA_DIR;
use crate::plan::{Plan, faults};
use crate::rng::Rng;

/// Scrubs find the damage that no read meets.
pub(crate) const SCRUB_INTERVAL: Duration = Duration::from_secs(2);

/// What happens to a node's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// Bytes of a store change.
    Store,
    /// A store is deleted.
    LostStore,
    /// Bytes of a segment change.
    Journal,
    /// Bytes of the identity change.
    Identity,
    /// Bytes of the meta group's state change.
    MetaState,
}

/// Consecutive seeds begin with these.
const IN_TURN: [Damage; 5] = [
    Damage::Store,
    Damage::LostStore,
    Damage::Journal,
    Damage::Identity,
    Damage::MetaState,
];

impl Damage {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Store => "damage-store",
            Self::LostStore => "damage-lost-store",
            Self::Journal => "damage-journal",
            Self::Identity => "damage-identity",
            Self::MetaState => "damage-meta-state",
        }
    }

    /// Damages one of the files of this kind, if the node has any.
    pub(crate) fn strike(self, disk: &SimDisk, rng: &mut Rng) {
        let (place, extension) = match self {
            Self::Store | Self::LostStore => ("groups", "redb"),
            Self::Journal => ("journal", "seg"),
            Self::Identity => ("identity.json", "json"),
            Self::MetaState => ("meta", "state"),
        };
        let mut files = disk.files_in(&Path::new(DATA_DIR).join(place));
        files.retain(|path| path.extension().is_some_and(|found| found == extension));
        if files.is_empty() {
            return;
        }
        let file = rng.pick(&files);
        match self {
            // It fails only if the machine stops just then.
            Self::LostStore => drop(disk.remove(file)),
            Self::Store => disk.rot(file, *rng.pick(&[5, 20, 100])),
            Self::Journal | Self::Identity | Self::MetaState => disk.rot(file, 100),
        }
    }
}

/// Adds damage of one kind to a plan, and sometimes that of a store later on.
pub(crate) fn change(plan: &mut Plan) {
    let rng = &mut Rng::of(plan.seed, "damage");
    let nodes = plan.cluster.nodes.max(3);
    let load_ms = plan.load.as_millis() as u64;
    plan.cluster.nodes = nodes;
    plan.cluster.repairs.scrub_interval = SCRUB_INTERVAL;
    plan.skews_ms.resize(nodes, 0);
    plan.starts_ms.resize(nodes, 0);
    plan.upgrade = None;
    plan.faults = faults(rng, nodes, load_ms, plan.latency_ms.1);
    let node = 1 + rng.below(nodes as u64) as usize;
    let first = IN_TURN[plan.seed as usize % IN_TURN.len()];
    let second = rng.chance(50).then_some(Damage::Store);
    let mut at_ms = load_ms / 4;
    for damage in std::iter::once(first).chain(second) {
        at_ms = rng.between(at_ms, load_ms - 1);
        // The invariants read the journals of running nodes.
        let is_killed = damage == Damage::Journal || rng.chance(50);
        let fault = Fault::Damage {
            node,
            damage,
            is_killed,
        };
        plan.faults.push(Timed {
            at_ms,
            lasts_ms: 0,
            fault,
        });
    }
    plan.faults.sort_by_key(|timed| timed.at_ms);
}
