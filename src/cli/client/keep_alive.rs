//! Keeps a stream from being abandoned or expiring while its writer has nothing to append.

use std::cell::Cell;
use std::convert::Infallible;
use std::future;
use std::time::Duration;

use reqwest::{Method, StatusCode};
use tokio::time::{Instant, sleep, sleep_until};
use weir_protocol::{StreamName, headers};

use crate::client::http::{ApiClient, FullResponse, in_incarnation};
use crate::client::output;

/// How often a keep-alive is sent within the stream's writer timeout or TTL.
const KEEP_ALIVES_PER_LIMIT: u32 = 4;

/// The longest pause between keep-alives. It keeps the arithmetic from overflowing for a TTL of centuries.
const LONGEST_INTERVAL: Duration = Duration::from_secs(3600);

/// The pause after a failed keep-alive, and before the first. At the start, the stream's time may almost have run out.
const SHORT_PAUSE: Duration = Duration::from_millis(200);

/// Sends keep-alives between the appends of a writer.
pub(super) struct KeepAlive<'a> {
    client: &'a ApiClient,
    name: &'a StreamName,
    incarnation: Option<&'a str>,
    /// `None` if the stream needs none.
    interval: Option<Duration>,
    due: Cell<Instant>,
}

impl<'a> KeepAlive<'a> {
    /// `head` is the response to the stream's HEAD request.
    pub(super) fn new(client: &'a ApiClient, name: &'a StreamName, head: &'a FullResponse) -> Self {
        Self {
            client,
            name,
            incarnation: head.incarnation(),
            interval: interval(head),
            due: Cell::new(Instant::now() + SHORT_PAUSE),
        }
    }

    /// Postpones the next keep-alive, as a write has succeeded that was sent at this time.
    pub(super) fn record_write(&self, sent_at: Instant) {
        self.due
            .update(|due| due.max(sent_at + self.interval.unwrap_or_default()));
    }

    /// Runs until it is dropped. A failure never ends the writer: its next append shows whether the stream is lost.
    pub(super) async fn run(&self) -> Infallible {
        while self.interval.is_some() {
            sleep_until(self.due.get()).await;
            let sent_at = Instant::now();
            if sent_at < self.due.get() {
                continue;
            }
            let request = in_incarnation(self.client.stream(Method::POST, self.name), self.incarnation);
            match self.client.send(request.header(headers::WEIR_KEEP_ALIVE, "true")).await {
                Ok(_) => self.record_write(sent_at),
                Err(error) if error.is_transient() => sleep(error.retry_after().unwrap_or(SHORT_PAUSE)).await,
                // The stream is closed, perhaps by this writer's last append.
                Err(error) if error.status() == Some(StatusCode::CONFLICT) => break,
                Err(error) => {
                    output::print_stderr(format!("weir: the stream cannot be kept alive: {error}"));
                    break;
                }
            }
        }
        future::pending().await
    }
}

fn interval(head: &FullResponse) -> Option<Duration> {
    let limits = [headers::WEIR_WRITER_TIMEOUT, headers::STREAM_TTL];
    let seconds = limits.into_iter().filter_map(|name| head.header(name)?.parse().ok());
    let interval = Duration::from_secs(seconds.min()?) / KEEP_ALIVES_PER_LIMIT;
    Some(interval.clamp(SHORT_PAUSE, LONGEST_INTERVAL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_follows_the_shorter_limit() {
        let (timeout, ttl) = (headers::WEIR_WRITER_TIMEOUT, headers::STREAM_TTL);
        for (limits, seconds) in [
            (&[][..], None),
            (&[(timeout, "40")], Some(10)),
            (&[(timeout, "40"), (ttl, "8")], Some(2)),
            (&[(timeout, "4"), (ttl, "80")], Some(1)),
            (&[(ttl, "18446744073709551615")], Some(3600)),
        ] {
            let head = FullResponse::with_headers(limits.iter().copied());
            assert_eq!(interval(&head), seconds.map(Duration::from_secs), "{limits:?}");
        }
    }
}
