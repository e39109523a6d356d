//! Sends an operation of a history as a request, and translates the response.

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use http::{HeaderMap, Method, Request};
use http_body_util::Full;
use weir_protocol::{Offset, headers};

use super::http::{Http, Whole};
use super::payload::{Format, LINE_BYTES, decode, encode};
use super::{offsets, policy, queue, subscription};
use crate::history::{Answer, Consistency, Failure, From, MessageId, Op, Producer, Retain};

/// Limits the pages of one read, so that no reader runs forever.
const MAX_PAGES: u32 = 10_000;

/// Performs `op`. `live::perform` handles live reads.
///
/// # Errors
/// A refusal, or an unknown outcome. [`Failure::is_definite`] tells them apart.
pub(crate) async fn perform(http: &mut Http, op: &Op) -> Result<Answer, Failure> {
    let named = offsets::named_by(op);
    for _ in 0..offsets::ATTEMPTS {
        let sent = offsets::texts(http, &named);
        let result = attempt(http, op).await;
        if let Some(result) = offsets::settle(http, &named, &sent, result).await {
            return result;
        }
    }
    Err(offsets::outrun())
}

async fn attempt(http: &mut Http, op: &Op) -> Result<Answer, Failure> {
    let format = Format::of(op.stream());
    match op {
        Op::Create {
            messages,
            ttl_ms,
            expires_at_ms,
            close,
            ..
        } => {
            let mut request = put(op.stream());
            request = request.header("content-type", format.content_type());
            request = ending(lifetime(request, *ttl_ms), *expires_at_ms);
            write(http, closing(request, *close), format, messages).await
        }
        Op::Append {
            messages,
            producer,
            close,
            ..
        } => {
            let request = || {
                let request = post(op.stream()).header("content-type", format.content_type());
                produced_by(closing(request, *close), producer.as_ref())
            };
            if op.is_snapshot() {
                return write_snapshot(http, op.stream(), request, messages).await;
            }
            write(http, request(), format, messages).await
        }
        Op::AppendAt {
            messages,
            producer,
            expected,
            ..
        } => {
            let request = post(op.stream()).header("content-type", format.content_type()).header(
                headers::STREAM_EXPECTED_OFFSET,
                http.tags.offset(op.stream(), *expected),
            );
            write(http, produced_by(request, producer.as_ref()), format, messages).await
        }
        Op::Close { producer, .. } => {
            let request = produced_by(closing(post(op.stream()), true), producer.as_ref());
            write(http, request, format, &[]).await
        }
        Op::Delete { .. } => answer(http, request(Method::DELETE, op.stream(), ""), Bytes::new())
            .await
            .map(|whole| written(&whole)),
        Op::Head { .. } => {
            let whole = answer(http, request(Method::HEAD, op.stream(), ""), Bytes::new()).await?;
            Ok(written(&whole))
        }
        Op::Fork {
            source,
            at,
            sub,
            ttl_ms,
            ..
        } => {
            let mut request = put(op.stream()).header(
                headers::STREAM_FORKED_FROM,
                format!("/v1/stream/{}{source}", http.root()),
            );
            if let Some(at) = at {
                request = request.header(headers::STREAM_FORK_OFFSET, http.tags.offset(source, *at));
            }
            if let Some(sub) = sub {
                // The sub-offset counts messages in a JSON stream, and bytes in any other.
                let unit = match format {
                    Format::Json => 1,
                    Format::Lines => LINE_BYTES as u64,
                };
                request = request.header(headers::STREAM_FORK_SUB_OFFSET, (sub * unit).to_string());
            }
            let whole = answer(http, lifetime(request, *ttl_ms), Bytes::new()).await?;
            Ok(written(&whole))
        }
        Op::Read {
            from,
            consistency,
            max,
            if_none_match,
            ..
        } => {
            let pages = Pages {
                from: *from,
                consistency: *consistency,
                max: max.unwrap_or(1),
                if_none_match: if_none_match.as_deref(),
            };
            read(http, op.stream(), &pages).await
        }
        Op::FinalRead { .. } => {
            let pages = Pages {
                from: From::Start,
                consistency: Consistency::Eventual,
                max: MAX_PAGES,
                if_none_match: None,
            };
            read(http, op.stream(), &pages).await
        }
        Op::CreateRetaining { messages, retain, .. } => {
            let request = put(op.stream()).header("content-type", format.content_type());
            write(http, retaining(request, *retain), format, messages).await
        }
        Op::Trim { before, .. } => {
            let before = http.tags.start(op.stream(), before.map_or(From::Now, From::At));
            write(
                http,
                post(op.stream()).header(headers::WEIR_TRIM_BEFORE, before),
                format,
                &[],
            )
            .await
        }
        Op::SetPolicy(new) => policy::set(http, new).await,
        Op::DeletePolicy { prefix } => policy::delete(http, prefix).await,
        Op::Usage {} => policy::usage(http).await,
        Op::Live { .. } => Err(Failure::transport("not-a-single-request")),
        Op::Queue { subscription, request } => queue::perform(http, subscription, request).await,
        Op::Subscribe { .. }
        | Op::Inspect { .. }
        | Op::Claim { .. }
        | Op::Acknowledge { .. }
        | Op::Release { .. }
        | Op::Events { .. }
        | Op::Webhook { .. } => subscription::perform(http, op).await,
    }
}

