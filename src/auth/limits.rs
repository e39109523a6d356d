//! Rate limits per client, so that one client cannot starve the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use thiserror::Error;

use crate::own_limits::OwnLimits;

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
    limits: Limits,
    /// The clients that have limits of their own.
    own_limits: RwLock<HashMap<String, Limits>>,
    requests: Rate,
    bytes: Rate,
    creates: Rate,
    live_reads: Mutex<HashMap<String, u32>>,
    /// When each waiting request of a client may proceed.
    queues: Mutex<HashMap<String, Vec<Instant>>>,
}

/// The clients' usage of a limit per period. A client that was idle may use a full period's amount in one burst.
struct Rate {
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
    fn new(period: Duration) -> Self {
        Self {
            period,
            paid_until: Mutex::default(),
        }
    }

    /// The time that pays off `amount`.
    fn cost(&self, amount: u64, limit: u64) -> Duration {
        let share = amount as f64 / limit as f64;
        let cost = Duration::try_from_secs_f64(self.period.as_secs_f64() * share);
        cost.unwrap_or(MAX_COST).min(MAX_COST)
    }

    /// A use may exceed the remaining amount, as the size of a read is not known in advance. The client then waits longer.
    fn spend(&self, client: &str, cost: Duration, now: Instant) -> Result<(), LimitReached> {
        let mut clients = self.paid_until.lock();
        let wait = self.wait(&clients, client, now);
        if !wait.is_zero() {
            return Err(LimitReached::lasting(wait));
        }
        Self::charge(&mut clients, client, cost, now);
        Ok(())
    }

    /// How long the client has to wait for its next use.
    fn wait(&self, clients: &HashMap<String, Instant>, client: &str, now: Instant) -> Duration {
        let paid_until = clients.get(client).map_or(now, |paid_until| (*paid_until).max(now));
        (paid_until - now).saturating_sub(self.period.saturating_sub(Duration::from_nanos(1)))
    }

    fn charge(clients: &mut HashMap<String, Instant>, client: &str, cost: Duration, now: Instant) {
        let paid_until = clients.get(client).map_or(now, |paid_until| (*paid_until).max(now));
        if clients.insert(client.to_owned(), paid_until + cost).is_some() {
            return;
        }
        if clients.len() >= EVICTION_THRESHOLD && clients.len().is_power_of_two() {
            clients.retain(|_, paid_until| *paid_until > now);
        }
    }
}

impl Limiter {
    /// `None` without any limit.
    #[must_use]
    pub fn new(limits: Limits) -> Option<Arc<Self>> {
        (limits != Limits::default()).then(|| Self::for_tokens(limits))
    }

    /// A limiter even without any limit, as tokens may have their own.
    #[must_use]
    pub fn for_tokens(limits: Limits) -> Arc<Self> {
        let second = Duration::from_secs(1);
        let minute = Duration::from_secs(60);
        Arc::new(Self {
            limits,
            own_limits: RwLock::default(),
            requests: Rate::new(second),
            bytes: Rate::new(second),
            creates: Rate::new(minute),
            live_reads: Mutex::default(),
            queues: Mutex::default(),
        })
    }

