//! POST: append, close, or both in one step (protocol sections 5.2 and 5.3).

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::StatusCode;
use http::request::Parts;
use weir_budget::Reservation;
use weir_protocol::validity::prior_failure;
use weir_protocol::{
    Append, Consistency, ContentType, Offset, Payload, ProducerHeaders, StreamName, StreamSeq, WriteOptions, headers,
};

use super::receipt::Receipt;
use super::{framing, retention, trim, writer_timeout};
use crate::admission::body::Incoming;
use crate::connection::peer::Peer;
use crate::request::{self, Fields, conditions};
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

pub(crate) async fn handle(app: &App, parts: &mut Parts, body: Body) -> Response {
    let mut body = Incoming::new(parts, body);
    match append_or_trim(app, parts, &mut body).await {
        Ok(response) => response,
        Err(problem) => {
            body.linger();
            problem.into_response()
        }
    }
}

async fn append_or_trim(app: &App, parts: &mut Parts, body: &mut Incoming) -> Result<Response, Problem> {
    let name = request::stream_name(&parts.uri)?;
    let fields = Fields::from(&parts.headers);
    if fields.has(headers::WEIR_TRIM_BEFORE) {
        // Boxed, so that it does not enlarge the future of every append.
        let trimmed = Box::pin(trim::handle(app, &name, &parts.headers, body)).await;
        return trimmed.map_err(|problem| for_writer(problem, &name, fields));
    }
    let receipt = append(app, &name, fields, Peer::of(&parts.extensions), body).await?;
    Ok(receipt.respond(std::mem::take(&mut parts.headers)))
}

/// Checks and stores an append, whether it is a request or an item of one.
pub(crate) async fn append(
    app: &App,
    name: &StreamName,
    fields: Fields<'_>,
    peer: Option<&Peer>,
    body: &mut Incoming,
) -> Result<Receipt, Problem> {
    let problem = match check_and_store(app, name, fields, peer, body).await {
        Ok(receipt) => return Ok(receipt),
        // Boxed, so that it does not enlarge the future of every append.
        Err(problem) => Box::pin(with_stream_state(app, name, problem)),
    };
    Err(for_writer(problem.await, name, fields))
}

async fn with_stream_state(app: &App, name: &StreamName, problem: Problem) -> Problem {
    if problem.is(Code::StreamClosed) {
        return writer_timeout::explain_close(app, name, problem).await;
    }
    // A writer that lost to another one gets the stream's tail, so that it can continue reading from there.
    if problem.is(Code::StreamSeqRegression)
        && let Ok(stream) = app.streams().head(&app.client, name, Consistency::Linearizable).await
    {
        return problem.with_text(headers::STREAM_NEXT_OFFSET, &stream.next_offset);
    }
    problem
}

fn for_writer(mut problem: Problem, name: &StreamName, fields: Fields<'_>) -> Problem {
    if fields.has(headers::PRODUCER_ID) {
        problem = problem.for_producer();
    }
    with_producer_sequence(problem, fields).about(name)
}

/// Official clients take every 409 for a gap in a producer's sequence. Without these headers they wait for earlier
/// batches, which are done, and send the refused one again for ever. With them, their `flush` fails.
fn with_producer_sequence(problem: Problem, fields: Fields<'_>) -> Problem {
    let sequence = request::header(fields, headers::PRODUCER_SEQ).ok().flatten();
    let sequence = sequence.and_then(|text| text.parse::<u64>().ok());
    let is_other_conflict = problem.status() == StatusCode::CONFLICT && !problem.is(Code::ProducerGap);
    match sequence {
        Some(sequence) if is_other_conflict => problem
            .with_text(headers::PRODUCER_EXPECTED_SEQ, &sequence)
            .with_text(headers::PRODUCER_RECEIVED_SEQ, &sequence),
        _ => problem,
    }
}

async fn check_and_store(
    app: &App,
    name: &StreamName,
    fields: Fields<'_>,
    peer: Option<&Peer>,
    body: &mut Incoming,
) -> Result<Receipt, Problem> {
    writer_timeout::refuse_start(fields)?;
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
            return Err(Box::pin(preferred_error(app, name, fields, problem)).await);
        }
    } else {
        let framed = frame(app, fields, received).await;
        let (content_type, payload) = match framed {
            Ok(framed) => framed,
            Err(problem) => return Err(Box::pin(preferred_error(app, name, fields, problem)).await),
        };
        append.content_type = Some(content_type);
        append.payload = payload;
    }
    let has_body = !append.payload.is_empty();
    let conditional_end = conditional_end(options.precondition.tail, &append.payload);
    // A producer bounds its own batches, and the official one never retries a 429. A refused keep-alive may cost its stream.
    let may_refuse = append.producer.is_none() && has_body && !append.close;
    let admitted = if may_refuse {
        app.gate.admit_append(&app.client, peer)?
    } else {
        None
    };
    let written = app.streams().append(&app.client, name, append, options).await?;
    if let Some(admitted) = admitted {
        admitted.succeed();
    }
    Ok(Receipt {
        written,
        has_body,
        conditional_end,
    })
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
async fn preferred_error(app: &App, name: &StreamName, headers: Fields<'_>, problem: Problem) -> Problem {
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
