//! Planted bugs ("mutants") that check the fault tests: a fault test is worth little unless it finds them.
//!
//! Only builds with the feature `mutants` of `weir` or `weir-sim` contain them, as that enables the feature `planted`
//! here. In such a build the environment variable `WEIR_MUTANT` activates one bug; without the variable, the program
//! works correctly.
//! In all other builds [`is`], [`mark`] and [`take`] are constants, so the compiler removes the code that they guard.
//!
//! | file | contents |
//! |---|---|
//! | `breach` | The bugs that test the replicas' own checks of invariants |
//! | `planted` | Which bug is active, in a build that has them |
//! | `tests/absent` | Checks that ordinary builds have none |
//! | `tests/places` | Checks that each bug is in its known places |
//!
//! Invariants:
//! - Each bug takes one line at its place, so that a reader sees what the correct code is.
//! - `tests/places.rs` lists all places, and fails if a bug is missing or elsewhere.

mod breach;
#[cfg(feature = "planted")]
mod planted;

pub use breach::{BREACHES, Breach};
#[cfg(feature = "planted")]
pub use planted::{chosen, is, mark, take};

/// The environment variable that names the active bug.
pub const VARIABLE: &str = "WEIR_MUTANT";

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mutant {
    /// The journal reports entries as durable once they are written, and syncs them only together with something else.
    AnswerBeforeFsync,
    /// A leader counts entries as stored by a follower once it has sent them.
    AnswerBeforeQuorum,
    /// A replica serves reads without a read barrier.
    ReadWithoutBarrier,
    /// A snapshot lacks the producers' states.
    ForgetProducers,
    /// A node with an empty disk gets the identity, and so the replica ids, of the previous node at its address.
    ReuseReplicaId,
    /// After the log was truncated, the last of the next entries is stored without its content.
    DropLastOnTruncate,
    /// A snapshot lacks one row.
    SkipRowInSnapshot,
    /// A store verifies no checksums, so damage is served and copied.
    SkipVerification,
    /// Each replica removes expired streams by its own clock.
    ExpireByLocalClock,
    /// An SSE client that reconnects does not get what was appended in the meantime.
    SkipAfterReconnect,
    /// A fork is created first, and its source is retained for it only afterwards.
    ForkBeforeRetain,
    /// Some replicas apply a version upgrade one entry late, so they apply the next entry by the old rules.
    SwitchLate,
    /// A node judges everything by its own clock, whatever the other nodes' clocks show.
    TrustOwnClock,
    /// The worker after one that lost its lease gets the same generation.
    KeepGeneration,
    /// A worker subscription takes the report of a worker whose stream another one has taken over.
    HearAnyWorker,
    /// A leader forgets that a stream has changed before it has notified the subscriptions.
    ForgetNoteEarly,
    /// The notification of a stream's first incarnation settles the watch of the next one.
    SettleAnyIncarnation,
    /// A trim frees bytes that a fork has inherited.
    FreeForkPrefix,
    /// Replicas drop their rows for an object whose upload was not confirmed or verified.
    DropBeforePublishing,
    /// A leader deletes objects that still have extents.
    DeleteWhileReferenced,
    /// A recovered cluster deletes the objects that it does not know.
    ForcedClusterSweeps,
    /// A node with damaged files gives them up, whether or not its groups have a majority without it.
    RejoinWithoutMajority,
    /// A group applies writes to streams that a split has taken from it.
    WriteAfterFence,
    /// A group reports that a fork does not exist, although a split has only moved it to another group.
    ProbeOldOwner,
    /// A split leaves forks local whose source is on the other side of the cut.
    KeepLocalForks,
    /// A split's child refers to its parent's objects.
    ShareObjects,
    /// The replicas of a split's child are taken for first members, which start an empty group.
    FoundChild,
    /// A write whose outcome is unknown during a split counts as refused, and is routed again.
    RerouteUnknown,
    /// A split assigns all slots anew, as if the cluster had begun with one more group.
    ReassignSlots,
    /// A replica follows a leader whose log conflicts with the entries that it has applied.
    IgnoreDivergence,
    /// A node takes part although another one has seen its journal further on.
    IgnoreRollback,
    /// A cluster takes any marker in its bucket for its own.
    IgnoreMarker,
    /// A backup point leaves out the first byte that was appended to a stream since the point before.
    SkipRangeInPoint,
    /// A node counts as healthy as long as it responds, whether or not its work makes progress.
    IgnoreProgress,
    /// A node sends heartbeats to live readers without confirming that they have missed nothing.
    HeartbeatWithoutConfirming,
    /// Each part of an import becomes visible as soon as it is stored.
    PublishEachPart,
    /// A replica purges its log although a copy in progress needs it.
    PurgeDuringCopy,
    /// Replicas are placed and copied as if every disk had room for them.
    CopyWithoutRoom,
    /// A node is not ready while it receives an additional replica.
    UnreadyWhileReceiving,
}

