//! Splitting a group in a store: which slots it owns, and the steps by which half of them leave for a new group.
//!
//! | file | contents |
//! |---|---|
//! | `admit` | which commands a store accepts in each phase |
//! | `apply` | the commands that change the phase |
//! | `convert` | converts the forks that the split separates from their sources into references |
//! | `drop` | removes the data that has moved to the child |
//! | `gather` | reads what the child lacks, in rounds |
//! | `rows`, `members` | its parts for the streams' rows, and for their producers, forks and pins |
//! | `output` | bounds what one step of a round writes |
//!
//! Invariants:
//! - From [`Phase::Copying`] on, every local fork ends up in the same group as its source.
//! - Nothing that the child gets changes during [`Phase::Fenced`]. So every replica builds the same child, whenever it does.
//! - Removing the moved data has no effect outside the store: no release, no notification, no event.
//! - A command of an earlier split changes nothing.

mod admit;
mod apply;
mod convert;
mod drop;
pub(crate) mod gather;
mod members;
pub(crate) mod output;
mod rows;

pub(crate) use self::apply::apply;
pub(crate) use self::convert::created;
pub use crate::types::slots::SlotSet;
pub use crate::types::split::{Built, Command, Ownership, Phase, Plan, SOURCE_MOVED, Size, Split, Step, WRONG_GROUP};
pub use crate::types::tracker::ChangeTracker;
