//! Paces the reads of an HTTP/2 connection while memory is short.
//!
//! Its task reads all that the windows allow, before the tasks of its requests can reserve or refuse their bodies. A hundred
//! connections at once would so fill a small node. No pool can prevent that, as the bytes have no request yet.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};
use weir_budget::{Governor, Memory};

/// While memory is short, an HTTP/2 connection pauses after it has read so many bytes at once.
const BURST_BYTES: u64 = 16 * 1024;
const BURST_PAUSE: Duration = Duration::from_millis(1);
const CRITICAL_BURST_PAUSE: Duration = Duration::from_millis(100);

/// What a connection has read without having to wait.
#[derive(Debug, Default)]
pub(super) struct Burst {
    bytes: u64,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Burst {
    /// Ready when the connection may read.
    pub(super) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }

    /// Records a read. One without bytes ends the burst.
    pub(super) fn record(&mut self, bytes: u64, governor: &Governor) {
        self.bytes = if bytes == 0 { 0 } else { self.bytes + bytes };
        if self.bytes >= BURST_BYTES {
            self.bytes = 0;
            self.pause = pause_for(governor.memory()).map(|pause| Box::pin(sleep(pause)));
        }
    }
}

fn pause_for(memory: Memory) -> Option<Duration> {
    match memory {
        Memory::Ample => None,
        Memory::Short => Some(BURST_PAUSE),
        Memory::Critical => Some(CRITICAL_BURST_PAUSE),
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::Instant;

    use super::*;

    async fn pause_after(reads: &[u64], threshold_bytes: u64) -> Duration {
        let governor = Governor::new(threshold_bytes, || Some(1));
        let mut burst = Burst::default();
        let began = Instant::now();
        for bytes in reads {
            burst.record(*bytes, &governor);
            poll_fn(|cx| burst.poll_ready(cx)).await;
        }
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_long_bursts_under_pressure_pause() {
        assert!(pause_after(&[BURST_BYTES - 1, 1], 0).await >= BURST_PAUSE);
        assert_eq!(pause_after(&[BURST_BYTES - 1, 0, 1], 0).await, Duration::ZERO);
        assert_eq!(pause_after(&[BURST_BYTES], u64::MAX).await, Duration::ZERO);
    }
}