/// All bugs with their names.
pub const MUTANTS: [(Mutant, &str); 39] = [
    (Mutant::AnswerBeforeFsync, "answer-before-fsync"),
    (Mutant::AnswerBeforeQuorum, "answer-before-quorum"),
    (Mutant::ReadWithoutBarrier, "read-without-barrier"),
    (Mutant::ForgetProducers, "forget-producers-in-snapshot"),
    (Mutant::ReuseReplicaId, "reuse-replica-id"),
    (Mutant::DropLastOnTruncate, "drop-last-on-truncate"),
    (Mutant::SkipRowInSnapshot, "skip-row-in-snapshot"),
    (Mutant::SkipVerification, "skip-verification"),
    (Mutant::ExpireByLocalClock, "expire-by-local-clock"),
    (Mutant::SkipAfterReconnect, "skip-after-reconnect"),
    (Mutant::ForkBeforeRetain, "fork-before-retain"),
    (Mutant::SwitchLate, "switch-late"),
    (Mutant::TrustOwnClock, "trust-own-clock"),
    (Mutant::KeepGeneration, "keep-generation"),
    (Mutant::HearAnyWorker, "hear-any-worker"),
    (Mutant::ForgetNoteEarly, "forget-note-early"),
    (Mutant::SettleAnyIncarnation, "settle-any-incarnation"),
    (Mutant::FreeForkPrefix, "free-fork-prefix"),
    (Mutant::DropBeforePublishing, "drop-before-publishing"),
    (Mutant::DeleteWhileReferenced, "delete-while-referenced"),
    (Mutant::ForcedClusterSweeps, "forced-cluster-sweeps"),
    (Mutant::RejoinWithoutMajority, "rejoin-without-majority"),
    (Mutant::WriteAfterFence, "write-after-fence"),
    (Mutant::ProbeOldOwner, "probe-old-owner"),
    (Mutant::KeepLocalForks, "keep-local-forks"),
    (Mutant::ShareObjects, "share-objects"),
    (Mutant::FoundChild, "found-child"),
    (Mutant::RerouteUnknown, "reroute-unknown"),
    (Mutant::ReassignSlots, "reassign-slots"),
    (Mutant::IgnoreDivergence, "ignore-divergence"),
    (Mutant::IgnoreRollback, "ignore-rollback"),
    (Mutant::IgnoreMarker, "ignore-marker"),
    (Mutant::SkipRangeInPoint, "skip-range-in-point"),
    (Mutant::IgnoreProgress, "ignore-progress"),
    (Mutant::HeartbeatWithoutConfirming, "heartbeat-without-confirming"),
    (Mutant::PublishEachPart, "publish-each-part"),
    (Mutant::PurgeDuringCopy, "purge-during-copy"),
    (Mutant::CopyWithoutRoom, "copy-without-room"),
    (Mutant::UnreadyWhileReceiving, "unready-while-receiving"),
];

impl Mutant {
    /// The bug's name, as [`VARIABLE`] contains it.
    #[must_use]
    pub fn name(self) -> &'static str {
        let entry = MUTANTS.iter().find(|(mutant, _)| *mutant == self);
        entry.map_or("", |(_, name)| name)
    }

    /// The bug with this name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        MUTANTS
            .iter()
            .find(|(_, listed)| *listed == name)
            .map(|(mutant, _)| *mutant)
    }
}

/// Whether this build contains the planted bugs.
pub const IS_PLANTED: bool = cfg!(feature = "planted");

/// The bug that the environment variable names: none in this build.
///
/// # Errors
/// Only in a build with planted bugs.
#[cfg(not(feature = "planted"))]
pub const fn chosen() -> Result<Option<Mutant>, String> {
    Ok(None)
}

/// Whether this bug is active.
#[cfg(not(feature = "planted"))]
#[inline(always)]
#[must_use]
pub const fn is(_: Mutant) -> bool {
    false
}

/// Records that `key` has met the bug's precondition.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn mark(_: Mutant, _: u64) {}

/// Whether the bug is active and `key` was marked since the last call.
#[cfg(not(feature = "planted"))]
#[inline(always)]
#[must_use]
pub const fn take(_: Mutant, _: u64) -> bool {
    false
}

/// `right`, or what the active bug turns it into.
#[inline(always)]
pub fn instead_of<T>(mutant: Mutant, right: T, wrong: impl FnOnce(T) -> T) -> T {
    if is(mutant) { wrong(right) } else { right }
}

/// `right`, or what the active bug uses instead.
#[inline(always)]
pub fn instead<T>(mutant: Mutant, right: T, wrong: impl FnOnce() -> T) -> T {
    if is(mutant) { wrong() } else { right }
}
