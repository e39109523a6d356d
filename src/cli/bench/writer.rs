//! A client that appends messages with timestamps on a schedule.

use std::borrow::Cow;
use std::io;
use std::time::{Duration, Instant};

use super::client::{BenchClient, Failed, connect, unreachable_at};
use super::connection::Connection;
use super::error::BenchError;
use super::message::{Format, Message};
use super::pace::Arrivals;
use super::target;
use super::threads::Start;

const BUFFER_BYTES: usize = 16 * 1024;

/// Timeout of the last append to a stream, and how often it is tried.
const LAST_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_ATTEMPTS: u32 = 3;

/// Makes a writer's schedule, given the time at which the clients began.
type MakePace = fn(&BenchClient, Instant) -> io::Result<Arrivals>;

/// Appends to its streams in turn. One append is in flight at a time, which keeps the messages in order.
pub(super) struct Writer {
    client: BenchClient,
    /// The node's address and the path, for each stream.
    streams: Vec<(String, String)>,
    format: Format,
    size: usize,
}

impl Writer {
    /// Starts the writer as one of the run's clients.
    pub(super) fn start(streams: Vec<(String, String)>, format: Format, size: usize, make_pace: MakePace) -> Start {
        Box::new(move |client| {
            let writer = Self {
                client,
                streams,
                format,
                size,
            };
            Box::pin(writer.run(make_pace))
        })
    }

    /// Appends until the measurement ends, then sends each stream's last message.
    ///
    /// # Errors
    /// When the first connection fails. Later failures are counted instead.
    async fn run(self, make_pace: MakePace) -> Result<(), BenchError> {
        let mut links: Vec<Option<Connection>> = self.streams.iter().map(|_| None).collect();
        let mut numbers = vec![0; links.len()];
        let mut body = Vec::new();
        let (address, _) = &self.streams[0];
        let first = connect(address, BUFFER_BYTES).await;
        links[0] = Some(first.map_err(|failed| unreachable_at(address, &failed))?);
        let window = self.client.gate.ready().await;
        let mut pace = make_pace(&self.client, window.opened).map_err(BenchError::Thread)?;
        for stream in (0..links.len()).cycle() {
            let start = pace.tick().await.map_err(BenchError::Thread)?;
            if window.has_ended(start) {
                break;
            }
            // The readers have given up by now, so the rest of the backlog would only prolong the run.
            if window.until.is_some_and(|until| until.elapsed() > self.client.timeout) {
                let late = pace.left(start, &window);
                self.client.tally.lock().failed(Cow::Borrowed("not sent in time"), late);
                return Ok(());
            }
            let message = Message {
                sent_nanos: nanos(start.saturating_duration_since(window.opened)),
                number: numbers[stream],
                is_last: false,
            };
            numbers[stream] += 1;
            message.write(self.format, self.size, &mut body);
            let written = self
                .append(stream, &mut links[stream], &body, self.client.timeout)
                .await;
            let mut tally = self.client.tally.lock();
            match written {
                Ok(()) if window.measures(start) => tally.count("written", 1),
                Ok(()) => {}
                Err(failed) => tally.failed(format!("append: {}", failed.name()).into(), 1),
            }
        }
        for (stream, link) in links.iter_mut().enumerate() {
            let message = Message {
                sent_nanos: 0,
                number: numbers[stream],
                is_last: true,
            };
            message.write(self.format, self.size, &mut body);
            self.send_last(stream, link, &body).await;
        }
        Ok(())
    }

    /// Sends a stream's last message. If this fails, readers time out, and count that as an error.
    async fn send_last(&self, stream: usize, link: &mut Option<Connection>, message: &[u8]) {
        for _ in 0..LAST_ATTEMPTS {
            if self.append(stream, link, message, LAST_TIMEOUT).await.is_ok() {
                return;
            }
        }
    }

    async fn append(
        &self,
        stream: usize,
        link: &mut Option<Connection>,
        message: &[u8],
        timeout: Duration,
    ) -> Result<(), Failed> {
        let (address, path) = &self.streams[stream];
        let request = target::request_with_body("POST", address, path, self.format.content_type(), message);
        let append = async {
            let connection = match link {
                Some(connection) => connection,
                None => link.insert(connect(address, BUFFER_BYTES).await?),
            };
            let head = connection.exchange(&request, |_, _| {}, |_| {}).await?;
            head.expect(&[200, 204], 0)
        };
        let outcome = tokio::time::timeout(timeout, append)
            .await
            .unwrap_or(Err(Failed::Timeout));
        match outcome {
            Ok(done) if !done.closes => Ok(()),
            Err(failed) if !failed.closes() => Err(failed),
            other => {
                *link = None;
                other.map(|_| ())
            }
        }
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
