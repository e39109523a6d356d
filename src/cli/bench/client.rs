//! One client, which performs one operation after the other on its connection.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::connection::{Broken, Connection, Head};
use super::error::BenchError;
use super::gate::{Gate, Window};
use super::pace::Arrivals;
use super::tally::SharedTally;

/// Pause after a failed attempt to connect.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);

/// The operation that a client repeats.
pub(super) trait Operation: Send + 'static {
    /// How much of a response is read at once.
    const BUFFER_BYTES: usize;

    /// Host and port of the server.
    fn address(&self) -> &str;

    /// Performs the operation once.
    fn perform(&mut self, connection: &mut Connection) -> impl Future<Output = Result<Done, Failed>> + Send;
}

/// A successful operation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Done {
    /// Size of the messages it moved, in bytes.
    pub(super) bytes: u64,
    /// How many requests it took.
    pub(super) requests: u64,
    /// Whether the connection cannot be reused.
    pub(super) closes: bool,
}

/// A failed operation.
#[derive(Debug)]
pub(super) enum Failed {
    /// The server responded with an error. The connection can be reused unless `closes`.
    Status {
        /// The response's status.
        status: u16,
        /// Whether the server closes the connection.
        closes: bool,
    },
    /// The response does not match the request.
    Wrong(&'static str),
    /// The response was incomplete or invalid.
    Broken(Broken),
    /// There is no connection.
    Connect(String),
    /// The operation took too long.
    Timeout,
}

impl From<Broken> for Failed {
    fn from(broken: Broken) -> Self {
        Self::Broken(broken)
    }
}

impl Failed {
    /// The failure's name in the report.
    pub(super) fn name(&self) -> Cow<'static, str> {
        match self {
            Self::Status { status, .. } => Cow::Owned(status.to_string()),
            Self::Wrong(what) => Cow::Borrowed(what),
            Self::Broken(Broken::Closed) => Cow::Borrowed("connection closed"),
            Self::Broken(Broken::Malformed) => Cow::Borrowed("malformed answer"),
            Self::Broken(Broken::Io(kind)) => Cow::Owned(kind.to_string()),
            Self::Connect(_) => Cow::Borrowed("no connection"),
            Self::Timeout => Cow::Borrowed("timeout"),
        }
    }

    /// Whether the connection cannot be reused.
    pub(super) fn closes(&self) -> bool {
        !matches!(self, Self::Status { closes: false, .. })
    }
}

/// The client's share of the run's state.
#[derive(Debug, Clone)]
pub(super) struct BenchClient {
    pub(super) index: usize,
    pub(super) clients: usize,
    pub(super) gate: Arc<Gate>,
    pub(super) tally: Arc<SharedTally>,
    pub(super) timeout: Duration,
    pub(super) rate: Option<f64>,
}

impl BenchClient {
    /// Repeats the operation until the run ends.
    ///
    /// # Errors
    /// When the first connection fails. Later failures are counted instead.
    pub(super) async fn run<O: Operation>(self, mut operation: O) -> Result<(), BenchError> {
        let first = connect(operation.address(), O::BUFFER_BYTES).await;
        let first = first.map_err(|failed| unreachable_at(operation.address(), &failed))?;
        let mut link = Some(first);
        let window = self.gate.ready().await;
        let mut pace = Arrivals::new(self.rate, self.index, self.clients, window.opened).map_err(BenchError::Thread)?;
        loop {
            let start = pace.tick().await.map_err(BenchError::Thread)?;
            if window.has_ended(Instant::now()) {
                let late = pace.left(start, &window);
                self.tally.lock().failed(Cow::Borrowed("not sent in time"), late);
                return Ok(());
            }
            if !self.gate.may_begin() {
                return Ok(());
            }
            let outcome = tokio::time::timeout(self.timeout, perform_once(&mut operation, &mut link)).await;
            let outcome = outcome.unwrap_or(Err(Failed::Timeout));
            self.record(&window, start, &outcome);
            match outcome {
                Ok(done) if !done.closes => {}
                Err(failed) if !failed.closes() => {}
                Ok(_) => link = None,
                Err(failed) => {
                    link = None;
                    if matches!(failed, Failed::Connect(_)) {
                        tokio::time::sleep(RECONNECT_DELAY).await;
                    }
                }
            }
        }
    }

    fn record(&self, window: &Window, start: Instant, outcome: &Result<Done, Failed>) {
        let end = Instant::now();
        let mut tally = self.tally.lock();
        tally.seen += 1;
        let counted_at = if self.rate.is_some() { end } else { start };
        if let Ok(done) = outcome
            && window.measures(counted_at)
        {
            tally.complete(done.bytes);
        }
        match (outcome, window.measures(start)) {
            (Ok(done), true) => {
                tally.done(end - start);
                if done.requests != 1 {
                    tally.count("requests", done.requests);
                }
                tally.last_end = Some(end);
            }
            (Err(failed), true) => tally.failed(failed.name(), 1),
            (Err(_), false) => tally.warm_up_errors += 1,
            (Ok(_), false) => {}
        }
    }
}

async fn perform_once<O: Operation>(operation: &mut O, link: &mut Option<Connection>) -> Result<Done, Failed> {
    let connection = match link {
        Some(connection) => connection,
        None => link.insert(connect(operation.address(), O::BUFFER_BYTES).await?),
    };
    operation.perform(connection).await
}

impl Head {
    /// Checks the status. The operation moved `bytes`, and succeeded if the response has one of the `wanted` statuses.
    pub(super) fn expect(&self, wanted: &[u16], bytes: u64) -> Result<Done, Failed> {
        let status = self.status;
        let closes = self.closes;
        if !wanted.contains(&status) {
            return Err(Failed::Status { status, closes });
        }
        Ok(Done {
            bytes,
            requests: 1,
            closes,
        })
    }
}

/// Connects to a host and port.
pub(super) async fn connect(address: &str, buffer_bytes: usize) -> Result<Connection, Failed> {
    let connection = Connection::open(address, buffer_bytes).await;
    connection.map_err(|cause: io::Error| Failed::Connect(cause.to_string()))
}

/// The error for a server that cannot be reached at the start.
pub(super) fn unreachable_at(address: &str, failed: &Failed) -> BenchError {
    let cause = match failed {
        Failed::Connect(cause) => cause.clone(),
        failed => failed.name().into_owned(),
    };
    BenchError::Unreachable {
        address: address.to_owned(),
        cause,
    }
}
