//! The bandwidth of a disk or a link. Those who use it take turns, so a small transfer does not wait for the whole of a large one.

use std::time::Duration;

use parking_lot::Mutex;

use crate::rng::Rng;
use crate::trace;

/// A turn transfers this part of what a second does.
const TURNS_PER_S: u64 = 64;

/// The bandwidths of a cluster, in bytes per second. `None` is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rates {
    /// Of each disk, for reads and writes together.
    pub disk: Option<u64>,
    /// Of each link between two nodes, in each direction.
    pub link: Option<u64>,
}

impl Rates {
    /// Draws rates that the usual workloads come nowhere near on average, but that delay a checkpoint or a copy.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        Self {
            disk: Some(*rng.pick(&[4_000_000, 16_000_000])),
            link: Some(*rng.pick(&[500_000, 4_000_000])),
        }
    }
}

/// The bandwidth of one disk or link. It is unlimited at first.
#[derive(Default)]
pub(crate) struct Bandwidth(Mutex<State>);

#[derive(Default)]
struct State {
    bytes_per_s: Option<u64>,
    /// The simulated time at which the turns that were taken so far end.
    busy_until: Duration,
}

/// One turn of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Turn {
    /// How much it transfers.
    pub(crate) bytes: u64,
    /// The time until it ends. Timers know only whole milliseconds, so the rest delays the next turn.
    pub(crate) wait: Duration,
}

impl Bandwidth {
    /// Sets the limit. It also applies to the rest of the transfers in progress.
    pub(crate) fn set(&self, bytes_per_s: Option<u64>) {
        self.0.lock().bytes_per_s = bytes_per_s;
    }

    /// Queues the next turn of a transfer that has `bytes` left.
    pub(crate) fn take_turn(&self, bytes: u64) -> Turn {
        let mut state = self.0.lock();
        let Some(bytes_per_s) = state.bytes_per_s else {
            let wait = Duration::ZERO;
            return Turn { bytes, wait };
        };
        let bytes = bytes.min(bytes_per_s.div_ceil(TURNS_PER_S));
        let now = Duration::from_millis(trace::now_ms());
        state.busy_until = now.max(state.busy_until) + Duration::from_nanos(bytes * 1_000_000_000 / bytes_per_s);
        let wait = Duration::from_millis((state.busy_until - now).as_millis() as u64);
        Turn { bytes, wait }
    }

    /// Waits until `bytes` are transferred.
    pub(crate) async fn transfer(&self, mut bytes: u64) {
        while bytes > 0 {
            let turn = self.take_turn(bytes);
            bytes -= turn.bytes;
            if !turn.wait.is_zero() {
                tokio::time::sleep(turn.wait).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_take_turns_and_short_ones_add_up() {
        let bandwidth = Bandwidth::default();
        let take = |bytes| {
            let turn = bandwidth.take_turn(bytes);
            (turn.bytes, turn.wait.as_millis())
        };
        assert_eq!(take(1 << 30), (1 << 30, 0));
        bandwidth.set(Some(64_000));
        assert_eq!(take(1 << 30), (1000, 15));
        assert_eq!(take(24), (24, 16));
        trace::at(1000);
        assert_eq!([take(32), take(32)], [(32, 0), (32, 1)]);
    }
}
