//! Rate limits per client, so that one client cannot starve the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thiserror::Error;

/// The limits of each client on each node. 0 means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limits {
    /// Requests per second.
    pub requests: u32,
    /// Appended and read bytes per second.
    pub bytes: u64,
    /// Concurrent live reads.
    pub live_reads: u32,
    /// Creates per minute.
    pub creates: u32,
}

/// An action that counts against a client's limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// A request.
    Request,
    /// An append or a read of this many bytes.
    Bytes(u64),
    /// The creation of a stream or a subscription.
    Create,
}

/// The client has reached a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("rate limit reached; retry in {retry_after_seconds} s")]
pub struct LimitReached {
    /// After how long the client may try again.
    pub retry_after_seconds: u32,
}

impl LimitReached {
    /// A limit that applies for `wait`, rounded up to seconds.
    #[must_use]
    pub fn lasting(wait: Duration) -> Self {
        let seconds = wait.as_millis().div_ceil(1000).max(1);
        Self {
            retry_after_seconds: u32::try_from(seconds).unwrap_or(u32::MAX),
        }
    }
}

/// Tracks the usage of each client. A client is identified by its token or its address.
pub struct Limiter {
    requests: Option<Rate>,
    bytes: Option<Rate>,
    creates: Option<Rate>,
    max_live_reads: u32,
    live_reads: Mutex<HashMap<String, u32>>,
    /// When each waiting request of a client may proceed.
    queues: Mutex<HashMap<String, Vec<Instant>>>,
}

/// A limit per client and period. A client that was idle may use a full period's amount in one burst.
struct Rate {
    limit: u64,
    period: Duration,
    /// When each client's usage will be paid off at this rate. A client without an entry has no recent usage.
    paid_until: Mutex<HashMap<String, Instant>>,
}

/// `Retry-After` of a refused live read, in seconds: when another live read ends is unknown.
const LIVE_RETRY_SECONDS: u32 = 5;

/// The longest delay that a single use can cause.
const MAX_COST: Duration = Duration::from_secs(600);

/// How many requests of one client may be queued, and for how long. Proxies commonly give up after 60 s.
const MAX_QUEUED: usize = 256;
const MAX_QUEUE_WAIT: Duration = Duration::from_secs(30);

/// Idle clients are evicted whenever the number of clients reaches a power of two of at least this size.
const EVICTION_THRESHOLD: usize = 1024;

impl Rate {
    fn new(limit: u64, period: Duration) -> Option<Self> {
        (limit > 0).then(|| Self {
            limit,
            period,
            paid_until: Mutex::default(),
        })
    }

    /// A use may exceed the remaining amount, as the size of a read is not known in advance. The client then waits longer.
    fn spend(&self, client: &str, amount: u64, now: Instant) -> Result<(), LimitReached> {
        let mut clients = self.paid_until.lock();
        let wait = self.wait(&clients, client, now);
        if !wait.is_zero() {
            return Err(LimitReached::lasting(wait));
        }
        self.charge(&mut clients, client, amount, now);
        Ok(())
    }

    /// How long the client has to wait for its next use.
    fn wait(&self, clients: &HashMap<String, Instant>, client: &str, now: Instant) -> Duration {
        let paid_until = clients.get(client).map_or(now, |paid_until| (*paid_until).max(now));
        (paid_until - now).saturating_sub(self.period.saturating_sub(Duration::from_nanos(1)))
    }

    fn charge(&self, clients: &mut HashMap<String, Instant>, client: &str, amount: u64, now: Instant) {
        let paid_until = clients.get(client).map_or(now, |paid_until| (*paid_until).max(now));
        let share = amount as f64 / self.limit as f64;
        let cost = Duration::try_from_secs_f64(self.period.as_secs_f64() * share).unwrap_or(MAX_COST);
        clients.insert(client.to_owned(), paid_until + cost.min(MAX_COST));
        if clients.len() >= EVICTION_THRESHOLD && clients.len().is_power_of_two() {
            clients.retain(|_, paid_until| *paid_until > now);
        }
    }
}

impl Limiter {
    /// `None` without any limit.
    #[must_use]
    pub fn new(limits: Limits) -> Option<Arc<Self>> {
        if limits == Limits::default() {
            return None;
        }
        let second = Duration::from_secs(1);
        let minute = Duration::from_secs(60);
        Some(Arc::new(Self {
            requests: Rate::new(limits.requests.into(), second),
            bytes: Rate::new(limits.bytes, second),
            creates: Rate::new(limits.creates.into(), minute),
            max_live_reads: limits.live_reads,
            live_reads: Mutex::default(),
            queues: Mutex::default(),
        }))
    }

    /// Counts a use.
    ///
    /// # Errors
    /// When the client has reached the limit. Then the use does not count.
    pub fn spend(&self, client: &str, what: Use) -> Result<(), LimitReached> {
        let (rate, amount) = match what {
            Use::Request => (&self.requests, 1),
            Use::Bytes(bytes) => (&self.bytes, bytes),
            Use::Create => (&self.creates, 1),
        };
        match rate {
            Some(rate) if amount > 0 => rate.spend(client, amount, Instant::now()),
            _ => Ok(()),
        }
    }

