//! Takes the source's messages in order: compares them with what a target stream has, and appends the rest.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::value::RawValue;
use weir_protocol::{Offset, StreamName, headers};

use super::Context;
use super::error::CopyError;
use super::page::{Framing, Page};
use crate::client::create::DEFAULT_TYPE;
use crate::client::error::ClientError;
use crate::client::http::FullResponse;
use crate::client::{import, retry};

const MARKED_SOURCE_BYTES: usize = 128;

/// A target stream. Positions are those of [`Offset`], so a JSON message counts one byte more than its length.
pub(super) struct Target<'a> {
    context: &'a Context<'a>,
    name: &'a StreamName,
    content_type: &'a str,
    pub(super) framing: Framing,
    pub(super) incarnation: String,
    pub(super) tail: Offset,
    pub(super) copied_bytes: u64,
    is_closed: bool,
    /// The position in the target of the source's next message.
    pub(super) position: u64,
    /// Data before this offset is trimmed, and cannot be compared.
    earliest: Offset,
    /// The offset of the next page of stored messages to compare.
    read_from: Offset,
    /// The page that is being compared.
    page: Option<Page<'a>>,
    /// The part of the current stored message that is not compared yet.
    stored: Bytes,
    /// The messages of the next append, and their stored size.
    batch: Vec<Bytes>,
    batch_bytes: usize,
    /// The `Producer-Id` that the first append to an empty stream must have: see [`Target::align`].
    mark: Option<String>,
    /// Whether a policy or the stream's own limits trim it. Known after [`Target::seek`].
    has_retention: bool,
}

impl<'a> Target<'a> {
    /// Creates the stream as the source's HEAD describes it, or confirms that the existing one matches. This renews its TTL.
    pub(super) async fn open(
        context: &'a Context<'a>,
        name: &'a StreamName,
        source: &'a FullResponse,
    ) -> Result<Self, CopyError> {
        let client = context.target;
        let content_type = content_type(source);
        let lifetime = lifetime(source);
        let create = |lifetime: Option<(&str, &str)>, is_closed: bool| {
            let mut request = client.stream(Method::PUT, name).header(CONTENT_TYPE, content_type);
            if let Some((name, value)) = lifetime {
                request = request.header(name, value);
            }
            if is_closed {
                request = request.header(headers::STREAM_CLOSED, "true");
            }
            client.send(request)
        };
        let mut response = create(lifetime, false).await;
        // An earlier pass may have closed it, or created it when the source's remaining TTL was different.
        let is_conflict = matches!(&response, Err(error) if error.status() == Some(StatusCode::CONFLICT));
        if is_conflict && (source.closed() || ttl_may_count_down(source)) {
            match client.send(client.stream(Method::HEAD, name)).await {
                Ok(existing) => {
                    let lifetime = match existing.header(headers::STREAM_TTL) {
                        Some(ttl) if ttl_may_count_down(source) => Some((headers::STREAM_TTL, ttl)),
                        _ => lifetime,
                    };
                    response = create(lifetime, source.closed() && existing.closed()).await;
                }
                // Forks still hold the name. The conflict error explains that.
                Err(error) if error.status() == Some(StatusCode::GONE) => {}
                Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => return Err(CopyError::Raced),
                Err(error) => return Err(CopyError::Target(error)),
            }
        }
        let response = response.map_err(CopyError::Target)?;
        let incarnation = response.incarnation().ok_or(CopyError::Unsupported)?;
        Ok(Self {
            context,
            name,
            content_type,
            framing: Framing::of(&response, context.args.append_bytes),
            incarnation: incarnation.to_owned(),
            tail: next_offset(&response)?,
            copied_bytes: 0,
            is_closed: response.closed(),
            position: 0,
            earliest: Offset::ZERO,
            read_from: Offset::ZERO,
            page: None,
            stored: Bytes::new(),
            batch: Vec::new(),
            batch_bytes: 0,
            mark: None,
            has_retention: false,
        })
    }

    /// Continues at an earlier tail.
    pub(super) async fn seek(&mut self, offset: Offset) -> Result<(), CopyError> {
        if offset < self.tail {
            let head = self
                .send(|| self.context.target.stream(Method::HEAD, self.name))
                .await?;
            self.earliest = earliest(&head).min(self.tail);
            self.has_retention = has_retention(&head);
        }
        self.position = offset.position();
        self.read_from = offset.max(self.earliest);
        Ok(())
    }

