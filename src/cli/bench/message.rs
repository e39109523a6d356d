//! Messages with timestamps, for the workloads with live readers.
//!
//! From each message, a reader learns its latency, and whether a message is missing, repeated or out of order. The last
//! message of each stream is marked.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::gate::Window;
use super::tally::SharedTally;

/// The encoding of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// Plain text, which Server-Sent Events carry without encoding it.
    Text,
    /// That text in a [`Token`].
    Json,
}

impl Format {
    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain",
            Self::Json => "application/json",
        }
    }
}

/// A message of a JSON stream.
#[derive(Deserialize)]
struct Token<'a> {
    token: &'a str,
}

/// The content of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Message {
    /// When it should have been sent, in nanoseconds since the clients began.
    pub(super) sent_nanos: u64,
    /// The sequence number in the stream, from 0.
    pub(super) number: u64,
    /// Whether it is the stream's last.
    pub(super) is_last: bool,
}

impl Message {
    /// Encodes the message in `size` bytes, which are at least 48.
    pub(super) fn write(self, format: Format, size: usize, message: &mut Vec<u8>) {
        let flag = if self.is_last { 'L' } else { '-' };
        let (before, after) = match format {
            Format::Text => ("", ""),
            Format::Json => (r#"{"token":""#, r#""}"#),
        };
        message.clear();
        message.extend_from_slice(before.as_bytes());
        message.extend_from_slice(format!("{:020} {:012} {flag} ", self.sent_nanos, self.number).as_bytes());
        message.resize_with(size - after.len(), || fastrand::alphanumeric() as u8);
        message.extend_from_slice(after.as_bytes());
    }

    fn read(message: &[u8]) -> Option<Self> {
        let mut words = message.split(|byte| *byte == b' ');
        let mut word = || std::str::from_utf8(words.next()?).ok();
        Some(Self {
            sent_nanos: word()?.parse().ok()?,
            number: word()?.parse().ok()?,
            is_last: word()? == "L",
        })
    }
}

/// Checks and measures the messages of one reader's stream.
#[derive(Debug)]
pub(super) struct Receiver {
    tally: Arc<SharedTally>,
    size: usize,
    /// The message that is being received.
    part: Vec<u8>,
    next_number: u64,
    /// Whether the last message has arrived.
    pub(super) is_finished: bool,
}

impl Receiver {
    pub(super) fn new(tally: Arc<SharedTally>, size: usize) -> Self {
        Self {
            tally,
            size,
            part: Vec::with_capacity(size),
            next_number: 0,
            is_finished: false,
        }
    }

    /// Processes bytes of a text stream as they arrive.
    pub(super) fn take(&mut self, window: &Window, mut bytes: &[u8]) {
        let now = Instant::now();
        while !bytes.is_empty() {
            let missing = self.size - self.part.len();
            let (piece, rest) = bytes.split_at(missing.min(bytes.len()));
            self.part.extend_from_slice(piece);
            bytes = rest;
            if self.part.len() == self.size {
                self.record(Message::read(&self.part), window, now);
                self.part.clear();
            }
        }
    }

    /// Processes a complete array of a JSON stream's messages, or their lines, as Ursula sends them.
    pub(super) fn take_array(&mut self, window: &Window, array: &[u8]) {
        let now = Instant::now();
        let parsed: Result<Vec<Token<'_>>, _> = if array.starts_with(b"{") {
            serde_json::Deserializer::from_slice(array).into_iter().collect()
        } else {
            serde_json::from_slice(array)
        };
        let Ok(tokens) = parsed else {
            self.record(None, window, now);
            return;
        };
        for Token { token } in tokens {
            self.record(Message::read(token.as_bytes()), window, now);
        }
    }