type Builder = http::request::Builder;

/// A request for a stream whose name needs no encoding.
pub(crate) fn request(method: Method, stream: &str, query: &str) -> Builder {
    Request::builder()
        .method(method)
        .uri(format!("/v1/stream/{stream}{query}"))
        .header("host", "weir")
}

fn put(stream: &str) -> Builder {
    request(Method::PUT, stream, "")
}

fn post(stream: &str) -> Builder {
    request(Method::POST, stream, "")
}

fn closing(request: Builder, close: bool) -> Builder {
    match close {
        true => request.header(headers::STREAM_CLOSED, "true"),
        false => request,
    }
}

fn lifetime(request: Builder, ttl_ms: Option<u64>) -> Builder {
    match ttl_ms {
        Some(ms) => request.header(headers::STREAM_TTL, (ms / 1000).to_string()),
        None => request,
    }
}

fn ending(request: Builder, expires_at_ms: Option<u64>) -> Builder {
    let instant = expires_at_ms.and_then(|ms| DateTime::from_timestamp_millis(i64::try_from(ms).ok()?));
    match instant {
        Some(instant) => request.header(
            headers::STREAM_EXPIRES_AT,
            instant.to_rfc3339_opts(SecondsFormat::Millis, true),
        ),
        None => request,
    }
}

fn retaining(mut request: Builder, retain: Retain) -> Builder {
    if let Some(bytes) = retain.bytes {
        request = request.header(headers::WEIR_RETAIN_BYTES, bytes);
    }
    if let Some(seconds) = retain.seconds {
        request = request.header(headers::WEIR_RETAIN_SECONDS, seconds);
    }
    request
}

fn produced_by(request: Builder, producer: Option<&Producer>) -> Builder {
    match producer {
        Some(Producer { id, epoch, seq }) => request
            .header(headers::PRODUCER_ID, id)
            .header(headers::PRODUCER_EPOCH, epoch.to_string())
            .header(headers::PRODUCER_SEQ, seq.to_string()),
        None => request,
    }
}

/// Appends a snapshot wherever the tail is. A refusal names the tail, which a snapshot must expect.
async fn write_snapshot(
    http: &mut Http,
    stream: &str,
    request: impl Fn() -> Builder,
    messages: &[MessageId],
) -> Result<Answer, Failure> {
    let mut tail = 0;
    for _ in 0..offsets::ATTEMPTS {
        let request = request()
            .header(headers::WEIR_SNAPSHOT, "true")
            .header(headers::STREAM_EXPECTED_OFFSET, http.tags.offset(stream, tail));
        match write(http, request, Format::of(stream), messages).await {
            Err(failure) if failure.code == "offset-mismatch" => tail = failure.next.unwrap_or(0),
            result => return result,
        }
    }
    Err(offsets::outrun())
}

async fn write(http: &mut Http, request: Builder, format: Format, messages: &[MessageId]) -> Result<Answer, Failure> {
    let body = match messages {
        [] => Vec::new(),
        messages => encode(format, messages),
    };
    let has_body = !body.is_empty();
    let request = request.body(Bytes::from(body));
    let request = request.map_err(|_| Failure::transport("not-a-request"))?;
    let mut answer = written(&success(http.write(request).await?)?);
    // Only for a request with data does the status tell a duplicate from a new write.
    answer.duplicate &= has_body;
    Ok(answer)
}

/// Sends a request. Every status other than a success is a failure.
pub(super) async fn answer(http: &mut Http, request: Builder, body: Bytes) -> Result<Whole, Failure> {
    let request = request.body(Full::new(body));
    let request = request.map_err(|_| Failure::transport("not-a-request"))?;
    success(http.send(request).await?)
}

fn success(whole: Whole) -> Result<Whole, Failure> {
    let status = whole.head.status;
    if status.is_success() || status.as_u16() == 304 {
        return Ok(whole);
    }
    Err(refusal(status.as_u16(), &whole.head.headers, &whole.body))
}

/// Translates a refusal.
pub(super) fn refusal(status: u16, from: &HeaderMap, body: &[u8]) -> Failure {
    let problem: Option<serde_json::Value> = serde_json::from_slice(body).ok();
    let kind = problem.as_ref().and_then(|problem| match problem.get("error") {
        Some(error) => error.get("code")?.as_str(),
        None => problem.get("type")?.as_str(),
    });
    let code = kind.map_or("none", |kind| kind.trim_start_matches("urn:weir:problem:"));
    Failure {
        next: position(from).ok().flatten(),
        closed: is_true(from, headers::STREAM_CLOSED),
        epoch: number(from, headers::PRODUCER_EPOCH),
        expected: number(from, headers::PRODUCER_EXPECTED_SEQ),
        earliest: earliest(from),
        ..Failure::refusal(status, code)
    }
}

