//! Reads the downloaded messages of a stream, and compares them with those of another.

use std::io;
use std::ops::Range;

use bytes::{Buf as _, Bytes};
use reqwest::{Method, StatusCode};
use serde_json::value::RawValue;
use weir_cluster::points::{LastSeen, Spool};
use weir_protocol::{Offset, StreamName};

use super::target::RETRY_TIME;
use crate::client::{ApiClient, ClientError, in_incarnation, is_same_json, retry};

/// The messages of a backup's stream from some position on.
pub(super) struct Messages<'a> {
    rest: Box<dyn Iterator<Item = io::Result<Bytes>> + 'a>,
    /// What is left of a message in its stored form, in which JSON ends with a comma.
    current: Bytes,
    is_json: bool,
}

impl<'a> Messages<'a> {
    /// `spools` has one for each extractor.
    pub(super) fn new(spools: &'a [Spool], source: &'a LastSeen, from: u64) -> Result<Self, ClientError> {
        let stream = &source.backed_up.stream;
        let mut messages = Self {
            rest: Box::new(
                source
                    .parts()
                    .flat_map(|part| spools[part.extractor].messages(&part.backed_up)),
            ),
            current: Bytes::new(),
            is_json: stream.content_type().is_json(),
        };
        let mut bytes = from - source.positions().start;
        while bytes > 0 && messages.refill()? {
            let count = bytes.min(messages.current.len() as u64);
            messages.current.advance(count as usize);
            bytes -= count;
        }
        Ok(messages)
    }

    /// Returns `false` at the end.
    fn refill(&mut self) -> Result<bool, ClientError> {
        if self.current.is_empty() {
            let failed = |cause| ClientError::BadInput(format!("its downloaded messages cannot be read: {cause}"));
            self.current = self.rest.next().transpose().map_err(failed)?.unwrap_or_default();
        }
        Ok(!self.current.is_empty())
    }

    /// The stored size of the next message, or 0 at the end.
    pub(super) fn peek_bytes(&mut self) -> Result<u64, ClientError> {
        self.refill()?;
        Ok(self.current.len() as u64)
    }

    /// The next message, as a client writes it.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        if !self.refill()? {
            return Ok(None);
        }
        let mut message = std::mem::take(&mut self.current);
        message.truncate(message.len() - usize::from(self.is_json));
        Ok(Some(message))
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
        for served in served {
            match self.next()? {
                Some(own) if is_same_json(served.get().as_bytes(), &own) => equal += own.len() as u64 + 1,
                _ => break,
            }
        }
        Ok(equal)
    }

    /// The first of these positions of a stream in the cluster at which it has other messages.
    pub(super) async fn first_difference(
        mut self,
        client: &ApiClient,
        name: &StreamName,
        incarnation: &str,
        positions: Range<u64>,
    ) -> Result<Option<u64>, ClientError> {
        let head = || in_incarnation(client.stream(Method::HEAD, name), Some(incarnation));
        let tail = retry(RETRY_TIME, || client.send(head()), is_retryable)
            .await?
            .next_offset()?;
        let tag = Offset::parse(&tail).ok().and_then(Offset::tag);
        let mut at = positions.start;
        while at < positions.end {
            let from = at;
            let offset = Offset::new(from).unwrap_or(Offset::MAX).with_tag(tag).to_string();
            let read = || in_incarnation(client.read(name, &offset, None), Some(incarnation));
            let page = match retry(RETRY_TIME, || client.send(read()), is_retryable).await {
                // None of its messages begins there.
                Err(error) if error.status() == Some(StatusCode::BAD_REQUEST) => return Ok(Some(at)),
                page => page?,
            };
            let next = page.next_position()?.min(positions.end);
            if self.is_json {
                at += self.equal_json_bytes(&page.body)?;
            } else {
                at += self.equal_bytes(&page.body)?;
            }
            if at < next || (at < positions.end && (at > next || at == from)) {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}

/// Lost data does not return by waiting, and may affect thousands of streams.
fn is_retryable(error: &ClientError) -> bool {
    error.is_transient() && error.status() != Some(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Whether a stream of the backups has all of another one of its name, as after that was brought back.
pub(super) fn continues(spools: &[Spool], longer: &LastSeen, shorter: &LastSeen) -> Result<bool, ClientError> {
    let long = longer.positions();
    let short = shorter.positions();
    if short.is_empty() {
        return Ok(true);
    }
    let from = short.start;
    if long.start > from || long.end < short.end || !shorter.backed_up.is_complete() {
        return Ok(false);
    }
    let mut long = Messages::new(spools, longer, from)?;
    let mut short = Messages::new(spools, shorter, from)?;
    while short.refill()? {
        let message = std::mem::take(&mut short.current);
        if long.equal_bytes(&message)? < message.len() as u64 {
            return Ok(false);
        }
    }
    Ok(true)
}