    /// Checks a message and records its latency. `None` stands for a message that could not be parsed.
    fn record(&mut self, message: Option<Message>, window: &Window, now: Instant) {
        let mut tally = self.tally.lock();
        tally.seen += 1;
        let Some(message) = message else {
            tally.failed(Cow::Borrowed("not what was sent"), 1);
            return;
        };
        if message.number < self.next_number {
            tally.failed(Cow::Borrowed("repeated or out of order"), 1);
            return;
        }
        tally.failed(Cow::Borrowed("missing"), message.number - self.next_number);
        self.next_number = message.number + 1;
        self.is_finished = message.is_last;
        let sent = window.opened + Duration::from_nanos(message.sent_nanos);
        if !message.is_last && window.measures(sent) {
            tally.done(now.saturating_duration_since(sent));
        }
        if !message.is_last && window.measures(now) {
            tally.complete(self.size as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(notes: &[Message]) -> Vec<u8> {
        let mut message = Vec::new();
        let mut write = |note: &Message| {
            note.write(Format::Text, 48, &mut message);
            message.clone()
        };
        notes.iter().flat_map(&mut write).collect()
    }

    fn note(number: u64, is_last: bool) -> Message {
        Message {
            sent_nanos: 1_000_000,
            number,
            is_last,
        }
    }

    #[test]
    fn receiver_detects_gaps_and_repeats_in_any_chunking() {
        let opened = Instant::now() - Duration::from_secs(1);
        let window = Window {
            opened,
            from: opened,
            until: Some(opened + Duration::from_secs(1)),
        };
        let all = messages(&[
            note(0, false),
            note(1, false),
            note(3, false),
            note(3, false),
            note(4, true),
        ]);
        for size in [1, 47, 48, 49, all.len()] {
            let tally = Arc::new(SharedTally::default());
            let mut receiver = Receiver::new(Arc::clone(&tally), 48);
            for piece in all.chunks(size) {
                assert!(!receiver.is_finished);
                receiver.take(&window, piece);
            }
            assert!(receiver.is_finished);
            let tally = tally.lock();
            assert_eq!(tally.operations(), 3);
            assert!(tally.latency.min() > 990_000 && tally.latency.max() < 5_000_000);
            let errors: Vec<_> = tally.errors.iter().map(|(why, count)| (why.as_ref(), *count)).collect();
            assert_eq!(errors, [("missing", 1), ("repeated or out of order", 1)]);
        }
    }

    #[test]
    fn receiver_counts_lost_repeated_and_invalid_tokens() {
        let opened = Instant::now();
        let window = Window {
            opened,
            from: opened,
            until: None,
        };
        let tokens = [0, 1, 1, 3, 2, 5].map(|number| {
            let mut message = Vec::new();
            note(number, false).write(Format::Json, 48, &mut message);
            assert_eq!(message.len(), 48);
            String::from_utf8(message).unwrap()
        });
        let tally = Arc::new(SharedTally::default());
        let mut receiver = Receiver::new(Arc::clone(&tally), 48);
        receiver.take_array(&window, format!("[{}]", tokens[..4].join(",\n")).as_bytes());
        receiver.take_array(&window, tokens[4..].join("\n").as_bytes());
        receiver.take_array(&window, b"[1]");
        let tally = tally.lock();
        assert_eq!(tally.operations(), 4);
        let errors: Vec<_> = tally.errors.iter().map(|(why, count)| (why.as_ref(), *count)).collect();
        assert_eq!(
            errors,
            [
                ("missing", 2),
                ("not what was sent", 1),
                ("repeated or out of order", 2)
            ]
        );
    }

    #[test]
    fn throughput_counts_messages_by_their_arrival() {
        let opened = Instant::now();
        let at = |seconds| opened + Duration::from_secs(seconds);
        let window = Window {
            opened,
            from: opened,
            until: Some(at(2)),
        };
        let tally = Arc::new(SharedTally::default());
        let mut receiver = Receiver::new(Arc::clone(&tally), 48);
        receiver.record(Some(note(0, false)), &window, at(1));
        receiver.record(Some(note(1, false)), &window, at(9));
        let tally = tally.lock();
        assert_eq!((tally.operations(), tally.completed, tally.bytes), (2, 1, 48));
    }

    #[test]
    fn receiver_counts_unparsable_message_as_error() {
        let opened = Instant::now();
        let window = Window {
            opened,
            from: opened,
            until: None,
        };
        let tally = Arc::new(SharedTally::default());
        Receiver::new(Arc::clone(&tally), 48).take(&window, &[b'x'; 48]);
        assert_eq!(tally.lock().errors.get("not what was sent"), Some(&1));
    }
}
