//! Retries with exponential backoff.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use reqwest::RequestBuilder;
use tokio::time::{Instant, sleep, timeout};

use crate::client::error::ClientError;
use crate::client::http::{ApiClient, FullResponse};
use crate::client::output;
use crate::format::duration;

const FIRST_DELAY: Duration = Duration::from_millis(100);
/// Jitter can double this. It is short because a user is waiting, and a server restarts in seconds.
const LONGEST_DELAY: Duration = Duration::from_secs(1);

/// How long reads are retried.
pub(crate) const READ_RETRY_TIME: Duration = Duration::from_secs(30);

/// How long the last retry may take beyond the limit.
const LAST_RETRY_GRACE: Duration = Duration::from_secs(1);

/// An endless sequence of delays.
pub(crate) fn delays() -> ExponentialBackoff {
    ExponentialBuilder::default()
        .with_min_delay(FIRST_DELAY)
        .with_max_delay(LONGEST_DELAY)
        .with_jitter()
        .without_max_times()
        .build()
}

/// The retries within a time limit, which counts from the first failure. Both requests and pauses count towards it.
pub(crate) struct Retries {
    limit: Duration,
    failing_since: Option<Instant>,
    delays: ExponentialBackoff,
}

impl Retries {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            failing_since: None,
            delays: delays(),
        }
    }

    fn time_left(&self) -> Duration {
        let used = self.failing_since.map(|since| since.elapsed());
        self.limit.saturating_sub(used.unwrap_or_default())
    }

    /// The delay after a failure. `None` if the time limit has passed, or passes before the server's `Retry-After`.
    pub(crate) fn next_delay(&mut self, retry_after: Duration) -> Option<Duration> {
        let left = self.time_left();
        self.failing_since.get_or_insert_with(Instant::now);
        if left.is_zero() || retry_after > left {
            return None;
        }
        Some(self.delays.next()?.clamp(retry_after, left))
    }
}

/// Sends a request and retries transient errors for `retry_for`. Reports each retry on stderr. Only for idempotent requests.
///
/// # Errors
/// The last error when `retry_for` runs out, or the first permanent one.
pub(crate) async fn send(
    client: &ApiClient,
    retry_for: Duration,
    request: impl Fn() -> RequestBuilder,
) -> Result<FullResponse, ClientError> {
    retry(retry_for, || client.send(request()), ClientError::is_transient).await
}

/// Sends the first request of a read-only command. Retries if the server is temporarily unavailable, as during an
/// election. An unreachable server is reported at once.
pub(crate) async fn begin(
    client: &ApiClient,
    request: impl Fn() -> RequestBuilder,
) -> Result<FullResponse, ClientError> {
    begin_within(client, READ_RETRY_TIME, request).await
}

/// Like [`begin`], but retries for `retry_for`.
pub(crate) async fn begin_within(
    client: &ApiClient,
    retry_for: Duration,
    request: impl Fn() -> RequestBuilder,
) -> Result<FullResponse, ClientError> {
    let is_unavailable =
        |error: &ClientError| error.is_transient() && !matches!(error, ClientError::Unreachable { .. });
    retry(retry_for, || client.send(request()), is_unavailable).await
}

/// Repeats `attempt` for `retry_for`, as long as its error is retryable.
pub(crate) async fn retry<T, F: Future<Output = Result<T, ClientError>>>(
    retry_for: Duration,
    attempt: impl Fn() -> F,
    is_retryable: impl Fn(&ClientError) -> bool,
) -> Result<T, ClientError> {
    let mut retries = Retries::new(retry_for);
    let mut result = attempt().await;
    while let Err(error) = &result
        && is_retryable(error)
        && let Some(delay) = retries.next_delay(error.retry_after().unwrap_or_default())
    {
        output::print_stderr(format!("weir: {error}; retrying in {}", duration(delay)));
        sleep(delay).await;
        match timeout(retries.time_left().saturating_add(LAST_RETRY_GRACE), attempt()).await {
            Ok(next) => result = next,
            Err(_) => break,
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use reqwest::StatusCode;

    use super::*;

    /// Retries a server that refuses every request after `latency`. Returns the seconds after the first failure, and the
    /// number of requests.
    async fn give_up(limit: u64, latency: u64, retry_after: u64) -> (u64, u32) {
        let began = Instant::now();
        let requests = Cell::new(0);
        let attempt = || async {
            requests.update(|count| count + 1);
            sleep(Duration::from_secs(latency)).await;
            Err::<(), _>(ClientError::ErrorResponse {
                status: StatusCode::SERVICE_UNAVAILABLE,
                code: None,
                title: "busy".to_owned(),
                detail: String::new(),
                retry_after: Some(Duration::from_secs(retry_after)),
            })
        };
        let result = retry(Duration::from_secs(limit), attempt, ClientError::is_transient).await;
        assert_eq!(result.unwrap_err().to_string(), "busy");
        (began.elapsed().as_secs() - latency, requests.get())
    }

    #[tokio::test(start_paused = true)]
    async fn retry_stops_at_time_limit() {
        assert_eq!(give_up(0, 5, 0).await, (0, 1));
        assert!(matches!(give_up(10, 0, 0).await, (10, 8..)));
        assert_eq!(give_up(10, 5, 1).await, (11, 3));
        assert_eq!(give_up(10, 60, 0).await, (11, 2));
        assert_eq!(give_up(10, 0, 4).await, (8, 3));
        assert_eq!(give_up(10, 0, 3600).await, (0, 1));
    }
}
