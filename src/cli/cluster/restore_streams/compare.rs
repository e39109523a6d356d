//! Compares a stream that exists with the backup's.

use std::io;
use std::ops::Range;

use bytes::{Buf as _, Bytes};
use reqwest::StatusCode;
use serde_json::value::RawValue;
use weir_cluster::points::Stream;
use weir_protocol::{Offset, StreamName, headers};

use super::transfer::{Outcome, RETRY_TIME, spool_failed};
use crate::client::{Client, ClientError, FullResponse, in_incarnation, is_same_json, retry};
use crate::format::size;

/// A stream in the cluster.
pub(super) struct Existing {
    head: FullResponse,
    pub(super) incarnation: String,
    /// Whether it is the very stream that the backup has, by the time of its creation.
    pub(super) is_original: bool,
    /// Its readable bytes, as positions of the backup's stream.
    pub(super) readable: Range<u64>,
    /// How much lower its own positions are. A stream that is brought back begins at 0, even if the backup's is trimmed.
    shift: u64,
}

fn position(response: &FullResponse, header: &str) -> Option<u64> {
    Some(Offset::parse(response.header(header)?).ok()?.position())
}

pub(super) fn next_position(response: &FullResponse) -> Result<u64, ClientError> {
    position(response, headers::STREAM_NEXT_OFFSET).ok_or(ClientError::NoStreamServer("Stream-Next-Offset"))
}

pub(super) fn offset(position: u64) -> String {
    Offset::new(position).unwrap_or(Offset::MAX).to_string()
}

/// Lost data does not return by waiting, and may affect thousands of streams.
fn is_worth_waiting(error: &ClientError) -> bool {
    error.is_transient() && error.status() != Some(StatusCode::INTERNAL_SERVER_ERROR)
}

impl Existing {
    pub(super) fn new(head: FullResponse, source: &Stream) -> Result<Self, ClientError> {
        let incarnation = head
            .incarnation()
            .ok_or(ClientError::NoStreamServer("Stream-Incarnation"))?;
        // A recovery or a restore changes only the part before the dot.
        let created_at = |incarnation: &str| incarnation.split_once('.').map(|(_, time)| time.to_owned());
        let is_original = created_at(incarnation) == created_at(&source.incarnation().to_string());
        let shift = if is_original { 0 } else { source.readable().start };
        let earliest = position(&head, headers::STREAM_EARLIEST_OFFSET).unwrap_or(0);
        Ok(Self {
            incarnation: incarnation.to_owned(),
            is_original,
            readable: earliest + shift..next_position(&head)? + shift,
            shift,
            head,
        })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.head.closed()
    }

    pub(super) fn has_type_of(&self, source: &Stream) -> bool {
        let own = self
            .head
            .content_type()
            .and_then(|text| weir_protocol::ContentType::parse(&text).ok());
        own.is_some_and(|own| own.same_media_type(source.content_type()))
    }

    /// How it differs from `source`, given that the bytes which both have are equal.
    pub(super) fn compare_ends(&self, source: &Stream) -> Outcome {
        let wanted = source.readable();
        if self.readable.end < wanted.end {
            return Outcome::Different(format!("it lacks the last {}", size(wanted.end - self.readable.end)));
        }
        let trimmed_bytes = self.readable.start.min(wanted.end).saturating_sub(wanted.start);
        if trimmed_bytes > 0 {
            return Outcome::Different(format!("it is trimmed, and lacks the first {}", size(trimmed_bytes)));
        }
        if source.is_closed() && (!self.is_closed() || self.readable.end > wanted.end) {
            return Outcome::Different("it was not closed where the backup's is".to_owned());
        }
        if self.readable.end > wanted.end {
            return Outcome::Grown(format!("it has {} more", size(self.readable.end - wanted.end)));
        }
        if self.is_closed() != source.is_closed() {
            return Outcome::Grown("it has been closed".to_owned());
        }
        Outcome::Unchanged
    }

    /// The first position, in this stream, at which the bytes that both have differ.
    pub(super) async fn first_difference(
        &self,
        client: &Client,
        name: &StreamName,
        source: &Stream,
        messages: impl Iterator<Item = io::Result<Bytes>>,
    ) -> Result<Option<u64>, ClientError> {
        let end = self.readable.end.min(source.readable().end);
        let mut at = self.readable.start.max(source.readable().start);
        let mut expected = Expected {
            messages,
            current: Bytes::new(),
        };
        if at < end {
            expected.skip(at - source.readable().start)?;
        }
        while at < end {
            let from = offset(at - self.shift);
            let read = || in_incarnation(client.read(name, &from, None), Some(&self.incarnation));
            let page = retry(RETRY_TIME, || client.send(read()), is_worth_waiting).await?;
            let next = (next_position(&page)? + self.shift).min(end);
            if source.content_type().is_json() {
                at += expected.equal_json_bytes(&page.body)?;
            } else {
                at += expected.equal_bytes(&page.body)?;
            }
            if at < next || (at < end && (at > next || offset(at - self.shift) == from)) {
                return Ok(Some(at - self.shift));
            }
        }
        Ok(None)
    }
}

/// The backup's messages that are not compared yet.
struct Expected<I> {
    messages: I,
    current: Bytes,
}

impl<I: Iterator<Item = io::Result<Bytes>>> Expected<I> {
    /// Returns `false` at the end.
    fn refill(&mut self) -> Result<bool, ClientError> {
        if self.current.is_empty() {
            self.current = self
                .messages
                .next()
                .transpose()
                .map_err(spool_failed)?
                .unwrap_or_default();
        }
        Ok(!self.current.is_empty())
    }

    fn skip(&mut self, mut bytes: u64) -> Result<(), ClientError> {
        while bytes > 0 && self.refill()? {
            let count = bytes.min(self.current.len() as u64);
            self.current.advance(count as usize);
            bytes -= count;
        }
        Ok(())
    }

    /// Takes as many bytes as are equal to those of a page, and returns their number.
    fn equal_bytes(&mut self, page: &[u8]) -> Result<u64, ClientError> {
        let mut equal = 0;
        while self.refill()? {
            let pairs = page[equal..].iter().zip(&self.current[..]);
            let count = pairs.take_while(|(one, other)| one == other).count();
            self.current.advance(count);
            equal += count;
            if !self.current.is_empty() {
                break;
            }
        }
        Ok(equal as u64)
    }

    /// Likewise for whole messages of a JSON page. Returns their stored size.
    fn equal_json_bytes(&mut self, page: &[u8]) -> Result<u64, ClientError> {
        let served: Vec<&RawValue> =
            serde_json::from_slice(page).map_err(|_| ClientError::NoStreamServer("JSON array as its body"))?;
        let mut equal = 0;
        for message in served {
            // A stored message ends with a comma.
            if !self.refill()? || !is_same_json(message.get().as_bytes(), &self.current[..self.current.len() - 1]) {
                break;
            }
            equal += std::mem::take(&mut self.current).len() as u64;
        }
        Ok(equal)
    }
}