    /// Makes sure that the stream begins where the source does, which is at `origin` if that is trimmed.
    ///
    /// Equal bytes do not prove it for a trimmed source, as messages may repeat. So the first append names the origin in its
    /// `Producer-Id`, which the stream remembers. A closed copy needs no such proof: it ends where its source does.
    ///
    /// The mark also names the `source`, which is the only proof once retention has emptied the stream.
    pub(super) async fn align(&mut self, source: &str, origin: Option<&str>) -> Result<(), CopyError> {
        // A `Producer-Id` is short, so keep only the end of `source`, which is its most specific part.
        let source = source
            .get(source.len().saturating_sub(MARKED_SOURCE_BYTES)..)
            .unwrap_or(source);
        let mark = format!("weir-copy-of-{source}-from-{}", origin.unwrap_or("-1"));
        if self.tail == Offset::ZERO {
            self.mark = Some(mark);
            return Ok(());
        }
        let is_emptied = self.earliest == self.tail;
        if is_emptied && !self.has_retention {
            return Err(all_trimmed());
        }
        if self.is_closed || (origin.is_none() && !is_emptied) {
            return Ok(());
        }
        // The probe never appends: it is a duplicate if the stream has the mark, and otherwise fails its precondition, as
        // the stream is not empty.
        let probe = || {
            let request = self.context.target.stream(Method::POST, self.name);
            let request = request.header(headers::STREAM_EXPECTED_OFFSET, "-1");
            marked(request, &mark).header(CONTENT_TYPE, self.content_type).body("0")
        };
        match self.send(probe).await {
            Err(CopyError::Raced) if origin.is_none() => Err(all_trimmed()),
            Err(CopyError::Raced) => Err(CopyError::Differs(
                "by an unknown offset, because the source was trimmed or re-created after the copy began".to_owned(),
            )),
            response => response.map(drop),
        }
    }

    /// Whether the target has more data than has been read from the source so far.
    pub(super) fn is_ahead(&self) -> bool {
        self.position < self.tail.position()
    }

    /// Takes the source's next message.
    pub(super) async fn push(&mut self, mut message: Bytes) -> Result<(), CopyError> {
        while self.is_ahead() && !message.is_empty() {
            let bytes = match self.framing {
                Framing::Json => self.compare_json(&std::mem::take(&mut message)).await?,
                Framing::Bytes(_) => self.compare_bytes(&mut message).await?,
            };
            self.position += bytes;
            self.context.compared_bytes.update(|total| total + bytes);
        }
        if message.is_empty() {
            return Ok(());
        }
        if self.is_closed {
            return Err(CopyError::Differs(
                "because it was closed before the source's end".to_owned(),
            ));
        }
        if self.batch_bytes + message.len() + ",]".len() > self.context.args.append_bytes as usize {
            self.flush().await?;
        }
        let bytes = message.len() + usize::from(self.framing == Framing::Json);
        self.batch.push(message);
        self.batch_bytes += bytes;
        self.position += bytes as u64;
        Ok(())
    }

    /// Compares one message. Returns its stored size.
    async fn compare_json(&mut self, message: &[u8]) -> Result<u64, CopyError> {
        let bytes = message.len() as u64 + 1;
        let end = self.position + bytes;
        let is_trimmed = end <= self.earliest.position();
        if is_trimmed {
            return Ok(bytes);
        }
        if end <= self.tail.position() {
            let stored = self.read().await?;
            if is_same_json(&stored, message) {
                return Ok(bytes);
            }
        }
        Err(CopyError::Differs(format!("in the message at byte {}", self.position)))
    }

    /// Compares and consumes the beginning of `bytes`. Returns its length.
    async fn compare_bytes(&mut self, bytes: &mut Bytes) -> Result<u64, CopyError> {
        let is_trimmed = self.position < self.earliest.position();
        let end = if is_trimmed { self.earliest } else { self.tail };
        let mut count = (end.position() - self.position).min(bytes.len() as u64) as usize;
        if !is_trimmed {
            if self.stored.is_empty() {
                self.stored = self.read().await?;
            }
            count = count.min(self.stored.len());
            let stored = self.stored.split_to(count);
            if stored != bytes[..count] {
                let equal = stored
                    .iter()
                    .zip(&bytes[..])
                    .take_while(|(one, other)| one == other)
                    .count();
                return Err(CopyError::Differs(format!("at byte {}", self.position + equal as u64)));
            }
        }
        bytes.advance(count);
        Ok(count as u64)
    }

    /// The next stored message.
    async fn read(&mut self) -> Result<Bytes, CopyError> {
        loop {
            if let Some(page) = &mut self.page
                && let Some(message) = page.next().await.map_err(target_error)?
            {
                return Ok(message);
            }
            let client = self.context.target;
            let request = client.read(self.name, &self.read_from.to_string(), None);
            let request = request.header(headers::STREAM_INCARNATION, &self.incarnation);
            let page = Page::open(client, request, self.framing).await.map_err(target_error)?;
            let next = next_offset(&page.head)?;
            if next <= self.read_from {
                return Err(CopyError::Differs("in the size of its messages".to_owned()));
            }
            self.read_from = next;
            self.page = Some(page);
        }
    }

