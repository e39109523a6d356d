//! Sends the requests of a long transfer: repeats those that stall, and retries those that fail with a transient error.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use tokio::time::Instant;

use crate::client::TIMEOUT;
use crate::error::{Failure, Kind};
use crate::hedge::{STALL_TIMEOUT, Stalled, hedged};
use crate::progress::{RequestProgress, idle_timeout};

/// How long a request is retried once the bucket has responded.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a request is retried before the bucket's first response, when the endpoint may be wrong, and after the retries
/// of another request have timed out.
const SHORT_RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// With its jitter, a pause is shorter than [`STALL_TIMEOUT`].
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(50))
    .with_max_delay(Duration::from_millis(900))
    .with_jitter()
    .without_max_times();

/// The retry policy of one bucket.
#[derive(Debug, Default)]
pub(crate) struct Retry {
    is_reachable: AtomicBool,
}

impl Retry {
    /// Sends a request that is safe to repeat. The server may need `expected` for it.
    pub(crate) async fn send<T, E: Into<Failure>, F: Future<Output = Result<T, E>>>(
        &self,
        expected: Duration,
        request: impl Fn() -> F,
    ) -> Result<T, Failure> {
        self.send_with(Stalled::Continues, expected, request).await
    }

    /// As [`Retry::send`], with a choice of what happens to an attempt that has stalled.
    pub(crate) async fn send_with<T, E: Into<Failure>, F: Future<Output = Result<T, E>>>(
        &self,
        stalled: Stalled,
        expected: Duration,
        request: impl Fn() -> F,
    ) -> Result<T, Failure> {
        // Each of the parallel attempts retries by itself, so that none waits for one that has stalled.
        let retried = |_| async { Ok(self.retry(&request).await) };
        hedged(STALL_TIMEOUT + expected, stalled, retried).await?
    }

    async fn retry<T, E: Into<Failure>, F: Future<Output = Result<T, E>>>(
        &self,
        request: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let mut first_failure = None;
        let mut failing_for = || first_failure.get_or_insert_with(Instant::now).elapsed();
        let retried = (|| attempt(request()))
            .retry(BACKOFF)
            .when(|failure| failure.kind.is_retryable() && failing_for() < self.timeout())
            .notify(|_, _| RequestProgress::current().report());
        match retried.await {
            Err(failure) if failure.kind.is_retryable() => {
                self.is_reachable.store(false, Ordering::Relaxed);
                let text = format!("{} (retried for {} s)", failure.error, failing_for().as_secs());
                Err(Failure::new(Kind::Other, text))
            }
            result => {
                self.is_reachable.store(true, Ordering::Relaxed);
                result
            }
        }
    }

    fn timeout(&self) -> Duration {
        if self.is_reachable.load(Ordering::Relaxed) {
            RETRY_TIMEOUT
        } else {
            SHORT_RETRY_TIMEOUT
        }
    }
}

/// Runs one attempt, until it has made no progress for [`TIMEOUT`].
pub(crate) async fn attempt<T, E: Into<Failure>>(request: impl Future<Output = Result<T, E>>) -> Result<T, Failure> {
    match idle_timeout(TIMEOUT, request).await {
        Ok(result) => result.map_err(Into::into),
        Err(error) => Err(Failure {
            error,
            kind: Kind::Transient,
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::sleep;

    use super::*;

    /// Sends a request that fails for `outage` seconds. Returns the error, and the seconds that it took.
    async fn send(retry: &Retry, kind: Kind, outage: u64) -> (Option<String>, u64) {
        let start = Instant::now();
        let result = retry.send(Duration::ZERO, || async {
            (start.elapsed().as_secs() >= outage)
                .then_some(())
                .ok_or(Failure::new(kind, "cause"))
        });
        let error = result.await.err().map(|failure| failure.error.to_string());
        (error, start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn send_retries_through_outage_after_first_response() {
        let retry = Retry::default();
        assert!(matches!(send(&retry, Kind::Transient, 999).await, (Some(_), 10..=16)));
        assert_eq!(send(&retry, Kind::Denied, 999).await, (Some("cause".to_owned()), 0));
        for _ in 0..3 {
            assert!(matches!(send(&retry, Kind::Transient, 290).await, (None, 290..=296)));
        }
        let (error, seconds) = send(&retry, Kind::Transient, 999).await;
        assert_eq!(error.unwrap(), format!("cause (retried for {seconds} s)"));
        assert!((300..=306).contains(&seconds));
        // Cleaning up does not wait as long again.
        assert!(matches!(send(&retry, Kind::Transient, 999).await, (Some(_), 10..=16)));
    }

    #[tokio::test(start_paused = true)]
    async fn retries_do_not_wait_for_stalled_attempt() {
        let retry = Retry::default();
        let attempts = Cell::new(0);
        let start = Instant::now();
        let sent = retry.send(Duration::ZERO, || async {
            match attempts.replace(attempts.get() + 1) {
                0 => std::future::pending().await,
                1..=4 => Err(Failure::new(Kind::Transient, "cause")),
                _ => Ok(()),
            }
        });
        assert!(sent.await.is_ok() && start.elapsed() < 2 * STALL_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_upload_is_sent_once_and_stalled_one_times_out() {
        let retry = Retry::default();
        let attempts = Cell::new(0);
        let slow = retry.send(Duration::ZERO, || async {
            attempts.set(attempts.get() + 1);
            for _ in 0..3600 {
                sleep(Duration::from_secs(1)).await;
                RequestProgress::current().report();
            }
            Ok::<_, Failure>(())
        });
        assert_eq!((slow.await.is_ok(), attempts.get()), (true, 1));
        let silent = retry.send(Duration::ZERO, std::future::pending::<Result<(), Failure>>);
        assert!(silent.await.unwrap_err().error.to_string().contains("did not respond"));
    }
}