    /// Replaces the limits of all tokens that have their own, by name. They also apply to the workers of a token, but not to its
    /// links, which are for other people.
    pub fn set_token_limits<'a>(&self, tokens: impl IntoIterator<Item = (&'a str, OwnLimits)>) {
        let mut by_client = HashMap::new();
        for (name, own) in tokens.into_iter().filter(|(_, own)| *own != OwnLimits::default()) {
            by_client.insert(format!("token {name}"), own.over(self.limits));
            by_client.insert(format!("workers of token {name}"), own.over(self.limits));
        }
        let before = std::mem::replace(&mut *self.own_limits.write(), by_client.clone());
        // A debt at the old rate would outlast a raised limit.
        let is_same = |client: &String| before.get(client) == by_client.get(client);
        for rate in [&self.requests, &self.bytes, &self.creates] {
            rate.paid_until.lock().retain(|client, _| is_same(client));
        }
    }

    fn limits_of(&self, client: &str) -> Limits {
        self.own_limits.read().get(client).copied().unwrap_or(self.limits)
    }

    /// Counts a use.
    ///
    /// # Errors
    /// When the client has reached the limit. Then the use does not count.
    pub fn spend(&self, client: &str, what: Use) -> Result<(), LimitReached> {
        let limits = self.limits_of(client);
        let (rate, amount, limit) = match what {
            Use::Request => (&self.requests, 1, limits.requests.into()),
            Use::Bytes(bytes) => (&self.bytes, bytes, limits.bytes),
            Use::Create => (&self.creates, 1, limits.creates.into()),
        };
        if amount == 0 || limit == 0 {
            return Ok(());
        }
        rate.spend(client, rate.cost(amount, limit), Instant::now())
    }

    /// Counts a request that is delayed instead of refused. Returns how long it must wait until the limits on requests and
    /// bytes allow it.
    ///
    /// # Errors
    /// When too many of the client's requests wait, or this one would wait too long. Then it does not count.
    pub fn enqueue(&self, client: &str) -> Result<Duration, LimitReached> {
        let now = Instant::now();
        let pause = self.pause(client);
        let limit = self.limits_of(client).requests;
        let mut requests = (limit > 0).then(|| self.requests.paid_until.lock());
        let wait = match &requests {
            Some(clients) => pause.max(self.requests.wait(clients, client, now)),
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
        if let Some(clients) = &mut requests {
            Rate::charge(clients, client, self.requests.cost(1, limit.into()), now);
        }
        Ok(wait)
    }

    /// Counts bytes that cannot be refused, even if they exceed the limit.
    pub fn charge(&self, client: &str, bytes: u64) {
        self.charge_more(client, 0, bytes);
    }

    /// As [`Self::charge`], for further bytes of a body of which `counted` bytes have been counted.
    pub fn charge_more(&self, client: &str, counted: u64, bytes: u64) {
        let limit = self.limits_of(client).bytes;
        if bytes > 0 && limit > 0 {
            let cost = self
                .bytes
                .cost(counted + bytes, limit)
                .saturating_sub(self.bytes.cost(counted, limit));
            Rate::charge(&mut self.bytes.paid_until.lock(), client, cost, Instant::now());
        }
    }

    /// How long the client has to wait until it may append or read again.
    #[must_use]
    pub fn pause(&self, client: &str) -> Duration {
        if self.limits_of(client).bytes == 0 {
            return Duration::ZERO;
        }
        self.bytes.wait(&self.bytes.paid_until.lock(), client, Instant::now())
    }

    /// Counts a live read for as long as the result exists.
    ///
    /// # Errors
    /// When the client has reached its limit of live reads.
    pub fn begin_live_read(self: &Arc<Self>, client: &str) -> Result<LiveRead, LimitReached> {
        let limit = self.limits_of(client).live_reads;
        let mut live_reads = self.live_reads.lock();
        let count = live_reads.entry(client.to_owned()).or_default();
        if limit > 0 && *count >= limit {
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
        let rate = Rate::new(Duration::from_secs(1));
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for _ in 0..10 {
            assert_eq!(rate.spend("a", rate.cost(1, 10), start), Ok(()));
        }
        let refused = |retry_after_seconds| Err(LimitReached { retry_after_seconds });
        assert_eq!(rate.spend("a", rate.cost(1, 10), start), refused(1));
        assert_eq!(rate.spend("b", rate.cost(1, 10), start), Ok(()));
        assert_eq!(rate.spend("a", rate.cost(1, 10), at(100)), Ok(()));
        assert_eq!(rate.spend("a", rate.cost(1, 10), at(100)), refused(1));
        // More than one second's amount: the client waits until the excess is paid off.
        assert_eq!(rate.spend("b", rate.cost(50, 10), at(1000)), Ok(()));
        assert_eq!(rate.spend("b", rate.cost(1, 10), at(1100)), refused(4));
        assert_eq!(rate.spend("b", rate.cost(1, 10), at(5101)), Ok(()));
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
    fn own_limits_replace_those_of_the_node() {
        let limiter = Limiter::for_tokens(Limits {
            requests: 2,
            ..Limits::default()
        });
        let admitted = |client| {
            (0..100)
                .filter(|_number| limiter.spend(client, Use::Request).is_ok())
                .count()
        };
        let own = |text| OwnLimits::of_stored([text]);
        assert!(admitted("token backend") < 10);
        limiter.set_token_limits([("backend", own("max_requests=0")), ("cron", own("max_live_reads=1"))]);
        assert_eq!(admitted("token backend"), 100);
        assert_eq!(admitted("workers of token backend"), 100);
        for client in ["link backend 192.0.2.1", "subject backend", "token cron"] {
            assert!(admitted(client) < 10, "{client}");
        }
        let _first = limiter.begin_live_read("token cron").unwrap();
        assert!(limiter.begin_live_read("token cron").is_err());
    }

    #[test]
    fn changed_own_limit_drops_only_its_own_debt() {
        let limiter = Limiter::for_tokens(Limits::default());
        let own = |text| OwnLimits::of_stored([text]);
        let one_create = own("max_creates=1");
        limiter.set_token_limits([("a", own("max_bytes=1")), ("b", own("max_bytes=1")), ("c", one_create)]);
        let clients = ["token a", "token b", "token c"];
        for client in clients {
            limiter.charge(client, 500);
        }
        let waiting = || clients.map(|client| !limiter.pause(client).is_zero());
        assert_eq!(waiting(), [true, true, false]);
        assert!((0..3).any(|_| limiter.spend("token c", Use::Create).is_err()));
        limiter.set_token_limits([("a", own("max_bytes=2")), ("b", own("max_bytes=1"))]);
        assert_eq!(waiting(), [false, true, false]);
        assert_eq!(limiter.spend("token c", Use::Create), Ok(()));
    }

    #[test]
    fn body_in_chunks_costs_no_more_than_one_use() {
        let limiter = Limiter::for_tokens(Limits {
            bytes: 1,
            ..Limits::default()
        });
        for chunk in 0..100 {
            limiter.charge_more("a", chunk * 100, 100);
        }
        assert!((MAX_COST / 2..MAX_COST).contains(&limiter.pause("a")));
    }

    #[test]
    fn idle_clients_are_evicted() {
        let rate = Rate::new(Duration::from_secs(1));
        let start = Instant::now();
        for number in 0..5000_u32 {
            let now = start + Duration::from_millis(number.into());
            assert_eq!(rate.spend(&number.to_string(), rate.cost(1, 10), now), Ok(()));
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
