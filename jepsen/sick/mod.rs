//! Nodes that are sick but not dead: what the runs on real processes and the simulation share.
//!
//! | file | what it holds |
//! |---|---|
//! | `kind` | The kinds of sickness, and their timing |
//! | `probe` | Clients that sample the service of every node during a sickness |
//!
//! The checker `availability` judges the samples.

mod kind;
mod probe;

pub use kind::{NARROW_BYTES_PER_S, SLOW_LINK_DELAY, Sickness};
pub use probe::{Probe, ProbeOptions};

use crate::history::Leader;

/// The number of the meta group.
pub const META_GROUP: u64 = 0;

/// Whether no node leads more than its share of the data groups. Until then, leaders move without any fault.
#[must_use]
pub fn is_balanced(leaders: &[Leader], nodes: u32) -> bool {
    let of_data = || leaders.iter().filter(|leader| leader.group != META_GROUP);
    let groups = of_data().count();
    let share = groups / nodes as usize..=groups.div_ceil(nodes as usize);
    (1..=nodes).all(|node| share.contains(&of_data().filter(|leader| leader.node == node).count()))
}
