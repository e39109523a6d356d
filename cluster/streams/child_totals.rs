//! The totals of the children of a policy such as `users/*`. A node knows only those that its own clients write to, so the
//! cost follows the writers, and not the number of children.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use weir_storage::retention::Totals;

use crate::limits::QUOTA_READ_TIMEOUT;

/// From this age on, a write has its child's totals read again. From the second on, it waits for that.
const REFRESH_AGE: Duration = Duration::from_secs(1);
const MAX_AGE: Duration = Duration::from_millis(2500);

/// Older totals still stand in for groups that do not respond.
const FORGOTTEN_AGE: Duration = Duration::from_secs(60);

/// How many children one round reads.
const PER_ROUND: usize = 2048;

#[derive(Default)]
pub(crate) struct ChildTotals {
    state: Mutex<State>,
    asked: Notify,
    learnt: Notify,
}

#[derive(Default)]
struct State {
    /// By path, with the time before they were read.
    known: HashMap<String, (Totals, Instant)>,
    wanted: BTreeSet<String>,
    swept_at: Option<Instant>,
}

impl ChildTotals {
    /// `None` if the caller must wait for [`Self::read`].
    pub(super) fn recent(&self, path: &str) -> Option<Totals> {
        let mut state = self.state.lock();
        let known = state.known.get(path).map(|(totals, at)| (*totals, at.elapsed()));
        if known.is_none_or(|(_, age)| age >= REFRESH_AGE) && !state.wanted.contains(path) {
            state.wanted.insert(path.to_owned());
            self.asked.notify_one();
        }
        known.filter(|(_, age)| *age < MAX_AGE).map(|(totals, _)| totals)
    }

    /// Recent totals, or the last known ones if that takes too long.
    pub(super) async fn read(&self, path: &str) -> Totals {
        let recent = async {
            loop {
                let learnt = self.learnt.notified();
                match self.recent(path) {
                    Some(totals) => return totals,
                    None => learnt.await,
                }
            }
        };
        let last = || self.state.lock().known.get(path).map(|(totals, _)| *totals);
        timeout(2 * QUOTA_READ_TIMEOUT, recent)
            .await
            .ok()
            .or_else(last)
            .unwrap_or_default()
    }

    /// Waits until some paths are to be read. [`Self::learn`] must follow.
    pub(crate) async fn wanted(&self) -> Vec<String> {
        loop {
            let wanted = Vec::from_iter(self.state.lock().wanted.iter().take(PER_ROUND).cloned());
            if !wanted.is_empty() {
                return wanted;
            }
            self.asked.notified().await;
        }
    }

    /// Totals that lack a group never lower the known ones.
    pub(crate) fn learn(&self, found: impl Iterator<Item = (String, Totals)>, at: Instant, is_whole: bool) {
        let mut state = self.state.lock();
        for (path, mut totals) in found {
            if let Some((last, _)) = state.known.get(&path).filter(|_| !is_whole) {
                totals.bytes = totals.bytes.max(last.bytes);
                totals.streams = totals.streams.max(last.streams);
            }
            state.wanted.remove(&path);
            state.known.insert(path, (totals, at));
        }
        if state.swept_at.is_none_or(|swept| at >= swept + FORGOTTEN_AGE) {
            state.known.retain(|_, (_, read)| *read + FORGOTTEN_AGE > at);
            state.swept_at = Some(at);
        }
        drop(state);
        self.learnt.notify_waiters();
    }
}
