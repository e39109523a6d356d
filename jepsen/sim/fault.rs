//! The faults.

use crate::damage::Damage;
use crate::network::node_name;
use crate::plan::signed;
use crate::rng::Rng;

/// A fault and its time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timed {
    /// When it begins, in milliseconds after the start of the load.
    pub at_ms: u64,
    /// How long it lasts, unless it is instantaneous.
    pub lasts_ms: u64,
    /// The fault.
    pub fault: Fault,
}

/// One fault. Nodes are numbered from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Kills processes, which restart later. Their written data survives.
    Kill(Vec<usize>),
    /// Machines lose power in the middle of the disk change after this number of further ones; 0 means at once.
    PowerLoss(Vec<usize>, u64),
    /// Shuts down a process gracefully, and restarts it.
    Restart(usize),
    /// Drops packets between the two sides, in both directions.
    Partition(Vec<usize>, Vec<usize>),
    /// Drops packets from the first side to the second.
    OneWay(Vec<usize>, Vec<usize>),
    /// Delays packets between the two sides until the fault ends.
    Hold(Vec<usize>, Vec<usize>),
    /// Isolates a node from the clients.
    Unreachable(usize),
    /// Raises the maximum latency of packets, in milliseconds.
    Latency(u64),
    /// Lets a sync fail on a node, after this number of further ones.
    SyncFails(usize, u64),
    /// Limits the free space of a node's disk, in bytes.
    Full(usize, u64),
    /// Refuses a node further space, while its disk reports plenty.
    Quota(usize),
    /// Damages a file.
    Damage {
        /// Its node.
        node: usize,
        /// Which file, and how.
        damage: Damage,
        /// Whether the process is killed first, so that the next start finds the damage.
        is_killed: bool,
    },
    /// Slows down a node's syncs, to at most this duration in milliseconds.
    SlowDisk(usize, u64),
    /// Sets a node's clock ahead by this, in milliseconds.
    Clock(usize, i64),
    /// Requests a transfer of a group's leadership to a node.
    Transfer(u64, usize),
    /// Kills all other nodes, which start again after this time.
    Alone {
        /// The node that runs alone.
        node: usize,
        /// Whether it is restarted at the beginning.
        restarts: bool,
        /// How long the others are down, in milliseconds.
        time_ms: u64,
    },
}

impl Fault {
    /// Number of kinds that any seed may have. `one_clock` has another one.
    pub(crate) const KINDS: u64 = 13;

    /// The name of the kind.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::PowerLoss(..) => "power-loss",
            Self::Restart(_) => "restart",
            Self::Partition(..) => "partition",
            Self::OneWay(..) => "one-way",
            Self::Hold(..) => "hold",
            Self::Unreachable(_) => "unreachable",
            Self::Latency(_) => "latency",
            Self::SyncFails(..) => "sync-fails",
            Self::Full(..) => "full-disk",
            Self::Quota(_) => "quota",
            Self::Damage { damage, .. } => damage.name(),
            Self::SlowDisk(..) => "slow-disk",
            Self::Clock(..) => "clock",
            Self::Transfer(..) => "transfer",
            Self::Alone { .. } => "alone",
        }
    }

    /// The affected nodes, as named in histories.
    #[must_use]
    pub fn targets(&self) -> Vec<String> {
        let names = |nodes: &[usize]| nodes.iter().map(|node| node_name(*node)).collect();
        match self {
            Self::Kill(nodes) | Self::PowerLoss(nodes, _) => names(nodes),
            Self::Partition(one, other) | Self::OneWay(one, other) | Self::Hold(one, other) => {
                names(&[one.as_slice(), other].concat())
            }
            Self::Restart(node)
            | Self::Unreachable(node)
            | Self::SyncFails(node, _)
            | Self::Full(node, _)
            | Self::Quota(node)
            | Self::Damage { node, .. }
            | Self::SlowDisk(node, _)
            | Self::Clock(node, _)
            | Self::Transfer(_, node)
            | Self::Alone { node, .. } => names(&[*node]),
            Self::Latency(_) => Vec::new(),
        }
    }

    /// Draws a fault of one kind.
    pub(crate) fn draw(rng: &mut Rng, kind: u64, nodes: usize, latency_ms: u64) -> Self {
        let node = 1 + rng.below(nodes as u64) as usize;
        match kind {
            0 => Self::Kill(some(rng, nodes)),
            1 | 2 => Self::PowerLoss(some(rng, nodes), rng.below(60)),
            3 => Self::Restart(node),
            4 => {
                let (one, other) = sides(rng, nodes);
                Self::Partition(one, other)
            }
            5 => {
                let (one, other) = sides(rng, nodes);
                Self::OneWay(one, other)
            }
            6 => {
                let (one, other) = sides(rng, nodes);
                Self::Hold(one, other)
            }
            7 => Self::Unreachable(node),
            8 => Self::Latency(latency_ms * rng.between(2, 20)),
            9 => Self::SyncFails(node, rng.below(40)),
            10 => rng
                .pick(&[
                    Self::Quota(node),
                    Self::Quota(node),
                    Self::Full(node, 0),
                    Self::Full(node, 20_000),
                    Self::Full(node, 200_000),
                ])
                .clone(),
            11 => Self::SlowDisk(node, rng.between(20, 800)),
            _ if rng.chance(50) => Self::Clock(node, signed(rng, *rng.clone().pick(&[300, 5_000, 7_200_000]))),
            _ => Self::Transfer(rng.between(1, 3), node),
        }
    }
}

/// One node, a minority, a majority or all of them.
fn some(rng: &mut Rng, nodes: usize) -> Vec<usize> {
    let count = match rng.below(4) {
        0 => nodes,
        1 => nodes / 2 + 1,
        _ => 1,
    };
    let mut all: Vec<usize> = (1..=nodes).collect();
    while all.len() > count {
        all.remove(rng.below(all.len() as u64) as usize);
    }
    all
}

/// Two sides, or one of several overlapping majorities. With five nodes the latter may cut only a link or two.
fn sides(rng: &mut Rng, nodes: usize) -> (Vec<usize>, Vec<usize>) {
    let mut other: Vec<usize> = (1..=nodes).collect();
    let mut one = Vec::new();
    for _ in 0..rng.between(1, (nodes as u64 / 2).max(1)) {
        if other.len() > 1 {
            one.push(other.remove(rng.below(other.len() as u64) as usize));
        }
    }
    if rng.chance(30) && other.len() > 1 {
        other.remove(rng.below(other.len() as u64) as usize);
    }
    (one, other)
}
