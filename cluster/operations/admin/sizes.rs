//! The number of streams and bytes of each group. Counting reads the record of every stream, so the result is cached.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use weir_storage::features::retention::Totals;

use super::policies::Policies;
use crate::features::streams::ClusterStreams;
use crate::replication::group::Group;

/// How long a caller waits for a count that it has started. A longer one continues in the background.
const COUNT_WAIT: Duration = Duration::from_millis(500);

/// A count is reused for `MIN_AGE`, plus `AGE_PER_STREAM` for each stream. The latter is far more than it takes to read a record.
const MIN_AGE: Duration = Duration::from_secs(1);
const AGE_PER_STREAM: Duration = Duration::from_micros(200);

#[derive(Default)]
pub(super) struct GroupSizes {
    /// The last successful count of each group.
    totals: Mutex<BTreeMap<u64, Totals>>,
    /// Locked during a count.
    last_count: Arc<tokio::sync::Mutex<Option<Count>>>,
}

struct Count {
    finished_at: Instant,
    groups: usize,
    streams: u64,
}

impl Count {
    /// A split invalidates a count at once, as streams have moved out of the old group.
    fn is_current(&self, groups: usize) -> bool {
        let streams = u32::try_from(self.streams).unwrap_or(u32::MAX);
        self.groups == groups && self.finished_at.elapsed() < MIN_AGE + AGE_PER_STREAM * streams
    }
}

impl GroupSizes {
    async fn refresh(self: Arc<Self>, groups: Vec<Arc<Group>>) {
        let Ok(mut last_count) = Arc::clone(&self.last_count).try_lock_owned() else {
            return;
        };
        if last_count.as_ref().is_some_and(|count| count.is_current(groups.len())) {
            return;
        }
        let counting = tokio::spawn(async move { *last_count = Some(self.count(&groups).await) });
        let _ = timeout(COUNT_WAIT, counting).await;
    }

    /// Counts one group at a time, so that threads stay free for clients' reads.
    async fn count(&self, groups: &[Arc<Group>]) -> Count {
        let mut streams = 0;
        for group in groups {
            if let Ok(totals) = ClusterStreams::totals_of(group).await {
                streams += totals.streams;
                self.totals.lock().insert(group.id(), totals);
            }
        }
        Count {
            finished_at: Instant::now(),
            groups: groups.len(),
            streams,
        }
    }
}

impl Policies {
    /// The streams and bytes of each group, as [`Policies::usage`] adds them up. Cheap enough to poll: the figures of a million
    /// streams may be some minutes old. A group that is unavailable keeps its last figures, or has none yet.
    pub async fn group_sizes(&self) -> BTreeMap<u64, Totals> {
        let router = &self.streams.router;
        Arc::clone(&self.sizes).refresh(router.groups()).await;
        self.sizes.totals.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn count_expires_by_streams_and_splits() {
        let count = |streams| Count {
            finished_at: Instant::now(),
            groups: 3,
            streams,
        };
        let [small, large] = [10, 1_000_000].map(count);
        assert!(small.is_current(3));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(!small.is_current(3));
        assert!(large.is_current(3));
        assert!(!large.is_current(4));
    }
}
