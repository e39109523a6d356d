//! Decides when the input is read, and when what has arrived is sent.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::client::input::Input;
use crate::client::split::{Piece, Pieces, Split, SplitError};

/// How long to wait for the beginning of JSON input. Another program may write it in several parts, and an error in any of
/// them should leave the stream unchanged.
const JSON_START_TIMEOUT: Duration = Duration::from_millis(100);

/// After an incomplete value was parsed in vain, input is collected for this many times as long as the parsing took. Parsing
/// a long value again after every read would take quadratic time.
const WAIT_PER_PARSING: u32 = 4;

/// The most that one read returns. A pipe holds no more than this.
const READ_BYTES: usize = 1 << 20;

/// The pieces of an input, as they arrive. The futures of all methods can be dropped without a loss.
pub(super) struct Feed {
    input: Input,
    pub(super) pieces: Pieces,
    chunk: Vec<u8>,
    /// Set while no piece can be made without more input: how long to collect once some has arrived.
    starved: Option<Duration>,
    /// Why the input cannot be read. It is reported after the pieces that were read before.
    failure: Option<io::Error>,
}

impl Feed {
    pub(super) fn new(input: Input, pieces: Pieces) -> Self {
        let first_wait = match pieces.split() {
            Split::Json => JSON_START_TIMEOUT,
            Split::Bytes | Split::Text => Duration::ZERO,
        };
        Self {
            input,
            pieces,
            chunk: vec![0; READ_BYTES],
            starved: Some(first_wait),
            failure: None,
        }
    }

    /// The next piece, as soon as one is full or the input pauses. `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Piece>, SplitError> {
        loop {
            let mut wait = Duration::ZERO;
            if let Some(collect_for) = self.starved {
                self.read().await;
                self.starved = None;
                wait = collect_for;
            }
            // A pause of the input ends the collecting.
            let _ = timeout_at(Instant::now() + wait, self.fill()).await;
            let began = Instant::now();
            if let Some(piece) = self.pieces.next()? {
                return Ok(Some(piece));
            }
            if self.pieces.is_finished() {
                return self.failure.take().map_or(Ok(None), |cause| Err(cause.into()));
            }
            self.starved = Some(began.elapsed() * WAIT_PER_PARSING);
        }
    }

    /// Collects the next piece while `work` runs.
    pub(super) async fn read_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        tokio::select! {
            biased;
            result = &mut work => result,
            () = self.fill() => work.await,
        }
    }

    /// Takes what the input's writer has already written, and reads nothing after that.
    pub(super) fn stop(&mut self) {
        if !self.pieces.is_finished() {
            let length = self.input.read_now(&mut self.chunk).unwrap_or(0);
            self.pieces.push(&self.chunk[..length]);
            self.pieces.cut_off();
        }
    }

    async fn fill(&mut self) {
        while self.pieces.room() > 0 {
            self.read().await;
        }
    }

    async fn read(&mut self) {
        let room = self.pieces.room().min(READ_BYTES);
        if room == 0 {
            return;
        }
        match self.input.read(&mut self.chunk[..room]).await {
            Ok(0) => self.pieces.end(),
            Ok(length) => self.pieces.push(&self.chunk[..length]),
            Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
            Err(cause) => {
                self.failure = Some(cause);
                self.pieces.cut_off();
            }
        }
    }
}
