//! POST: append, close, or both in one step (protocol sections 5.2 and 5.3).

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use weir_budget::Reservation;
use weir_protocol::validity::prior_failure;
use weir_protocol::{
    Append, Appended, Consistency, ContentType, Offset, Payload, ProducerHeaders, StreamName, StreamSeq, WriteOptions,
    headers,
};

use super::{framing, retention, trim, writer_timeout};
use crate::admission::body::Incoming;
use crate::request::{self, Fields, conditions};
use crate::response;
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

pub(crate) async fn handle(app: &App, parts: &mut Parts, body: Body) -> Response {
    let mut body = Incoming::new(parts, body);
    match append(app, parts, &mut body).await {
        Ok(response) => response,
        Err(problem) => {
            body.linger();
            problem.into_response()
        }
    }
}

async fn append(app: &App, parts: &mut Parts, body: &mut Incoming) -> Result<Response, Problem> {
    let name = request::stream_name(&parts.uri)?;
    let result = match append_to(app, &name, parts, body).await {
        // A writer that lost to another one gets the stream's tail, so that it can continue reading from there.
        Err(problem) if problem.is(Code::StreamSeqRegression) => {
            let stream = app.streams().head(&app.client, &name, Consistency::Linearizable).await;
            Err(match stream {
                Ok(stream) => problem.with_text(headers::STREAM_NEXT_OFFSET, &stream.next_offset),
                Err(_) => problem,
            })
        }
        // Boxed, so that it does not enlarge the future of every append.
        Err(problem) if problem.is(Code::StreamClosed) => {
            Err(Box::pin(writer_timeout::explain_close(app, &name, problem)).await)
        }
        Err(problem) if parts.headers.contains_key(headers::PRODUCER_ID) => Err(problem.for_producer()),
        result => result,
    };
    result.map_err(|problem| with_producer_sequence(problem, &parts.headers).about(&name))
}

/// Official clients take every 409 for a gap in a producer's sequence. Without these headers they wait for earlier
/// batches, which are done, and send the refused one again for ever. With them, their `flush` fails.
fn with_producer_sequence(problem: Problem, headers: &HeaderMap) -> Problem {
    let sequence = request::header(headers, headers::PRODUCER_SEQ).ok().flatten();
    let sequence = sequence.and_then(|text| text.parse::<u64>().ok());
    let is_other_conflict = problem.status() == StatusCode::CONFLICT && !problem.is(Code::ProducerGap);
    match sequence {
        Some(sequence) if is_other_conflict => problem
            .with_text(headers::PRODUCER_EXPECTED_SEQ, &sequence)
            .with_text(headers::PRODUCER_RECEIVED_SEQ, &sequence),
        _ => problem,
    }
}

async fn append_to(app: &App, name: &StreamName, parts: &mut Parts, body: &mut Incoming) -> Result<Response, Problem> {
    let fields = Fields::from(&parts.headers);
    writer_timeout::refuse_start(fields)?;
    if let Some(before) = request::header(fields, headers::WEIR_TRIM_BEFORE)? {
        request::refuse_snapshot(fields)?;
        writer_timeout::refuse_keep_alive(fields)?;
        // Boxed, so that it does not enlarge the future of every append.
        return Box::pin(trim::handle(app, name, before, &parts.headers, body)).await;
    }
    let mut options = WriteOptions::from(conditions::of_change(fields)?);
    options.is_snapshot = request::is_snapshot(fields)?;
    if options.is_snapshot && options.precondition.tail.is_none() {
        let detail = "Weir-Snapshot needs Stream-Expected-Offset, with the offset up to which the snapshot sums up the \
                      stream. Otherwise it could hide a message of another writer";
        return Err(Problem::new(Code::InvalidHeader, detail));
    }
    let mut append = parse(fields)?;
    app.check_append(name, &append)?;
    retention::refuse_change(app, name, fields).await?;
    writer_timeout::refuse_change(app, name, fields).await?;
    let is_keep_alive = writer_timeout::is_keep_alive(fields)?;
    let received = bodies::receive(app, body).await?;
    if is_keep_alive {
        writer_timeout::check_keep_alive(&append, &received.0)?;
    }
    if received.0.is_empty() {
        if options.is_snapshot {
            return Err(Problem::new(
                Code::EmptyBody,
                "a request with Weir-Snapshot must have the snapshot in its body",
            ));
        }
        if !is_keep_alive && append.check_content().is_err() {
            let problem = Problem::new(
                Code::EmptyBody,
                "only a request with Stream-Closed: true may have no body",
            );
            return Err(preferred_error(app, name, &parts.headers, problem).await);
        }
    } else {
        let framed = frame(app, fields, received).await;
        let (content_type, payload) = match framed {
            Ok(framed) => framed,
            Err(problem) => return Err(preferred_error(app, name, &parts.headers, problem).await),
        };
        append.content_type = Some(content_type);
        append.payload = payload;
    }
    let closes_only = append.payload.is_empty();
    let end = conditional_end(options.precondition.tail, &append.payload);
    // A producer bounds its own batches, and the official one never retries a 429. A refused keep-alive may cost its stream.
    let may_refuse = append.producer.is_none() && !closes_only && !append.close;
    let admitted = if may_refuse {
        app.gate.admit_append(&app.client, &parts.extensions)?
    } else {
        None
    };
    let appended = app.streams().append(&app.client, name, append, options).await?;
    if let Some(admitted) = admitted {
        admitted.succeed();
    }
    let mut response = respond(&appended.result, closes_only, end, std::mem::take(&mut parts.headers));
    response::set_incarnation(response.headers_mut(), appended.incarnation);
    Ok(response)
}

