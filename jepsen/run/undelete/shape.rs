//! The kinds of stream that are deleted, and their messages.

use std::ops::Range;

use bytes::Bytes;

/// Of a message's number.
const DIGITS: usize = 8;

/// A stored JSON message has two quotes and a comma around its text.
const JSON_FRAME_BYTES: usize = 3;

/// What a stream is filled with.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    pub(super) is_json: bool,
    /// The stored size of each message.
    pub(super) message_bytes: u64,
    pub(super) messages: u64,
}

/// A part has about 1 MiB, or 1,000 messages of a byte stream. So the last two shapes have one part, and the others several.
pub(super) const SHAPES: [Shape; 6] = [
    Shape::new(false, 20, 9_500),
    Shape::new(false, 24, 6_000),
    Shape::new(false, 30, 3_500),
    Shape::new(true, 1_000, 2_400),
    Shape::new(true, 40, 30),
    Shape::new(false, 50, 20),
];

impl Shape {
    const fn new(is_json: bool, message_bytes: u64, messages: u64) -> Self {
        Self {
            is_json,
            message_bytes,
            messages,
        }
    }

    pub(super) const fn content_type(self) -> &'static str {
        if self.is_json { "application/json" } else { "text/plain" }
    }

    /// The number, and then a filler that depends on it and on the stream.
    fn text(self, stream: &str, message: u64) -> String {
        let frame_bytes = if self.is_json { JSON_FRAME_BYTES } else { 0 };
        let length = self.message_bytes as usize - frame_bytes;
        let number = format!("{message:0DIGITS$}");
        let filler = format!("{:08x}", crc32c::crc32c(format!("{stream} {message}").as_bytes()));
        let mut text = number + &filler.repeat(length / filler.len());
        text.truncate(length);
        text
    }

    /// The body of an append.
    pub(super) fn encode(self, stream: &str, messages: Range<u64>) -> Bytes {
        let texts = Vec::from_iter(messages.map(|message| self.text(stream, message)));
        if self.is_json {
            serde_json::Value::from(texts).to_string().into()
        } else {
            texts.concat().into()
        }
    }

    /// The runs of message numbers in a response's body. `None` if it has anything else.
    pub(super) fn decode(self, stream: &str, body: &[u8]) -> Option<Vec<Range<u64>>> {
        let texts: Vec<&str> = if self.is_json && !body.is_empty() {
            serde_json::from_slice(body).ok()?
        } else {
            let chunks = body.chunks(self.message_bytes as usize);
            chunks.map(std::str::from_utf8).collect::<Result<_, _>>().ok()?
        };
        let mut runs: Vec<Range<u64>> = Vec::new();
        for text in texts {
            let message = text.get(..DIGITS)?.parse().ok()?;
            if text != self.text(stream, message) {
                return None;
            }
            match runs.last_mut() {
                Some(run) if run.end == message => run.end += 1,
                _ => runs.push(message..message + 1),
            }
        }
        Some(runs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decode_accepts_only_whole_messages_of_its_stream() {
        for shape in SHAPES {
            let body = shape.encode("a", 3..6);
            assert_eq!(body.len() as u64, 3 * shape.message_bytes + u64::from(shape.is_json));
            let runs = shape.decode("a", &body).unwrap();
            assert_eq!(Vec::from_iter(runs.into_iter().flatten()), [3, 4, 5]);
            assert_eq!(shape.decode("b", &body), None);
            assert_eq!(shape.decode("a", &body[..body.len() - 1]), None);
        }
    }

    #[test]
    fn decode_shows_gaps_and_repetitions() {
        let shape = SHAPES[0];
        let body = [0..2, 3..5, 4..5].map(|run| shape.encode("a", run)).concat();
        assert_eq!(shape.decode("a", &body).unwrap(), [0..2, 3..5, 4..5]);
    }
}
