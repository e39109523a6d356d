//! The invariants that replicas check while they run. `src/README.md` says where.
//!
//! A check precedes the change that it guards, and its [`Violation`] is returned as an error. Only a bug can cause one.

use std::{fmt, io};

use thiserror::Error;

/// Whether the costly checks run. They do in the tests and in the simulation.
pub const IS_THOROUGH: bool = cfg!(debug_assertions);

/// Something that must stay true.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invariant(&'static str);

/// A state takes each entry once, and no snapshot takes it back.
pub const APPLIED_IN_ORDER: Invariant = Invariant("entries apply in order without gaps");
/// Only a purge removes a committed entry from a log.
pub const COMMITTED_STAYS: Invariant = Invariant("committed entries are never truncated");
/// A replica that has voted in a term follows no leader of an earlier one.
pub const TERM_GROWS: Invariant = Invariant("a term never goes back");
/// A checkpoint has only entries that the journal has synced.
pub const STORE_WITHIN_LOG: Invariant = Invariant("a store is never durable beyond the log");
/// The log keeps what a crash would take from the store.
pub const PURGE_WITHIN_STORE: Invariant = Invariant("the log is never purged beyond the durable store");
/// This holds for the proposals of nodes and for the appends of producers.
pub const APPLIED_ONCE: Invariant = Invariant("a retry is applied once");
/// Within an incarnation, the tail never shrinks, a trim is never undone, and no offset lies beyond the tail.
pub const OFFSETS_GROW: Invariant = Invariant("a stream's offsets only grow, up to its tail");
/// A closed stream neither grows nor opens again, and a tombstone never returns.
pub const END_IS_FINAL: Invariant = Invariant("a close or a delete is final");
/// Every byte that a record counts is stored.
pub const PAYLOAD_IS_STORED: Invariant = Invariant("payload is in a row or in a verified object");
/// A trim frees no pinned byte.
pub const FORKS_KEEP_BYTES: Invariant = Invariant("a fork keeps what it has inherited");
/// A group appends nothing to a stream that a split has taken from it.
pub const OWNER_WRITES: Invariant = Invariant("only a stream's group appends to it");
/// Nodes, groups, slots and splits fit together.
pub const META_IS_CONSISTENT: Invariant = Invariant("the meta state is consistent");

impl Invariant {
    /// # Errors
    /// Unless it `holds`. `seen` describes the change that would break it.
    #[inline]
    pub fn check(self, holds: bool, seen: impl FnOnce() -> String) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(self.violated(&seen())) }
    }

    /// The violation of this invariant by what was `seen`.
    #[cold]
    #[must_use]
    pub fn violated(self, seen: &dyn fmt::Display) -> Violation {
        Violation(format!("{}: {seen}", self.0))
    }
}

/// A change was refused, because it would have broken an invariant.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invariant violated: {0}")]
pub struct Violation(String);

impl Violation {
    /// The violation that an I/O error carries, if any.
    #[must_use]
    pub fn behind(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().cloned()
    }
}

impl From<Violation> for io::Error {
    fn from(violation: Violation) -> Self {
        Self::other(violation)
    }
}