    /// Appends the batched messages.
    pub(super) async fn flush(&mut self) -> Result<(), CopyError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let bytes = std::mem::take(&mut self.batch_bytes) as u64;
        let body = import::body(self.framing == Framing::Json, &std::mem::take(&mut self.batch));
        let mark = self.mark.take();
        let append = || {
            let request = self.write().header(CONTENT_TYPE, self.content_type).body(body.clone());
            match &mark {
                Some(mark) => marked(request, mark),
                None => request,
            }
        };
        let response = self.send(append).await?;
        // A duplicate, perhaps of another copy's append with other messages.
        if mark.is_some() && response.status == StatusCode::NO_CONTENT {
            return Err(CopyError::Raced);
        }
        self.tail = next_offset(&response)?;
        self.copied_bytes += bytes;
        self.context.copied_bytes.update(|total| total + bytes);
        Ok(())
    }

    pub(super) async fn close(&self) -> Result<(), CopyError> {
        self.send(|| self.write().header(headers::STREAM_CLOSED, "true"))
            .await
            .map(drop)
    }

    fn write(&self) -> RequestBuilder {
        let request = self.context.target.stream(Method::POST, self.name);
        request.header(headers::STREAM_EXPECTED_OFFSET, self.tail.to_string())
    }

    /// Sends a request to the target. It retries here, because a new attempt of the transfer would read the source's page again.
    async fn send(&self, request: impl Fn() -> RequestBuilder) -> Result<FullResponse, CopyError> {
        let request = || request().header(headers::STREAM_INCARNATION, &self.incarnation);
        let response = retry::send(self.context.target, self.context.args.retry_for, request).await;
        response.map_err(|error| match target_error(error) {
            CopyError::Target(error) => CopyError::Retried(error),
            other => other,
        })
    }
}

pub(super) fn content_type(source: &FullResponse) -> &str {
    source.header(CONTENT_TYPE.as_str()).unwrap_or(DEFAULT_TYPE)
}

/// A server may also report when a TTL runs out, but a create takes only one of the two headers.
pub(super) fn lifetime(source: &FullResponse) -> Option<(&'static str, &str)> {
    let names = [headers::STREAM_TTL, headers::STREAM_EXPIRES_AT];
    names.into_iter().find_map(|name| Some((name, source.header(name)?)))
}

fn marked(request: RequestBuilder, mark: &str) -> RequestBuilder {
    let request = request.header(headers::PRODUCER_ID, mark);
    request
        .header(headers::PRODUCER_EPOCH, 0)
        .header(headers::PRODUCER_SEQ, 0)
}

/// The error for a target without any message left to prove that it is a copy.
pub(super) fn all_trimmed() -> CopyError {
    CopyError::Differs("or cannot be compared with it, because all its messages were trimmed".to_owned())
}

/// Whether a source's `Stream-TTL` may be the remaining time, as the protocol allows. Weir reports the full TTL.
pub(super) fn ttl_may_count_down(head: &FullResponse) -> bool {
    head.header(headers::STREAM_TTL).is_some() && head.incarnation().is_none()
}

pub(super) fn has_retention(head: &FullResponse) -> bool {
    let limits = [headers::WEIR_RETAIN_BYTES, headers::WEIR_RETAIN_SECONDS];
    limits.iter().any(|limit| head.header(limit).is_some())
}

pub(crate) fn earliest(head: &FullResponse) -> Offset {
    offset_in(head, headers::STREAM_EARLIEST_OFFSET).unwrap_or_default()
}

fn target_error(error: ClientError) -> CopyError {
    match error.status() {
        Some(StatusCode::CONFLICT | StatusCode::GONE | StatusCode::PRECONDITION_FAILED) => CopyError::Raced,
        _ => CopyError::Target(error),
    }
}

fn offset_in(response: &FullResponse, header: &str) -> Option<Offset> {
    Offset::parse(response.header(header)?).ok()
}

pub(super) fn next_offset(response: &FullResponse) -> Result<Offset, CopyError> {
    offset_in(response, headers::STREAM_NEXT_OFFSET).ok_or(CopyError::Unsupported)
}

/// With `compat = "reference"`, the target serves state events with its own `headers.offset`.
pub(crate) fn is_same_json(served: &[u8], source: &[u8]) -> bool {
    // Values stay text, as numbers may have more digits than a float.
    let fields = |json: &[u8]| {
        let fields: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(json).ok()?;
        Some(BTreeMap::from_iter(
            fields.into_iter().map(|(key, value)| (key, value.get().to_owned())),
        ))
    };
    let state_event = |message| {
        let mut event = fields(message)?;
        let mut headers = fields(event.remove("headers")?.as_bytes())?;
        headers.remove("offset");
        (headers.contains_key("operation") || headers.contains_key("control")).then_some((event, headers))
    };
    served == source || state_event(served).is_some_and(|event| Some(event) == state_event(source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_event_comparison_ignores_only_offset() {
        let event =
            |value: &str, more: &str| format!(r#"{{"value":{value},"headers":{{{more}"operation":"insert"}}}}"#);
        let source = event("100000000000000000001", "");
        let is_same = |served: String| is_same_json(served.as_bytes(), source.as_bytes());
        assert!(is_same(event("100000000000000000001", r#""offset":"1","#)));
        assert!(!is_same(event("100000000000000000999", "")));
    }
}
