//! Refuses appends at once that would only wait until their clients have given up.
//!
//! While appends are slow and many, the node admits as many at a time as it completes within [`SLOW`]. By Little's law, those then
//! take about that long. A single pause, as for an election, refuses nothing.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use weir_budget::{Client, Kind, Pool, Reservation};
use weir_protocol::Fault;

/// An append is slow beyond this. It is also the length of a window.
const SLOW: Duration = Duration::from_secs(1);

/// The node is overloaded if most appends were slow in so many windows in a row.
const SLOW_WINDOWS: u32 = 2;

/// So many appends at a time are always admitted. If they are slow, their number is not the cause.
const MIN_LIMIT: u64 = 128;

/// A limit that has grown back to this is no sign of overload.
const MAX_LIMIT: u64 = 1 << 16;

/// Appends are counted and timed only beside so many other writes in flight. The smallest limit allows that.
pub(super) const WATCHED_FROM: u64 = MIN_LIMIT * 3 / 4;

/// A client with up to so many may use the margin.
const LIGHT: u64 = 32;

/// After a window without overload, the limit grows by one part in so many.
const GROWTH_PARTS: u64 = 4;

/// An overload is forgotten when no append was timed for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(5);

pub(crate) struct Overload {
    appends: Arc<Pool>,
    meter: Arc<Mutex<Meter>>,
}

/// An admitted append.
pub(crate) struct Admitted<'a> {
    meter: &'a Mutex<Meter>,
    began: Instant,
    _place: Reservation,
}

impl Overload {
    pub(super) fn new() -> Self {
        let meter = Arc::new(Mutex::new(Meter::new(Instant::now())));
        let shared = Arc::clone(&meter);
        let may_grow = move |appends| appends <= MIN_LIMIT || appends <= shared.lock().limit(Instant::now());
        Self {
            appends: Pool::elastic(Kind::Appends, LIGHT, may_grow),
            meter,
        }
    }

    /// Admits an append whose body has arrived. Under overload, one whose client `has_left` is refused: it has waited in the kernel
    /// for too long, and serving it would make the next ones wait as long.
    pub(super) fn admit(&self, client: &Client, has_left: impl FnOnce() -> bool) -> Result<Admitted<'_>, Fault> {
        let place = self.appends.try_reserve(client, 1).map_err(|_| Fault::Overloaded)?;
        let began = Instant::now();
        let is_limited = self.meter.lock().limit(began) < MAX_LIMIT;
        if is_limited && has_left() {
            return Err(Fault::Overloaded);
        }
        Ok(Admitted {
            meter: &self.meter,
            began,
            _place: place,
        })
    }
}

impl Admitted<'_> {
    /// Records that the append is committed. A failure says nothing about the load: its group may lack a leader.
    pub(crate) fn succeed(self) {
        self.meter.lock().record(self.began, Instant::now());
    }
}

/// Derives the limit from the appends that succeed.
struct Meter {
    window_start: Instant,
    last_success: Instant,
    completed: u64,
    slow: u64,
    slow_windows: u32,
    limit: u64,
}

impl Meter {
    fn new(now: Instant) -> Self {
        Self {
            window_start: now,
            last_success: now,
            completed: 0,
            slow: 0,
            slow_windows: 0,
            limit: u64::MAX,
        }
    }

    fn is_outdated(&self, now: Instant) -> bool {
        now - self.last_success >= FORGOTTEN_AFTER
    }

    fn limit(&self, now: Instant) -> u64 {
        if self.is_outdated(now) { u64::MAX } else { self.limit }
    }

    fn record(&mut self, began: Instant, now: Instant) {
        // Under overload, the next append has been waiting all along.
        let has_drained = began > self.last_success && now - self.last_success > SLOW;
        if has_drained || self.is_outdated(now) {
            *self = Self::new(now);
        } else if now - self.window_start >= SLOW {
            self.end_window(now);
        }
        self.last_success = now;
        self.completed += 1;
        self.slow += u64::from(now - began > SLOW);
    }

    fn end_window(&mut self, now: Instant) {
        if self.slow * 2 > self.completed {
            self.slow_windows = self.slow_windows.saturating_add(1);
        } else {
            self.slow_windows = 0;
            self.limit = self.limit.saturating_add(self.limit / GROWTH_PARTS);
        }
        if self.slow_windows >= SLOW_WINDOWS {
            let sustainable = self.completed as f64 * SLOW.div_duration_f64(now - self.window_start);
            self.limit = self.limit.min(sustainable as u64).max(MIN_LIMIT);
        }
        self.window_start = now;
        self.completed = 0;
        self.slow = 0;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[test]
    fn limit_follows_the_rate_only_while_appends_stay_slow() {
        // For each second: how many appends succeed, and how many seconds they have taken.
        for (case, seconds, limit) in [
            ("fast", &[(9000, 0), (9000, 0)][..], u64::MAX),
            (
                "an election",
                &[(500, 0), (0, 0), (0, 0), (1500, 3), (500, 0)],
                u64::MAX,
            ),
            ("two pauses", &[(500, 2), (0, 0), (0, 0), (500, 2)], u64::MAX),
            ("overload", &[(400, 2), (400, 3)], 400),
            ("a very slow disk", &[(5, 2), (5, 2)], MIN_LIMIT),
            ("relief", &[(400, 2), (400, 3), (400, 0), (400, 0)], 625),
        ] {
            let mut now = Instant::now() + SLOW * 9;
            let mut meter = Meter::new(now);
            for (count, took) in seconds {
                (0..*count).for_each(|_| meter.record(now - SLOW * *took, now));
                now += SLOW;
            }
            meter.record(now, now);
            assert_eq!(meter.limit(now), limit, "{case}");
            assert_eq!(meter.limit(now + FORGOTTEN_AFTER), u64::MAX, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn overload_refuses_the_heavy_client_and_serves_a_light_one() {
        let overload = Overload::new();
        let mut waiting = Vec::from_iter((0..4000).map(|_| overload.admit(Client::node(), || true).unwrap()));
        for _ in 0..4 {
            advance(SLOW).await;
            waiting.drain(..300).for_each(Admitted::succeed);
        }
        assert!(overload.admit(Client::node(), || false).is_err());
        assert!(overload.admit(&Client::named("quiet"), || false).is_ok());
        waiting.truncate(299);
        assert!(overload.admit(Client::node(), || true).is_err());
        waiting.push(overload.admit(Client::node(), || false).unwrap());
        assert!(overload.admit(Client::node(), || false).is_err());
    }
}
