//! Receives a request's body completely, with a size limit, a minimum rate and a memory budget shared by all requests.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::future::poll_immediate;
use http::Version;
use http::header::{CONTENT_LENGTH, EXPECT};
use http::request::Parts;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout_at};
use weir_budget::{Client, Pool, Reservation};

use crate::authentication::session::Session;
use crate::connection::shutdown::ShutdownSignal;
use crate::response::body_error::BodyError;

/// How long a request's body may take in total, however steadily it arrives.
const BODY_TIMEOUT: Duration = Duration::from_secs(3600);

/// A body's minimum rate. Within each `request_timeout`, a body beyond `SLOW_BODY_BYTES` must grow by one part in
/// `SLOW_BODY_SHARE` of the excess: 8 MiB by 128 KiB, which a bad phone connection achieves.
const SLOW_BODY_BYTES: u64 = 64 * 1024;
const SLOW_BODY_SHARE: u64 = 64;

/// How long an HTTP/2 client may wait for `100 Continue`. Most clients give up after 1 s and send the body.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(2);

/// How much of a refused body is still read, so that the client can receive the response, in bytes.
const LINGER_BYTES: u64 = 64 * 1024 * 1024;

/// Timeout for reading the rest of a refused body.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits for one body.
#[derive(Clone, Copy)]
pub(crate) struct BodyLimits<'a> {
    pub(crate) max_bytes: u64,
    /// How long the body may pause.
    pub(crate) idle_timeout: Duration,
    pub(crate) client: &'a Client,
    pub(crate) pool: &'a Arc<Pool>,
    /// Counts the bytes against the client's limit as they arrive.
    pub(crate) session: Option<&'a Session>,
    pub(crate) shutdown: &'a ShutdownSignal,
}

/// A body that has not been received yet.
pub(crate) struct Incoming {
    body: Body,
    announced: Option<u64>,
    received_bytes: u64,
    /// The client waits for `100 Continue`. On HTTP/1.1 the first poll sends it.
    expects_continue: bool,
    /// `100 Continue` cannot be sent over HTTP/2.
    is_h2: bool,
}

/// Enforces a body's minimum rate. A body that is written while it is sent, such as a language model's output, may take
/// long and pause often. But it must not hold much memory while it barely grows: the larger it is, the faster it has to
/// grow.
struct RateCheck {
    idle_timeout: Duration,
    /// Deadline for the whole body.
    end: Instant,
    /// Start of the current measuring interval.
    interval_start: Instant,
    /// Bytes received before that interval.
    bytes_before: u64,
}

impl RateCheck {
    fn new(idle_timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            idle_timeout,
            end: now + BODY_TIMEOUT.max(idle_timeout),
            interval_start: now,
            bytes_before: 0,
        }
    }

    /// Deadline for the next chunk.
    fn deadline(&self) -> Instant {
        (Instant::now() + self.idle_timeout).min(self.end)
    }

    /// Whether the body grew fast enough, given that `total` bytes have arrived.
    fn is_fast_enough(&mut self, total: u64) -> bool {
        let now = Instant::now();
        if now < self.interval_start + self.idle_timeout {
            return true;
        }
        let growth = total - self.bytes_before;
        let min_growth = self.bytes_before.saturating_sub(SLOW_BODY_BYTES) / SLOW_BODY_SHARE;
        self.interval_start = now;
        self.bytes_before = total;
        growth >= min_growth
    }
}

/// Whether the connection has refused to grow its buffer. The client should retry then, which it would not after 400.
fn is_cut_for_memory(error: &axum::Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.any(|cause| cause.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::OutOfMemory))
}

impl Incoming {
    pub(crate) fn new(parts: &Parts, body: Body) -> Self {
        let mut announced = None;
        let mut has_expect = false;
        // One pass is cheaper than two lookups.
        for (name, value) in &parts.headers {
            match *name {
                CONTENT_LENGTH if announced.is_none() => {
                    announced = value.to_str().ok().and_then(|text| text.parse().ok())
                }
                EXPECT => has_expect = true,
                _ => {}
            }
        }
        Self {
            announced,
            received_bytes: 0,
            expects_continue: has_expect && !body.is_end_stream(),
            is_h2: parts.version == Version::HTTP_2,
            body,
        }
    }

    /// The body of an item of a bulk request, which has arrived with that.
    pub(crate) fn of_item(bytes: Bytes) -> Self {
        Self {
            body: bytes.into(),
            announced: None,
            received_bytes: 0,
            expects_continue: false,
            is_h2: false,
        }
    }

    /// Whether the request is known to have no body.
    pub(crate) fn is_empty(&self) -> bool {
        self.announced == Some(0) || self.body.is_end_stream()
    }

