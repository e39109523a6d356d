//! Tracks a backoff per failed step, so that one failing step does not delay the others.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use weir_subscription::SubscriptionFailure;

use crate::base::background::Backoff;
use crate::base::limits::{FAILURE_REPORTED_AFTER, MAX_PAUSES, PAUSE_FORGOTTEN_AFTER, SUBSCRIPTION_PAUSE};

/// The failed steps of one kind, by the group or subscription that they were for.
pub(super) struct Backoffs<K> {
    what: &'static str,
    longest: Duration,
    state: Mutex<State<K>>,
}

struct State<K> {
    backoffs: BTreeMap<K, Failure>,
    /// Whether the failures have been logged.
    is_reported: bool,
}

struct Failure {
    failing_since: Instant,
    delays: Backoff,
    until: Instant,
}

impl<K: Ord> Backoffs<K> {
    /// `what` names the steps in the log.
    pub(super) fn new(what: &'static str, longest: Duration) -> Self {
        let state = State {
            backoffs: BTreeMap::new(),
            is_reported: false,
        };
        Self {
            what,
            longest,
            state: Mutex::new(state),
        }
    }

    /// Whether the step is still backing off.
    pub(super) fn is_waiting<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let state = self.state.lock();
        state
            .backoffs
            .get(key)
            .is_some_and(|backoff| Instant::now() < backoff.until)
    }

    /// Records a failure. Concurrent failures of one step count once.
    pub(super) fn fail(&self, key: K, refusal: &SubscriptionFailure) {
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.backoffs.len() >= MAX_PAUSES && !state.backoffs.contains_key(&key) {
            return;
        }
        let backoff = state.backoffs.entry(key).or_insert_with(|| Failure {
            failing_since: now,
            delays: Backoff::new(SUBSCRIPTION_PAUSE, self.longest),
            until: now,
        });
        if now < backoff.until {
            return;
        }
        backoff.until = now + backoff.delays.next_delay();
        if now - backoff.failing_since >= FAILURE_REPORTED_AFTER && !state.is_reported {
            state.is_reported = true;
            tracing::warn!(%refusal, "{} keeps failing; retrying", self.what);
        }
    }

    /// Clears the backoff after the step has succeeded or become unnecessary.
    pub(super) fn clear<Q: Ord + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.state.lock().backoffs.remove(key);
    }

    /// The number of failing steps. Prunes those that are no longer retried.
    pub(super) fn count(&self) -> usize {
        let now = Instant::now();
        let mut state = self.state.lock();
        state
            .backoffs
            .retain(|_, backoff| now < backoff.until + PAUSE_FORGOTTEN_AFTER);
        if state.is_reported && state.backoffs.is_empty() {
            state.is_reported = false;
            tracing::info!("{} has recovered", self.what);
        }
        state.backoffs.len()
    }
}

#[cfg(test)]
mod tests {
    use weir_subscription::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backoff_grows_with_each_failure() {
        let backoffs = Backoffs::new("a step", Duration::from_millis(300));
        let refusal = SubscriptionFailure::from(weir_subscription::Refusal::new(Code::Unavailable, ""));
        for delay in [100, 200, 300, 300] {
            backoffs.fail(7, &refusal);
            // A concurrent failure does not extend the backoff.
            backoffs.fail(7, &refusal);
            tokio::time::advance(Duration::from_millis(delay - 1)).await;
            assert!(backoffs.is_waiting(&7), "{delay}");
            tokio::time::advance(Duration::from_millis(1)).await;
            assert!(!backoffs.is_waiting(&7), "{delay}");
        }
        assert_eq!((backoffs.count(), backoffs.is_waiting(&8)), (1, false));
        backoffs.clear(&7);
        backoffs.fail(7, &refusal);
        tokio::time::advance(SUBSCRIPTION_PAUSE).await;
        assert!(!backoffs.is_waiting(&7));
        tokio::time::advance(PAUSE_FORGOTTEN_AFTER).await;
        assert_eq!(backoffs.count(), 0);
    }
}
