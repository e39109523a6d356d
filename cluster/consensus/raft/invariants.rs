//! Checks the invariants of a replica's log and state, and keeps the first violation.
//!
//! From then on, the replica stores, applies and sends nothing. The violation is not stored: the files are as they were before
//! the wrong change, so a corrected program can continue with them.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use weir_protocol::invariant::{
    APPLIED_IN_ORDER, COMMITTED_STAYS, Invariant, PURGE_WITHIN_STORE, STORE_WITHIN_LOG, TERM_GROWS, Violation,
};

/// Shared by a replica's log and its state machine. Each `may_` method precedes the change that it names.
#[derive(Default)]
pub(super) struct Invariants {
    group: u64,
    /// The default checks nothing, for openraft's storage suite, whose calls follow no history.
    are_checked: bool,
    /// The index up to which the state is durable.
    durable: AtomicU64,
    violation: OnceLock<Violation>,
}

impl Invariants {
    pub(super) fn of_group(group: u64) -> Self {
        Self {
            group,
            are_checked: true,
            ..Self::default()
        }
    }

    pub(super) fn violation(&self) -> Option<&Violation> {
        self.violation.get()
    }

    /// Stops the replica if the cause of this error is a violation.
    pub(super) fn note_error(&self, error: &io::Error) {
        if let Some(violation) = Violation::behind(error) {
            self.stop(violation);
        }
    }

    pub(super) fn note_durable(&self, index: u64) {
        self.durable.fetch_max(index, Ordering::AcqRel);
    }

    /// Fails after any violation.
    pub(super) fn may_continue(&self) -> io::Result<()> {
        self.violation()
            .map_or(Ok(()), |violation| Err(violation.clone().into()))
    }

    pub(super) fn may_apply(&self, index: u64, next: u64) -> io::Result<()> {
        self.check(APPLIED_IN_ORDER, index == next, || {
            format!("entry {index} came in place of entry {next}")
        })
    }

    pub(super) fn may_install(&self, index: u64, applied: u64) -> io::Result<()> {
        self.check(APPLIED_IN_ORDER, index >= applied, || {
            format!("a snapshot at entry {index} came after entry {applied}")
        })
    }

    pub(super) fn may_vote(&self, term: u64, voted_in: u64) -> io::Result<()> {
        self.check(TERM_GROWS, term >= voted_in, || {
            format!("a vote of term {term} came after term {voted_in}")
        })
    }

    pub(super) fn may_truncate(&self, keep: Option<u64>, committed: Option<u64>) -> io::Result<()> {
        self.check(COMMITTED_STAYS, keep >= committed, || {
            format!("the log would end at {keep:?}, but {committed:?} is committed")
        })
    }

    pub(super) fn may_purge(&self, upto: u64) -> io::Result<()> {
        let durable = self.durable.load(Ordering::Acquire);
        self.check(PURGE_WITHIN_STORE, upto <= durable, || {
            format!("entry {upto} would be purged, but the store is durable up to {durable}")
        })
    }

    /// A state that came by a snapshot is durable already, and may be ahead of the log.
    pub(super) fn may_checkpoint(&self, applied: u64, synced: u64) -> io::Result<()> {
        let is_covered = applied <= synced.max(self.durable.load(Ordering::Acquire));
        self.check(STORE_WITHIN_LOG, is_covered, || {
            format!("a checkpoint would have entry {applied}, but the log is synced up to {synced}")
        })
    }

    fn check(&self, invariant: Invariant, holds: bool, seen: impl FnOnce() -> String) -> io::Result<()> {
        if let Err(violation) = invariant.check(holds || !self.are_checked, seen) {
            self.stop(violation);
        }
        self.may_continue()
    }

    fn stop(&self, violation: Violation) {
        if self.violation.set(violation.clone()).is_ok() {
            tracing::error!(group = self.group, cause = %violation, "a replica has stopped because of a bug in Weir");
        }
    }
}
