//! Rolling upgrades: nodes get a newer program one by one, and sometimes the old one back, until the cluster version rises.

use weir_cluster::Versions;

use crate::rng::Rng;

/// The newest cluster version of the last release.
const RELEASED_VERSION: u32 = 10;

/// Percentage of seeds whose nodes begin with the released program.
const UPGRADED_SEEDS: u64 = 40;

/// The program that a node runs. Both are this build, and differ at most in the cluster versions that they support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// The last release.
    Released,
    /// The next release.
    Current,
}

impl Program {
    pub(crate) const fn versions(self) -> Versions {
        match self {
            Self::Released => Versions {
                newest: RELEASED_VERSION,
                ..Versions::KNOWN
            },
            Self::Current => Versions::KNOWN,
        }
    }

    /// Whether a cluster can switch to a version that this program lacks.
    pub(crate) const fn may_be_too_old(self) -> bool {
        self.versions().newest < Versions::KNOWN.newest
    }
}

/// A rolling upgrade. Its operator does not wait for the end before raising the version.
#[derive(Debug, Clone)]
pub struct Upgrade {
    /// The program with which each node begins.
    pub programs: Vec<Program>,
    /// The steps, by milliseconds after the start of the load.
    pub steps: Vec<(u64, Step)>,
}

/// A step of the upgrade. Nodes are numbered from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Restarts the node with this program.
    Replace(usize, Program),
    /// Asks the node to raise the cluster version.
    Raise(usize),
}

impl Upgrade {
    /// Draws the upgrade of a seed, if it has one. This uses its own generator, so that the seed's other faults stay the
    /// same.
    pub(crate) fn of(seed: u64, nodes: usize, load_ms: u64) -> Option<Self> {
        let rng = &mut Rng::of(seed, "upgrade");
        if !rng.chance(UPGRADED_SEEDS) {
            return None;
        }
        let program = |is_old: bool| if is_old { Program::Released } else { Program::Current };
        let programs: Vec<Program> = (0..nodes).map(|_| program(rng.chance(80))).collect();
        let mut steps = Vec::new();
        for node in 1..=nodes {
            let mut at_ms = rng.below(load_ms / 2 + 1);
            steps.push((at_ms, Step::Replace(node, Program::Current)));
            if rng.chance(25) {
                for program in [Program::Released, Program::Current] {
                    at_ms += rng.between(200, 2_000);
                    steps.push((at_ms, Step::Replace(node, program)));
                }
            }
        }
        for _ in 0..rng.between(1, 6) {
            let node = 1 + usize::try_from(rng.below(nodes as u64)).unwrap_or_default();
            steps.push((rng.below(load_ms), Step::Raise(node)));
        }
        steps.sort_by_key(|(at_ms, _)| *at_ms);
        Some(Self { programs, steps })
    }
}
