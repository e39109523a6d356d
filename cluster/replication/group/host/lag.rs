//! Whether, and why, a replica is behind its leader.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use weir_consensus::limits::FULL_FOR;

/// A follower with a full disk accepts an entry anyway if the others have not committed it for this long. The group needs this
/// replica, and deletes may be waiting behind the entry.
const NEEDED_AFTER: Duration = Duration::from_secs(1);

/// Whether, and why, a replica is behind its leader.
#[derive(Debug, Default)]
pub(crate) struct Lag(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    behind_since: Option<Instant>,
    /// When committed data was last refused for lack of space.
    refused_at: Option<Instant>,
    /// The index of a refused entry that was not committed, and when it was first offered.
    offered: Option<(u64, Instant)>,
}

impl Lag {
    /// For how long the replica has been behind, if it is.
    pub(crate) fn duration(&self) -> Option<Duration> {
        self.0.lock().behind_since.map(|since| since.elapsed())
    }

    /// Whether the replica is behind for lack of disk space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.0.lock().refused_at.is_some_and(|at| at.elapsed() < FULL_FOR)
    }

    /// Records that the replica is behind. Returns whether that is new.
    pub(crate) fn begin(&self) -> bool {
        let mut state = self.0.lock();
        let is_new = state.behind_since.is_none();
        state.behind_since.get_or_insert_with(Instant::now);
        is_new
    }

    pub(super) fn note_refusal(&self) {
        self.0.lock().refused_at = Some(Instant::now());
    }

    /// Clears the lag, because the replica has reached a read index.
    pub(crate) fn end(&self) {
        let mut state = self.0.lock();
        state.behind_since = None;
        state.refused_at = None;
    }

    /// Records that the uncommitted entry at `index` was offered. Returns whether to accept it: see [`NEEDED_AFTER`].
    pub(super) fn is_needed_for(&self, index: u64, committed: u64) -> bool {
        let mut state = self.0.lock();
        // Pipelined requests offer later entries, too. The earliest one counts.
        let earlier = state
            .offered
            .filter(|(offered, at)| (committed + 1..=index).contains(offered) && at.elapsed() < FULL_FOR);
        let (offered, at) = earlier.unwrap_or((index, Instant::now()));
        state.offered = Some((offered, at));
        let is_needed = offered == index && at.elapsed() >= NEEDED_AFTER;
        if is_needed {
            state.offered = None;
        }
        is_needed
    }
}