/// Translates the headers of a success.
pub(super) fn written(whole: &Whole) -> Answer {
    let from = &whole.head.headers;
    let next = position(from);
    Answer {
        status: whole.head.status.as_u16(),
        garbage: u64::from(next.is_err()),
        next: next.unwrap_or_default(),
        up_to_date: is_true(from, headers::STREAM_UP_TO_DATE),
        closed: is_true(from, headers::STREAM_CLOSED),
        duplicate: whole.head.status.as_u16() == 204 && from.contains_key(headers::PRODUCER_SEQ),
        etag: text(from, "etag").map(str::to_owned),
        epoch: number(from, headers::PRODUCER_EPOCH),
        seq: number(from, headers::PRODUCER_SEQ),
        earliest: earliest(from),
        snapshot: text(from, headers::STREAM_SNAPSHOT_OFFSET)
            .and_then(|text| Some(Offset::parse(text).ok()?.position())),
        retain: Retain {
            bytes: number(from, headers::WEIR_RETAIN_BYTES),
            seconds: number(from, headers::WEIR_RETAIN_SECONDS),
        },
        ..Answer::default()
    }
}

pub(crate) fn text<'a>(from: &'a HeaderMap, name: &str) -> Option<&'a str> {
    from.get(name)?.to_str().ok()
}

fn number(from: &HeaderMap, name: &str) -> Option<u64> {
    text(from, name)?.parse().ok()
}

pub(crate) fn is_true(from: &HeaderMap, name: &str) -> bool {
    text(from, name) == Some("true")
}

/// Parses `Stream-Next-Offset`, if there is one. An offset that Weir cannot have made is an error.
pub(crate) fn position(from: &HeaderMap) -> Result<Option<u64>, ()> {
    let Some(text) = text(from, headers::STREAM_NEXT_OFFSET) else {
        return Ok(None);
    };
    Offset::parse(text)
        .map(|offset| Some(offset.position()))
        .map_err(|_| ())
}

/// Parses `Stream-Earliest-Offset`, if there is one.
pub(crate) fn earliest(from: &HeaderMap) -> Option<u64> {
    let offset = Offset::parse(text(from, headers::STREAM_EARLIEST_OFFSET)?);
    offset.ok().map(Offset::position)
}

/// The parameters of a read over several pages.
struct Pages<'a> {
    from: From,
    consistency: Consistency,
    max: u32,
    if_none_match: Option<&'a str>,
}

/// Reads page after page, up to the tail or the page limit. They all count as one read, which observes the stream when it
/// reaches the tail: the tag comes from the first page, everything else from the last.
async fn read(http: &mut Http, stream: &str, pages: &Pages<'_>) -> Result<Answer, Failure> {
    let mut whole: Option<Answer> = None;
    let mut from = pages.from;
    for page in 0..pages.max {
        let tag = pages.if_none_match.filter(|_| page == 0);
        let answer = read_page(http, stream, from, pages.consistency, tag).await?;
        let (is_last, next) = (answer.up_to_date || answer.status == 304, answer.next);
        whole = Some(match whole.take() {
            None => answer,
            Some(before) => joined(before, answer),
        });
        match next {
            Some(next) if !is_last => from = From::At(next),
            _ => break,
        }
    }
    whole.ok_or_else(|| Failure::transport("no-page-wanted"))
}

async fn read_page(
    http: &mut Http,
    stream: &str,
    from: From,
    consistency: Consistency,
    if_none_match: Option<&str>,
) -> Result<Answer, Failure> {
    let eventual = match consistency {
        Consistency::Strong => "",
        Consistency::Eventual => "&consistency=eventual",
    };
    let query = format!("?offset={}{eventual}", http.tags.start(stream, from));
    let mut builder = request(Method::GET, stream, &query);
    if let Some(tag) = if_none_match {
        builder = builder.header("if-none-match", tag);
    }
    let whole = answer(http, builder, Bytes::new()).await?;
    let mut answer = written(&whole);
    answer.duplicate = false;
    let (messages, garbage) = match answer.status {
        304 => (Vec::new(), 0),
        _ => decode(Format::of(stream), &whole.body),
    };
    answer.messages = messages;
    answer.garbage += garbage;
    answer.start = match from {
        From::Start => answer.earliest.or(Some(0)),
        From::At(position) => Some(position),
        From::Now => answer.next,
    };
    Ok(answer)
}

fn joined(mut before: Answer, page: Answer) -> Answer {
    if let Some(offset) = before.next {
        before.marks.push((before.messages.len() as u64, offset));
    }
    before.messages.extend(page.messages);
    Answer {
        status: page.status,
        start: before.start,
        next: page.next,
        messages: before.messages,
        marks: before.marks,
        up_to_date: page.up_to_date,
        closed: page.closed,
        etag: before.etag,
        earliest: page.earliest,
        garbage: before.garbage + page.garbage,
        ..Answer::default()
    }
}