    /// How much of the body has been read, also after an error.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    /// Receives the whole body. Its bytes count against the budget until the [`Reservation`] is dropped.
    pub(crate) async fn receive(&mut self, limits: BodyLimits<'_>) -> Result<(Bytes, Reservation), BodyError> {
        let announced = self.announced;
        let mut reservation = Reservation::new(limits.client, limits.pool);
        let mut received = Bytes::new();
        // Most bodies arrive in one chunk and need no copy. The second chunk makes one necessary.
        let mut pieces: Option<BytesMut> = None;
        let collect_chunk = |data: Bytes, total: u64| {
            reservation.resize(total)?;
            match &mut pieces {
                Some(pieces) => pieces.extend_from_slice(&data),
                None if received.is_empty() => received = data,
                None => {
                    let expected = announced.unwrap_or(total * 2).clamp(total, limits.max_bytes);
                    let mut first = BytesMut::with_capacity(usize::try_from(expected).unwrap_or(0));
                    first.extend_from_slice(&received);
                    first.extend_from_slice(&data);
                    pieces = Some(first);
                }
            }
            Ok(())
        };
        self.read_to_end(limits, collect_chunk).await?;
        Ok((pieces.map_or(received, BytesMut::freeze), reservation))
    }

    /// Reads and drops an unused body, as only its end shows that the request is complete.
    pub(crate) async fn discard(&mut self, limits: BodyLimits<'_>) -> Result<(), BodyError> {
        self.read_to_end(limits, |_, _| Ok(())).await
    }

    /// Passes each chunk to `on_data`, with the size of the body so far. Succeeds only if the client has ended the body.
    async fn read_to_end(
        &mut self,
        limits: BodyLimits<'_>,
        mut on_data: impl FnMut(Bytes, u64) -> Result<(), BodyError>,
    ) -> Result<(), BodyError> {
        let limit = limits.max_bytes;
        if self.announced.is_some_and(|announced| announced > limit) {
            return Err(BodyError::TooLarge { limit });
        }
        let mut awaits_h2_continue = self.expects_continue && self.is_h2;
        self.expects_continue = false;
        // The rate is measured from the first wait on.
        let mut rate: Option<RateCheck> = None;
        let timed_out = BodyError::TimedOut {
            idle_timeout: limits.idle_timeout,
        };
        loop {
            // Most bodies arrive with their head, and need no timer.
            let next = match poll_immediate(self.body.frame()).await {
                Some(next) => Ok(next),
                None => {
                    let rate = rate.get_or_insert_with(|| RateCheck::new(limits.idle_timeout));
                    let mut deadline = rate.deadline();
                    if awaits_h2_continue {
                        deadline = deadline.min(Instant::now() + CONTINUE_TIMEOUT);
                    }
                    let timed_frame = Box::pin(timeout_at(deadline, self.body.frame()));
                    tokio::select! {
                        biased;
                        next = timed_frame => next,
                        () = Box::pin(limits.shutdown.bodies_are_late()) => return Err(BodyError::ShuttingDown),
                    }
                }
            };
            let frame = match next {
                Err(_) if awaits_h2_continue => return Err(BodyError::ContinueUnsupported),
                Err(_) => return Err(timed_out),
                // Only the flag END_STREAM ends a request, whatever the library makes of a reset or a lost connection.
                Ok(None) if self.is_h2 && !self.body.is_end_stream() => return Err(BodyError::Incomplete),
                Ok(None) => break,
                Ok(Some(Err(error))) if is_cut_for_memory(&error) => return Err(BodyError::OverBudget),
                Ok(Some(Err(_))) => return Err(BodyError::Incomplete),
                Ok(Some(Ok(frame))) => frame,
            };
            let Ok(data) = frame.into_data() else {
                continue;
            };
            awaits_h2_continue = false;
            self.received_bytes += data.len() as u64;
            let total = self.received_bytes;
            if total > limit {
                return Err(BodyError::TooLarge { limit });
            }
            if let Some(session) = limits.session {
                let bytes = data.len() as u64;
                session
                    .count_body(total - bytes, bytes)
                    .map_err(BodyError::LimitReached)?;
            }
            on_data(data, total)?;
            if let Some(rate) = &mut rate
                && !rate.is_fast_enough(total)
            {
                return Err(timed_out);
            }
            if self.body.is_end_stream() {
                break;
            }
        }
        if self.announced.is_some_and(|announced| announced != self.received_bytes) {
            return Err(BodyError::Incomplete);
        }
        Ok(())
    }

    /// Keeps reading a refused body for a while and drops the data. If the connection closed while the client still
    /// sends, the client's TCP stack would discard the response that explains the refusal.
    pub(crate) fn linger(self) {
        let mut body = self.body;
        if self.expects_continue || body.is_end_stream() {
            return;
        }
        tokio::spawn(async move {
            let deadline = Instant::now() + LINGER_TIMEOUT;
            let mut left = LINGER_BYTES;
            while let Ok(Some(Ok(frame))) = timeout_at(deadline, body.frame()).await {
                left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len) as u64);
                if left == 0 {
                    return;
                }
            }
        });
    }
}
