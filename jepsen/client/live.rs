//! Live reads: one long-poll, or one SSE connection that the client cuts at a chosen byte.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, Method};
use http_body_util::{BodyExt as _, Full};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};
use weir_protocol::sse::{Event, Parser};
use weir_protocol::{Offset, headers};

use super::http::Http;
use super::offsets;
use super::payload::{Format, decode};
use super::perform::{earliest, is_true, position, refusal, request, text};
use crate::history::{Answer, Ended, Failure, From, LiveMode};

/// When the client cuts an SSE response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cut {
    /// After this many bytes.
    pub(crate) bytes: usize,
    /// After this time.
    pub(crate) after: Duration,
}

/// Performs one poll or reads one connection. Whatever arrived counts as a success, even if the connection broke later.
///
/// # Errors
/// The refusal, or the reason why nothing arrived.
pub(crate) async fn perform(
    http: &mut Http,
    stream: &str,
    from: From,
    mode: LiveMode,
    cut: Cut,
) -> Result<Answer, Failure> {
    let named = Vec::from_iter(offsets::position_of(from).map(|position| (stream.to_owned(), position)));
    for _ in 0..offsets::ATTEMPTS {
        let sent = offsets::texts(http, &named);
        let result = attempt(http, stream, from, mode, cut).await;
        if let Some(result) = offsets::settle(http, &named, &sent, result).await {
            return result;
        }
    }
    Err(offsets::outrun())
}

async fn attempt(http: &mut Http, stream: &str, from: From, mode: LiveMode, cut: Cut) -> Result<Answer, Failure> {
    let mode_name = match mode {
        LiveMode::LongPoll => "long-poll",
        LiveMode::Sse => "sse",
    };
    let query = format!("?offset={}&live={mode_name}", http.tags.start(stream, from));
    let request = request(Method::GET, stream, &query).body(Full::new(Bytes::new()));
    let request = request.map_err(|_| Failure::transport("not-a-request"))?;
    match mode {
        LiveMode::LongPoll => poll(http, stream, from, request).await,
        LiveMode::Sse => listen(http, stream, from, request, cut).await,
    }
}

async fn poll(
    http: &mut Http,
    stream: &str,
    from: From,
    request: http::Request<Full<Bytes>>,
) -> Result<Answer, Failure> {
    let whole = http.send(request).await?;
    let (status, from_server) = (whole.head.status, &whole.head.headers);
    if !status.is_success() {
        return Err(refusal(status.as_u16(), from_server, &whole.body));
    }
    let next = position(from_server);
    let (messages, garbage) = decode(Format::of(stream), &whole.body);
    let next_offset = next.unwrap_or_default();
    Ok(Answer {
        status: status.as_u16(),
        earliest: earliest(from_server),
        start: start(from, from_server).or(next_offset.filter(|_| messages.is_empty())),
        next: next_offset,
        messages,
        up_to_date: is_true(from_server, headers::STREAM_UP_TO_DATE),
        closed: is_true(from_server, headers::STREAM_CLOSED),
        etag: text(from_server, "etag").map(str::to_owned),
        ended: Some(Ended::Server),
        garbage: garbage + u64::from(next.is_err()),
        ..Answer::default()
    })
}

fn start(from: From, headers: &HeaderMap) -> Option<u64> {
    match from {
        From::Start => earliest(headers).or(Some(0)),
        From::At(position) => Some(position),
        From::Now => None,
    }
}

/// A control event.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Control {
    pub(crate) stream_next_offset: String,
    #[serde(default)]
    pub(crate) up_to_date: bool,
    #[serde(default)]
    stream_closed: bool,
}

/// The event `trimmed`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trimmed {
    stream_earliest_offset: String,
}

async fn listen(
    http: &mut Http,
    stream: &str,
    from: From,
    request: http::Request<Full<Bytes>>,
    cut: Cut,
) -> Result<Answer, Failure> {
    let ends_at = Instant::now() + cut.after;
    let response = http.open(request).await?;
    let status = response.status();
    let (head, mut body) = response.into_parts();
    if !status.is_success() {
        let bytes = timeout_at(Instant::now() + http.timeout(), body.collect()).await;
        let bytes = bytes.ok().and_then(Result::ok).map(http_body_util::Collected::to_bytes);
        return Err(refusal(status.as_u16(), &head.headers, &bytes.unwrap_or_default()));
    }
    let mut received = Received {
        format: Format::of(stream),
        is_base64: text(&head.headers, headers::STREAM_SSE_DATA_ENCODING) == Some("base64"),
        answer: Answer {
            status: status.as_u16(),
            earliest: earliest(&head.headers),
            start: start(from, &head.headers),
            ..Answer::default()
        },
    };
    let mut parser = Parser::default();
    let mut left = cut.bytes;
    let ended = loop {
        match timeout_at(ends_at, body.frame()).await {
            Err(_) => break Ended::Client,
            Ok(None) => break Ended::Server,
            Ok(Some(Err(_))) => break Ended::Broken,
            Ok(Some(Ok(frame))) => {
                let data = frame.into_data().unwrap_or_default();
                let taken = data.len().min(left);
                left -= taken;
                parser.read(&data[..taken], |event| received.take(event));
                if left == 0 {
                    break Ended::Client;
                }
            }
        }
    };
    let mut answer = received.answer;
    answer.ended = Some(ended);
    answer.start = answer.start.or(answer.next.filter(|_| answer.messages.is_empty()));
    Ok(answer)
}

/// The response so far.
struct Received {
    format: Format,
    is_base64: bool,
    answer: Answer,
}

impl Received {
    fn take(&mut self, event: Event<'_>) {
        match event.kind {
            b"data" => self.data(event.data),
            b"control" => self.control(event.data),
            b"trimmed" => self.trimmed(event.data),
            _ => self.answer.garbage += 1,
        }
    }

    fn data(&mut self, data: &[u8]) {
        let bytes = match self.is_base64 {
            true => STANDARD.decode(data).unwrap_or_else(|_| vec![0]),
            false => data.to_vec(),
        };
        let (messages, garbage) = decode(self.format, &bytes);
        // Each data event needs its control event before the next one. After two data events in a row, both stay
        // unconfirmed.
        self.answer.unconfirmed.extend(messages);
        self.answer.garbage += garbage;
    }

    fn trimmed(&mut self, data: &[u8]) {
        let event = serde_json::from_slice::<Trimmed>(data).ok();
        match event.and_then(|event| Offset::parse(&event.stream_earliest_offset).ok()) {
            Some(earliest) => self.answer.overtaken = Some(earliest.position()),
            None => self.answer.garbage += 1,
        }
    }

    fn control(&mut self, data: &[u8]) {
        let answer = &mut self.answer;
        let control = serde_json::from_slice::<Control>(data).ok();
        let offset = control
            .as_ref()
            .and_then(|control| Offset::parse(&control.stream_next_offset).ok());
        let (Some(control), Some(offset)) = (control, offset) else {
            answer.garbage += 1;
            return;
        };
        if let Some(before) = answer.next {
            answer.marks.push((answer.messages.len() as u64, before));
        }
        // A reader from `now` learns its offset from the first control event.
        if answer.start.is_none() && answer.unconfirmed.is_empty() {
            answer.start = Some(offset.position());
        }
        answer.messages.append(&mut answer.unconfirmed);
        answer.next = Some(offset.position());
        answer.up_to_date = control.up_to_date;
        answer.closed |= control.stream_closed;
    }
}