    /// Counts a request that is delayed instead of refused. Returns how long it must wait until the limits on requests and
    /// bytes allow it.
    ///
    /// # Errors
    /// When too many of the client's requests wait, or this one would wait too long. Then it does not count.
    pub fn enqueue(&self, client: &str) -> Result<Duration, LimitReached> {
        let now = Instant::now();
        let pause = self.pause(client);
        let mut requests = self.requests.as_ref().map(|rate| (rate, rate.paid_until.lock()));
        let wait = match &requests {
            Some((rate, clients)) => pause.max(rate.wait(clients, client, now)),
            None => pause,
        };
        if !wait.is_zero() {
            let mut queues = self.queues.lock();
            if !queues.contains_key(client) {
                queues.retain(|_, queue| queue.last().is_some_and(|start| *start > now));
            }
            let queue = queues.entry(client.to_owned()).or_default();
            queue.retain(|start| *start > now);
            if wait > MAX_QUEUE_WAIT || queue.len() >= MAX_QUEUED {
                return Err(LimitReached::lasting(wait));
            }
            queue.push(now + wait);
        }
        if let Some((rate, clients)) = &mut requests {
            rate.charge(clients, client, 1, now);
        }
        Ok(wait)
    }

    /// Counts bytes that cannot be refused, even if they exceed the limit.
    pub fn charge(&self, client: &str, bytes: u64) {
        if bytes > 0
            && let Some(rate) = &self.bytes
        {
            rate.charge(&mut rate.paid_until.lock(), client, bytes, Instant::now());
        }
    }

    /// How long the client has to wait until it may append or read again.
    #[must_use]
    pub fn pause(&self, client: &str) -> Duration {
        let rate = self.bytes.as_ref();
        rate.map_or(Duration::ZERO, |rate| {
            rate.wait(&rate.paid_until.lock(), client, Instant::now())
        })
    }

    /// Counts a live read for as long as the result exists.
    ///
    /// # Errors
    /// When the client has reached its limit of live reads.
    pub fn begin_live_read(self: &Arc<Self>, client: &str) -> Result<LiveRead, LimitReached> {
        let mut live_reads = self.live_reads.lock();
        let count = live_reads.entry(client.to_owned()).or_default();
        if self.max_live_reads > 0 && *count >= self.max_live_reads {
            return Err(LimitReached {
                retry_after_seconds: LIVE_RETRY_SECONDS,
            });
        }
        *count += 1;
        Ok(LiveRead {
            limiter: Arc::clone(self),
            client: client.to_owned(),
        })
    }
}

/// One live read of a client.
pub struct LiveRead {
    limiter: Arc<Limiter>,
    client: String,
}

impl Drop for LiveRead {
    fn drop(&mut self) {
        let mut live_reads = self.limiter.live_reads.lock();
        if let Some(count) = live_reads.get_mut(&self.client) {
            *count -= 1;
            if *count == 0 {
                live_reads.remove(&self.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enqueue_is_bounded_in_length_and_time() {
        let limiter = Limiter::new(Limits {
            bytes: 1,
            ..Limits::default()
        })
        .unwrap();
        limiter.charge("busy", 30);
        for _ in 0..MAX_QUEUED {
            assert!(!limiter.enqueue("busy").unwrap().is_zero());
        }
        assert!(limiter.enqueue("busy").is_err());
        assert_eq!(limiter.enqueue("other"), Ok(Duration::ZERO));
        limiter.charge("other", 300);
        assert!(limiter.enqueue("other").is_err());
    }

    #[test]
    fn spend_exhausts_rate_until_refill() {
        let rate = Rate::new(10, Duration::from_secs(1)).unwrap();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for _ in 0..10 {
            assert_eq!(rate.spend("a", 1, start), Ok(()));
        }
        let refused = |retry_after_seconds| Err(LimitReached { retry_after_seconds });
        assert_eq!(rate.spend("a", 1, start), refused(1));
        assert_eq!(rate.spend("b", 1, start), Ok(()));
        assert_eq!(rate.spend("a", 1, at(100)), Ok(()));
        assert_eq!(rate.spend("a", 1, at(100)), refused(1));
        // More than one second's amount: the client waits until the excess is paid off.
        assert_eq!(rate.spend("b", 50, at(1000)), Ok(()));
        assert_eq!(rate.spend("b", 1, at(1100)), refused(4));
        assert_eq!(rate.spend("b", 1, at(5101)), Ok(()));
        assert!(Limiter::new(Limits::default()).is_none());
    }

    #[test]
    fn charge_beyond_limit_delays_next_use() {
        let limits = Limits {
            bytes: 1,
            ..Limits::default()
        };
        let limiter = Limiter::new(limits).unwrap();
        assert_eq!(limiter.pause("a"), Duration::ZERO);
        limiter.charge("a", 100);
        let once = limiter.pause("a");
        limiter.charge("a", 100);
        assert!(!once.is_zero() && limiter.pause("a") > once);
        assert!(limiter.spend("a", Use::Bytes(1)).is_err());
        assert_eq!(limiter.pause("b"), Duration::ZERO);
    }

    #[test]
    fn idle_clients_are_evicted() {
        let rate = Rate::new(10, Duration::from_secs(1)).unwrap();
        let start = Instant::now();
        for number in 0..5000_u32 {
            let now = start + Duration::from_millis(number.into());
            assert_eq!(rate.spend(&number.to_string(), 1, now), Ok(()));
        }
        assert!(rate.paid_until.lock().len() < 2 * EVICTION_THRESHOLD);
    }

    #[test]
    fn live_read_counts_until_dropped() {
        let limits = Limits {
            live_reads: 2,
            ..Limits::default()
        };
        let limiter = Limiter::new(limits).unwrap();
        let first = limiter.begin_live_read("a").unwrap();
        let _second = limiter.begin_live_read("a").unwrap();
        assert!(limiter.begin_live_read("a").is_err());
        assert!(limiter.begin_live_read("b").is_ok());
        drop(first);
        assert!(limiter.begin_live_read("a").is_ok());
        assert_eq!(limiter.live_reads.lock().len(), 1);
    }
}
