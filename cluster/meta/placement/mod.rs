//! Assigns slots to groups, and replicas to nodes. The results are stored and never recomputed, so better rules can replace
//! these without moving anything.

mod replicas;
mod slots;
mod space;
mod target;

pub use replicas::{Candidate, place};
pub use slots::assign_slots;
pub use space::{ClusterSpace, NodeSpace, copy_bytes};
pub use target::choose_target;

pub(crate) use replicas::pick;
