//! Planted bugs that a replica must notice by itself, as each breaks an invariant that it checks.

/// A planted bug that breaks an invariant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Breach {
    /// A replica leaves out an entry when it applies its log.
    SkipEntry,
    /// A follower drops its whole log at a conflict.
    TruncateTooMuch,
    /// A replica saves the vote for an elected leader without its term.
    ForgetTerm,
    /// A checkpoint does not wait for the journal.
    CheckpointBeforeSync,
    /// A purge drops the whole log.
    PurgeTooMuch,
    /// A group takes a repeated proposal for a new one.
    ApplyRetry,
    /// A producer's repeated append is stored again.
    StoreDuplicate,
    /// An append begins at the stream's first offset.
    AppendAtBase,
    /// A closed stream takes appends.
    AppendAfterClose,
    /// Rows are freed for an object, but the index does not get their extent.
    ForgetExtent,
    /// The meta state assigns slots to a split's child, but does not list that group.
    ForgetChild,
}

/// All of them, with their names.
pub const BREACHES: &[(Breach, &str)] = &[
    (Breach::SkipEntry, "skip-entry"),
    (Breach::TruncateTooMuch, "truncate-too-much"),
    (Breach::ForgetTerm, "forget-term"),
    (Breach::CheckpointBeforeSync, "checkpoint-before-sync"),
    (Breach::PurgeTooMuch, "purge-too-much"),
    (Breach::ApplyRetry, "apply-retry"),
    (Breach::StoreDuplicate, "store-duplicate"),
    (Breach::AppendAtBase, "append-at-base"),
    (Breach::AppendAfterClose, "append-after-close"),
    (Breach::ForgetExtent, "forget-extent"),
    (Breach::ForgetChild, "forget-child"),
];

impl Breach {
    /// Whether this bug is active.
    #[cfg(feature = "planted")]
    #[must_use]
    pub fn is_active(self) -> bool {
        crate::planted::breach() == Some(self)
    }

    /// Whether this bug is active: never in this build.
    #[cfg(not(feature = "planted"))]
    #[inline(always)]
    #[must_use]
    pub const fn is_active(self) -> bool {
        false
    }

    /// `right`, or what the active bug uses instead.
    #[inline(always)]
    pub fn instead<T>(self, right: T, wrong: impl FnOnce() -> T) -> T {
        if self.is_active() { wrong() } else { right }
    }
}
