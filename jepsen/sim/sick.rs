//! Seeds in which a node is sick but not dead. `world/sick` stages them.

use std::str::FromStr;
use std::time::Duration;

use weir_jepsen::sick::Sickness;

use crate::bandwidth::Rates;
use crate::plan::Plan;

/// The sickness of a seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sick {
    /// Consecutive seeds get all kinds in turn.
    Any,
    /// This kind.
    Only(Sickness),
}

impl Sick {
    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Only(sickness) => sickness.name(),
        }
    }

    pub(crate) const fn of(self, seed: u64) -> Sickness {
        match self {
            Self::Any => Sickness::ALL[seed as usize % Sickness::ALL.len()],
            Self::Only(sickness) => sickness,
        }
    }
}

impl FromStr for Sick {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = || Sickness::ALL.into_iter().map(Self::Only).chain([Self::Any]);
        all().find(|sick| sick.name() == text).ok_or_else(|| {
            let names: Vec<&str> = all().map(Self::name).collect();
            format!("there are {}", names.join(", "))
        })
    }
}

/// Whether the victim is the meta group's leader. This, the kind and the number of nodes have periods without a common divisor,
/// so that consecutive seeds have all combinations.
pub(crate) const fn strikes_meta_leader(seed: u64) -> bool {
    seed % 5 >= 3
}

/// Adapts a plan: the sickness is the only fault, and the load is light.
pub(crate) fn change(plan: &mut Plan) {
    let nodes = if plan.seed.is_multiple_of(4) { 5 } else { 3 };
    plan.cluster.nodes = nodes;
    plan.cluster.groups = 3;
    // The promise is made for the server's defaults.
    plan.cluster.heartbeat = Duration::from_millis(400);
    plan.cluster.election_timeout = Duration::from_millis(1500);
    plan.rates = Rates::default();
    if plan.sickness() == Some(Sickness::NarrowLink) {
        // The large write must fit into a segment.
        plan.journal.segment_bytes = 4 << 20;
    }
    plan.skews_ms = vec![0; nodes];
    plan.starts_ms.resize(nodes, 0);
    plan.think = Duration::from_millis(500);
    plan.load = Duration::from_secs(3);
    plan.look_at_one_of = u64::MAX;
    plan.faults.clear();
    plan.upgrade = None;
}
