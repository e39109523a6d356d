//! The bytes that messages are cut from. A server that compresses would store one message, repeated, in next to no space.

use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;

use clap::Args;

use super::error::BenchError;

/// Messages begin within so many bytes, and no more of a sample is read.
const CORPUS_BYTES: usize = 1 << 20;

#[derive(Debug, Args)]
pub(super) struct SampleOption {
    /// Cut the messages from this file's first MiB, instead of from random letters and digits, which hardly compress
    ///
    /// A JSON message is one string, with a space for each byte that is not printable ASCII or needs an escape.
    #[arg(long, value_name = "FILE")]
    sample: Option<PathBuf>,
}

/// Yields messages of one size that are valid for a content type.
pub(super) struct Corpus {
    bytes: Vec<u8>,
    size: usize,
    is_json: bool,
}

impl Corpus {
    pub(super) fn new(option: &SampleOption, content_type: &str, size: usize) -> Result<Self, BenchError> {
        let Some(path) = &option.sample else {
            return Ok(Self::random(content_type, size));
        };
        let invalid = |cause: String| BenchError::Options(format!("the sample {} {cause}", path.display()));
        let mut sample = Vec::new();
        File::open(path)
            .and_then(|file| file.take(CORPUS_BYTES as u64).read_to_end(&mut sample))
            .map_err(|error| invalid(format!("cannot be read: {error}")))?;
        if sample.is_empty() {
            return Err(invalid("is empty".to_owned()));
        }
        Ok(Self::of(sample.into_iter().cycle(), content_type, size))
    }

    pub(super) fn random(content_type: &str, size: usize) -> Self {
        let letters = std::iter::repeat_with(|| fastrand::alphanumeric() as u8);
        Self::of(letters, content_type, size)
    }

    fn of(endless: impl Iterator<Item = u8>, content_type: &str, size: usize) -> Self {
        let is_json = content_type.starts_with("application/json");
        // Any part of the bytes must be valid inside a JSON string.
        let is_valid = |byte: u8| !is_json || (byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\'));
        let bytes = endless.map(|byte| if is_valid(byte) { byte } else { b' ' });
        Self {
            bytes: bytes.take(CORPUS_BYTES + size).collect(),
            size,
            is_json,
        }
    }

    /// Appends a message from a random place.
    pub(super) fn write_message(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.bytes[fastrand::usize(..CORPUS_BYTES)..][..self.size]);
        match &mut out[start..] {
            [only] if self.is_json => *only = b'0',
            [first, .., last] if self.is_json => {
                *first = b'"';
                *last = b'"';
            }
            _ => {}
        }
    }

    pub(super) fn message(&self) -> Vec<u8> {
        let mut message = Vec::new();
        self.write_message(&mut message);
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_messages_are_valid_whatever_the_sample() {
        assert_eq!(Corpus::random("application/json", 0).message(), b"");
        for size in [1, 2, 3, 600] {
            let message = Corpus::of((0..=u8::MAX).cycle(), "application/json", size).message();
            assert_eq!(message.len(), size);
            serde_json::from_slice::<serde_json::Value>(&message).unwrap();
        }
    }

    #[test]
    fn messages_differ() {
        let corpus = Corpus::random("text/plain", 100);
        let first = corpus.message();
        assert!((0..9).any(|_| corpus.message() != first));
    }
}
