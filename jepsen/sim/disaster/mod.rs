//! Seeds in which a cluster goes back in time, or exists twice. `../world/disaster` stages them.
//!
//! | file | what it holds |
//! |---|---|
//! | `ledger` | What clients have sent, what was acknowledged, and which losses were reported |
//! | `clients` | The clients that keep it, and the final reads |
//! | `audit` | Compares what a node serves with the ledger |
//!
//! The usual checkers and Raft's invariants allow no loss at all, so these seeds have their own clients and checks.

pub(crate) mod audit;
pub(crate) mod clients;
pub(crate) mod ledger;

use std::time::Duration;

use clap::ValueEnum;

use crate::plan::{Plan, faults};
use crate::rng::Rng;

/// What befalls a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Disaster {
    /// One of the others, chosen by the seed
    Any,
    /// Nodes are lost for good, mostly a majority
    Loss,
    /// They are only cut off, go on for their clients, and then meet the recovered cluster
    Thaw,
    /// One volume goes back to a snapshot
    Rollback,
    /// Its node also forms a majority with one that is behind
    Divergence,
    /// All volumes go back, each to another moment
    Restore,
    /// Copies of all volumes run as a second cluster, with the same bucket
    Copy,
}

/// What consecutive seeds get.
const IN_TURN: [Disaster; 8] = [
    Disaster::Loss,
    Disaster::Thaw,
    Disaster::Rollback,
    Disaster::Loss,
    Disaster::Divergence,
    Disaster::Copy,
    Disaster::Loss,
    Disaster::Restore,
];

impl Disaster {
    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Loss => "loss",
            Self::Thaw => "thaw",
            Self::Rollback => "rollback",
            Self::Divergence => "divergence",
            Self::Restore => "restore",
            Self::Copy => "copy",
        }
    }

    /// Adapts a plan: the size of the cluster, and a short time of ordinary faults before the disaster.
    pub(crate) fn change(self, plan: &mut Plan) {
        let rng = &mut Rng::of(plan.seed, "disaster");
        let disaster = match self {
            Self::Any => IN_TURN[plan.seed as usize % IN_TURN.len()],
            chosen => chosen,
        };
        let nodes = *rng.pick(match disaster {
            Self::Any | Self::Loss | Self::Thaw => &[3, 3, 4, 5, 5, 6, 7][..],
            Self::Rollback | Self::Restore => &[3, 3, 4, 5],
            Self::Divergence => &[3],
            Self::Copy => &[1, 3, 3],
        });
        let load_ms = rng.between(1000, 4000);
        plan.variant.disaster = Some(disaster);
        plan.variant.tier |= disaster == Self::Copy;
        plan.cluster.nodes = nodes;
        plan.cluster.groups = rng.between(1, 4);
        plan.skews_ms.resize(nodes, 0);
        plan.starts_ms.resize(nodes, 0);
        plan.load = Duration::from_millis(load_ms);
        plan.faults = faults(rng, nodes, load_ms, plan.latency_ms.1);
        plan.upgrade = None;
    }
}
