//! Cuts a stream's messages into requests. The cuts are the same in every run, which is how a run knows an unfinished stream.

use std::io;
use std::iter::Peekable;
use std::ops::Range;

use bytes::Bytes;
use reqwest::RequestBuilder;
use weir_protocol::headers;

const BATCH_BYTES: usize = 1 << 20;

/// Keeps `Weir-Message-Lengths` within what proxies allow for a header.
const MAX_LENGTHS: usize = 1000;

/// The messages of one request.
pub(super) struct Batch {
    /// Its positions in the new stream.
    pub(super) positions: Range<u64>,
    pub(super) is_last: bool,
    body: Bytes,
    /// For a byte stream.
    lengths: Option<String>,
}

impl Batch {
    pub(super) fn add_to(&self, request: RequestBuilder) -> RequestBuilder {
        let request = request.body(self.body.clone());
        match &self.lengths {
            Some(lengths) => request.header(headers::WEIR_MESSAGE_LENGTHS, lengths),
            None => request,
        }
    }
}

/// A stream without messages has one empty batch. So does one begin whose snapshot is at its start, as no create can mark that.
pub(super) struct Batches<I: Iterator> {
    messages: Peekable<I>,
    is_json: bool,
    max_bytes: usize,
    /// A batch begins at this position, so that it can be marked as the snapshot.
    snapshot: Option<u64>,
    /// `None` after the last batch.
    position: Option<u64>,
    is_first: bool,
}

impl<I: Iterator<Item = io::Result<Bytes>>> Batches<I> {
    pub(super) fn new(messages: I, is_json: bool, max_body_bytes: usize, snapshot: Option<u64>) -> Self {
        Self {
            messages: messages.peekable(),
            is_json,
            // An array has one byte more than its stored messages.
            max_bytes: BATCH_BYTES.min(max_body_bytes.saturating_sub(1)),
            snapshot,
            position: Some(0),
            is_first: true,
        }
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Batch>> {
        let Some(start) = self.position.take() else {
            return Ok(None);
        };
        let mut stored = Vec::new();
        let mut lengths = Vec::new();
        let stays_empty = std::mem::take(&mut self.is_first) && self.snapshot == Some(0);
        loop {
            let is_cut =
                self.snapshot == Some(start + stored.len() as u64) || (!self.is_json && lengths.len() == MAX_LENGTHS);
            let fits = |message: &io::Result<Bytes>| match message {
                Ok(_) if stays_empty => false,
                Ok(message) => stored.is_empty() || (!is_cut && stored.len() + message.len() <= self.max_bytes),
                Err(_) => true,
            };
            let Some(message) = self.messages.next_if(fits).transpose()? else {
                break;
            };
            stored.extend_from_slice(&message);
            lengths.push(message.len());
        }
        let positions = start..start + stored.len() as u64;
        let is_last = self.messages.peek().is_none();
        if !is_last {
            self.position = Some(positions.end);
        }
        let mut batch = Batch {
            positions,
            is_last,
            body: stored.into(),
            lengths: None,
        };
        if self.is_json {
            batch.body = json_body(batch.body, lengths.len());
        } else if lengths.len() > 1 {
            batch.lengths = Some(Vec::from_iter(lengths.iter().map(usize::to_string)).join(","));
        }
        Ok(Some(batch))
    }
}

/// Each stored message ends with a comma. A single one goes without brackets, as it may have the size of the largest body.
fn json_body(stored: Bytes, messages: usize) -> Bytes {
    let values = stored.slice(..stored.len().saturating_sub(1));
    if messages <= 1 && !values.starts_with(b"[") {
        return values;
    }
    [b"[", &values[..], b"]"].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(messages: &[&'static str], is_json: bool, max_body_bytes: usize, snapshot: Option<u64>) -> Vec<String> {
        let messages = messages.iter().map(|message| Ok(Bytes::from(*message)));
        let mut batches = Batches::new(messages, is_json, max_body_bytes, snapshot);
        let show = |batch: Batch| {
            format!(
                "{} {}",
                String::from_utf8_lossy(&batch.body),
                batch.lengths.unwrap_or_default()
            )
        };
        Vec::from_iter(std::iter::from_fn(|| batches.next().unwrap()).map(show))
    }

    #[test]
    fn batches_end_at_size_limit_and_at_snapshot() {
        assert_eq!(cut(&[], true, 9, None), [" "]);
        assert_eq!(
            cut(&["a", "bc", "d", "efghij", "k"], false, 5, None),
            ["abcd 1,2,1", "efghij ", "k "]
        );
        assert_eq!(
            cut(&["1,", "[2],", "3,", "4,"], true, 99, Some(6)),
            ["[1,[2]] ", "[3,4] "]
        );
        assert_eq!(cut(&["1,", "2,"], true, 99, Some(0)), [" ", "[1,2] "]);
        assert_eq!(cut(&["[1],", "234,"], true, 5, None), ["[[1]] ", "234 "]);
    }
}
