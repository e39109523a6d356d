//! The totals of the children of a policy such as `users/*`. A node knows only those that its own clients write to, so the
//! cost follows the writers, and not the number of children.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use weir_storage::features::retention::Totals;

use crate::base::limits::REROUTE_TIMEOUT;
use crate::replication::replicas::totals::{ByGroup, Round};

/// A write triggers a new read of its child's totals once they are this old.
const REFRESH_AGE: Duration = Duration::from_secs(1);
/// A write waits for that read once the totals are this old.
const MAX_AGE: Duration = Duration::from_millis(2500);

/// Totals are evicted at this age, unless they stand in for a group that does not respond.
const EVICTION_AGE: Duration = Duration::from_secs(60);

/// How many children one round reads.
const PER_ROUND: usize = 2048;

#[derive(Default)]
pub(crate) struct ChildTotals {
    state: Mutex<State>,
    requested: Notify,
    updated: Notify,
}

#[derive(Default)]
struct State {
    cached: HashMap<String, Cached>,
    wanted: BTreeSet<String>,
    swept_at: Option<Instant>,
}

struct Cached {
    by_group: ByGroup<Totals>,
    sum: Totals,
    /// When the last read began.
    read_at: Instant,
}

impl ChildTotals {
    /// The cached totals of a path. `None` if the caller must wait for [`Self::read`].
    pub(super) fn recent(&self, path: &str) -> Option<Totals> {
        let mut state = self.state.lock();
        let cached = state
            .cached
            .get(path)
            .map(|cached| (cached.sum, cached.read_at.elapsed()));
        if cached.is_none_or(|(_, age)| age >= REFRESH_AGE) && !state.wanted.contains(path) {
            state.wanted.insert(path.to_owned());
            self.requested.notify_one();
        }
        cached.filter(|(_, age)| *age < MAX_AGE).map(|(totals, _)| totals)
    }

    /// Recent totals, or the last known ones if that takes too long.
    pub(super) async fn read(&self, path: &str) -> Totals {
        let recent = async {
            loop {
                let updated = self.updated.notified();
                match self.recent(path) {
                    Some(totals) => return totals,
                    None => updated.await,
                }
            }
        };
        if let Ok(totals) = timeout(REROUTE_TIMEOUT, recent).await {
            return totals;
        }
        let state = self.state.lock();
        state.cached.get(path).map(|cached| cached.sum).unwrap_or_default()
    }

    /// Waits until some paths are to be read. [`Self::store`] must follow.
    pub(crate) async fn wanted(&self) -> Vec<String> {
        loop {
            let wanted = Vec::from_iter(self.state.lock().wanted.iter().take(PER_ROUND).cloned());
            if !wanted.is_empty() {
                return wanted;
            }
            self.requested.notified().await;
        }
    }

    /// Stores the results of a round, in which each group that has responded has the totals of all `paths`.
    pub(crate) fn store(&self, paths: &[String], round: &Round<Vec<Totals>>, at: Instant) {
        let mut state = self.state.lock();
        for (index, path) in paths.iter().enumerate() {
            state.wanted.remove(path);
            let cached = state.cached.entry(path.clone()).or_insert_with(|| Cached {
                by_group: ByGroup::default(),
                sum: Totals::default(),
                read_at: at,
            });
            cached.read_at = at;
            cached
                .by_group
                .update(round, |totals| totals.get(index).copied().unwrap_or_default());
            cached.sum = Totals::default();
            cached.by_group.values().for_each(|totals| cached.sum += *totals);
        }
        if state.swept_at.is_none_or(|swept| at >= swept + EVICTION_AGE) {
            let is_needed =
                |cached: &Cached| cached.read_at + EVICTION_AGE > at || cached.by_group.knows_more_than(round);
            state.cached.retain(|_, cached| is_needed(cached));
            state.swept_at = Some(at);
        }
        drop(state);
        self.updated.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn totals_of_a_silent_group_outlast_eviction() {
        let cache = ChildTotals::default();
        let store = |path: &str, groups: &[(u64, u64)]| {
            let response = |(group, bytes): &(u64, u64)| {
                (
                    *group,
                    2048,
                    vec![Totals {
                        bytes: *bytes,
                        ..Totals::default()
                    }],
                )
            };
            cache.store(
                &[path.to_owned()],
                &Round::of(groups.iter().map(response)),
                Instant::now(),
            );
        };
        store("users/ada", &[(1, 900), (2, 10)]);
        store("users/bob", &[(1, 0), (2, 10)]);
        tokio::time::advance(EVICTION_AGE).await;
        store("users/eve", &[(2, 10)]);
        assert!(!cache.state.lock().cached.contains_key("users/bob"));
        assert_eq!(cache.recent("users/ada"), None);
        store("users/ada", &[(2, 80)]);
        assert_eq!(cache.read("users/ada").await.bytes, 980);
    }
}
