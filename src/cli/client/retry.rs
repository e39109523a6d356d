//! Retries with exponential backoff.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder, Retryable as _};
use reqwest::RequestBuilder;

use crate::client::error::ClientError;
use crate::client::http::{Client, FullResponse};
use crate::client::output;

const FIRST_DELAY: Duration = Duration::from_millis(100);
/// Jitter adds up to as much again. People wait for the command, and a server restarts in seconds.
const LONGEST_DELAY: Duration = Duration::from_secs(1);

/// How long reads are retried.
pub(crate) const READ_RETRY_TIME: Duration = Duration::from_secs(30);

fn policy() -> ExponentialBuilder {
    ExponentialBuilder::default()
        .with_min_delay(FIRST_DELAY)
        .with_max_delay(LONGEST_DELAY)
        .with_jitter()
        .without_max_times()
}

/// An endless sequence of delays.
pub(crate) fn delays() -> ExponentialBackoff {
    policy().build()
}

/// Sends a request and retries transient errors for about `patience`. Reports each retry on stderr. Only for idempotent
/// requests.
///
/// # Errors
/// The last error when `patience` runs out, or the first permanent one.
pub(crate) async fn send(
    client: &Client,
    patience: Duration,
    request: impl Fn() -> RequestBuilder,
) -> Result<FullResponse, ClientError> {
    send_while(client, patience, request, ClientError::is_transient).await
}

/// Sends the first request of a read-only command. Retries if the server is temporarily unavailable, as during an
/// election. An unreachable server is reported at once.
pub(crate) async fn begin(client: &Client, request: impl Fn() -> RequestBuilder) -> Result<FullResponse, ClientError> {
    let is_there = |error: &ClientError| error.is_transient() && !matches!(error, ClientError::Unreachable { .. });
    send_while(client, READ_RETRY_TIME, request, is_there).await
}

async fn send_while(
    client: &Client,
    patience: Duration,
    request: impl Fn() -> RequestBuilder,
    is_worth_it: impl FnMut(&ClientError) -> bool,
) -> Result<FullResponse, ClientError> {
    if patience.is_zero() {
        return client.send(request()).await;
    }
    (|| client.send(request()))
        .retry(policy().with_total_delay(Some(patience)))
        .when(is_worth_it)
        .adjust(|error, delay| delay.map(|delay| delay.max(error.retry_after().unwrap_or_default())))
        .notify(|error, delay| output::print_stderr(format!("weir: {error}; retrying in {}", show(delay))))
        .await
}

/// Formats a delay.
pub(crate) fn show(delay: Duration) -> String {
    format!("{:.1} s", delay.as_secs_f64())
}