/// Parses everything but the body and its type.
fn parse(headers: Fields<'_>) -> Result<Append, Problem> {
    request::refuse_content_encoding(headers)?;
    let producer = ProducerHeaders::parse(
        request::header(headers, headers::PRODUCER_ID)?,
        request::header(headers, headers::PRODUCER_EPOCH)?,
        request::header(headers, headers::PRODUCER_SEQ)?,
    )
    .map_err(|error| Problem::of(Code::InvalidProducer, &error))?;
    let stream_seq = request::header(headers, headers::STREAM_SEQ)?
        .map(StreamSeq::new)
        .transpose()
        .map_err(|error| Problem::of(Code::InvalidStreamSeq, &error))?;
    Ok(Append {
        content_type: None,
        payload: Payload::empty(),
        close: request::stream_closed(headers),
        stream_seq,
        producer,
    })
}

/// Parses the content type and splits the body. Only an append with a body gets here: a close without one succeeds
/// whatever type a client library attaches to it. The append itself compares the type with the stream's, after it has
/// checked that the stream is open.
async fn frame(app: &App, headers: Fields<'_>, body: (Bytes, Reservation)) -> Result<(ContentType, Payload), Problem> {
    let content_type = request::header(headers, "content-type")?
        .filter(|text| !text.is_empty())
        .ok_or_else(|| Problem::new(Code::MissingContentType, "send the stream's Content-Type"))?;
    let content_type =
        ContentType::parse(content_type).map_err(|error| Problem::of(Code::InvalidContentType, &error))?;
    let payload = framing::frame(app, &content_type, headers, body).await?;
    if payload.is_empty() {
        return Err(Problem::new(
            Code::EmptyJsonArray,
            "each element of the array becomes a message, so send at least one element",
        ));
    }
    Ok((content_type, payload))
}

/// Chooses the error to report when a body is invalid. It is framed before the stream is looked up, as the write
/// itself checks the stream. But the protocol puts other errors first (section 5.2): the stream does not exist, is
/// closed, or has another type.
async fn preferred_error(app: &App, name: &StreamName, headers: &HeaderMap, problem: Problem) -> Problem {
    let stream = match app.streams().head(&app.client, name, Consistency::Linearizable).await {
        Ok(stream) => stream,
        Err(error) => return error.into(),
    };
    let given = request::header(headers, "content-type").ok().flatten();
    let given = given.and_then(|text| ContentType::parse(text).ok());
    prior_failure(&stream, given.as_ref()).map_or(problem, Problem::from)
}

/// Where an append with a body ends if it is stored at its expected offset.
fn conditional_end(expected: Option<Offset>, payload: &Payload) -> Option<Offset> {
    if payload.is_empty() {
        return None;
    }
    expected?.checked_add(payload.stored_bytes())
}

/// 204, or 200 when a producer's data is new (protocol section 5.2.1).
fn respond(appended: &Appended, closes_only: bool, end: Option<Offset>, request: HeaderMap) -> Response {
    let fresh = appended.producer.is_some_and(|producer| !producer.duplicate);
    let status = if fresh && !closes_only {
        StatusCode::OK
    } else {
        StatusCode::NO_CONTENT
    };
    let mut response = response::reusing(status, request);
    let headers = response.headers_mut();
    response::no_store(headers);
    response::set_next_offset(headers, appended.next_offset);
    response::set_true(headers, headers::STREAM_CLOSED, appended.closed);
    if let Some(producer) = &appended.producer {
        response::set(headers, headers::PRODUCER_EPOCH, &producer.epoch);
        response::set(headers, headers::PRODUCER_SEQ, &producer.highest_seq);
        // A duplicate's next offset is the tail, which may be further on. Only its producer headers identify it, so a request
        // that differs from its first attempt could yield an offset that does not exist.
        if let Some(end) = end
            && producer.duplicate
            && end <= appended.next_offset
        {
            response::set(
                headers,
                headers::WEIR_END_OFFSET,
                &end.with_tag(appended.next_offset.tag()),
            );
        }
    }
    response
}
