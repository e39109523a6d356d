//! Who has been refused lately, and why.
//!
//! A refusal costs about as much as a small append. So a client gets only so many per second, and further ones wait.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::response::reason::Reason;

/// A client gets one refusal per interval, and those of one burst at once. Further ones wait, but no longer than the last.
const REFUSAL_INTERVAL: Duration = Duration::from_millis(20);
const REFUSAL_BURST: Duration = Duration::from_secs(1);
const MAX_REFUSAL_DELAY: Duration = Duration::from_secs(1);

/// How long a refused client is remembered, and how many are.
const REFUSALS_SHOWN_FOR: Duration = Duration::from_secs(60);
const MAX_REFUSED_CLIENTS: usize = 1024;

/// A client that a node has refused lately, for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// The client, such as `token backend`, `subject ada` or `address 192.0.2.1`.
    pub client: String,
    /// The limit or the budget.
    pub reason: String,
    /// How many requests were refused, since the last minute without any.
    pub requests: u64,
}

#[derive(Default)]
pub(crate) struct Refusals {
    clients: Mutex<HashMap<String, Record>>,
    changed: Notify,
}

struct Record {
    /// By reason: the count, and the time of the last one.
    reasons: BTreeMap<Reason, (u64, Instant)>,
    /// When the refusals so far are paid off.
    paid_until: Instant,
}

impl Record {
    fn forget_old(&mut self, now: Instant) {
        self.reasons.retain(|_, (_, at)| now < *at + REFUSALS_SHOWN_FOR);
    }

    fn count(&self) -> u64 {
        self.reasons.values().map(|(count, _)| count).sum()
    }
}

impl Refusals {
    /// Counts a refusal. Returns how long its response must wait.
    pub(crate) fn record(&self, client: String, reason: Reason) -> Duration {
        metrics::counter!("weir_http_refusals_total", "reason" => reason.name()).increment(1);
        let now = Instant::now();
        let mut clients = self.clients.lock();
        if clients.len() >= MAX_REFUSED_CLIENTS {
            clients.values_mut().for_each(|record| record.forget_old(now));
            let mut counts = Vec::from_iter(clients.values().map(Record::count));
            let (_, median, _) = counts.select_nth_unstable(MAX_REFUSED_CLIENTS / 2);
            clients.retain(|_, record| record.count() > *median);
        }
        let record = clients.entry(client).or_insert_with(|| Record {
            reasons: BTreeMap::new(),
            paid_until: now,
        });
        record.forget_old(now);
        let (count, at) = record.reasons.entry(reason).or_insert((0, now));
        *count += 1;
        *at = now;
        let debt = record.paid_until.saturating_duration_since(now) + REFUSAL_INTERVAL;
        let debt = debt.min(REFUSAL_BURST + MAX_REFUSAL_DELAY);
        record.paid_until = now + debt;
        self.changed.notify_one();
        debt.saturating_sub(REFUSAL_BURST)
    }

    /// Waits for a refusal since the last call.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The most refused clients of the last minute.
    pub(crate) fn most_refused(&self, limit: usize) -> Vec<Refused> {
        let now = Instant::now();
        let mut refused = Vec::new();
        for (client, record) in self.clients.lock().iter_mut() {
            record.forget_old(now);
            refused.extend(record.reasons.iter().map(|(reason, (requests, _))| Refused {
                client: client.clone(),
                reason: reason.name().to_owned(),
                requests: *requests,
            }));
        }
        refused.sort_by(|left, right| (right.requests, &left.client).cmp(&(left.requests, &right.client)));
        refused.truncate(limit);
        refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_retries_at_once_waits() {
        let refusals = Refusals::default();
        let refuse = |client: &str| refusals.record(client.to_owned(), Reason::Requests);
        let delays = Vec::from_iter((0..1000).map(|_| refuse("greedy")));
        assert_eq!(delays[49], Duration::ZERO);
        assert_eq!(delays[50], REFUSAL_INTERVAL);
        assert_eq!(delays[999], MAX_REFUSAL_DELAY);
        for number in 0..3 * MAX_REFUSED_CLIENTS {
            assert_eq!(refuse(&number.to_string()), Duration::ZERO);
        }
        assert!(refusals.clients.lock().len() <= MAX_REFUSED_CLIENTS);
        let most = &refusals.most_refused(1)[0];
        assert_eq!(
            (&*most.client, &*most.reason, most.requests),
            ("greedy", "max_requests", 1000)
        );
        tokio::time::advance(REFUSALS_SHOWN_FOR).await;
        assert_eq!(refusals.most_refused(1), []);
        assert_eq!(refuse("greedy"), Duration::ZERO);
    }
}
