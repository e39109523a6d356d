//! `/v1/import/{name}`: POST adds a part to an import, and DELETE cancels it. This is Weir's own extension.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use weir_protocol::import::{IMPORT_ROOT, MAX_ID_BYTES, Part};
use weir_protocol::reason::Mismatch;
use weir_protocol::{CreateError, History, Offset, WriteError, headers};

use super::{create, framing, retention, writer_timeout};
use crate::admission::body::Incoming;
use crate::request::{self, conditions};
use crate::response;
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

/// Headers of other writes, on whose effect their sender would rely.
const UNSUPPORTED: [&str; 10] = [
    "if-match",
    headers::PRODUCER_ID,
    headers::STREAM_SEQ,
    headers::STREAM_EXPECTED_OFFSET,
    headers::STREAM_FORKED_FROM,
    headers::STREAM_FORK_OFFSET,
    headers::STREAM_FORK_SUB_OFFSET,
    headers::WEIR_TRIM_BEFORE,
    headers::WEIR_KEEP_ALIVE,
    headers::WEIR_START_TIMEOUT,
];

pub(crate) async fn handle(app: &App, parts: &Parts, body: Body) -> Response {
    let mut body = Incoming::new(parts, body);
    match import(app, parts, &mut body).await {
        Ok(response) => response,
        Err(problem) => {
            body.linger();
            problem.into_response()
        }
    }
}

async fn import(app: &App, parts: &Parts, body: &mut Incoming) -> Result<Response, Problem> {
    let name = request::name_below(IMPORT_ROOT, &parts.uri)?;
    let mut part = parse(&parts.headers)?;
    app.check_import(&name)?;
    let received = bodies::receive(app, body).await?;
    part.payload = framing::frame(app, &part.content_type, (&parts.headers).into(), received).await?;
    if part.is_snapshot && part.payload.is_empty() {
        let detail = "a request with Weir-Snapshot must have the snapshot in its body";
        return Err(Problem::new(Code::EmptyBody, detail));
    }
    let is_first = part.offset == part.start;
    let creates = part.incarnation.is_none();
    let imported = app.streams().import(&app.client, &name, part).await;
    let imported = imported.map_err(|error| explain(error, is_first, creates).about(&name))?;
    let mut response = response::empty(if imported.result.is_finished {
        StatusCode::OK
    } else {
        StatusCode::ACCEPTED
    });
    let headers = response.headers_mut();
    response::no_store(headers);
    response::set_next_offset(headers, imported.result.next_offset);
    response::set_incarnation(headers, imported.incarnation);
    Ok(response)
}

/// A part has preconditions that its sender has not spelled out, so the usual details would mislead.
fn explain(error: WriteError<CreateError>, is_first: bool, creates: bool) -> Problem {
    let detail = match error {
        WriteError::Unmet(_) if !is_first => "there is no such import: it was finished or discarded, or never begun",
        WriteError::Unmet(_) if creates => "the stream already exists; to import into it, send its Stream-Incarnation",
        WriteError::Failed(CreateError::ConfigMismatch(Mismatch::SequenceNumbers)) => {
            let detail = "the stream's writers use Producer-Id or Stream-Seq, so a resend of the imported messages \
                 would be stored twice; use another name";
            return Problem::new(Code::StreamExists, detail);
        }
        error => return error.into(),
    };
    Problem::new(Code::PreconditionFailed, detail)
}

pub(crate) async fn cancel(app: &App, request: &Parts) -> Result<Response, Problem> {
    let name = request::name_below(IMPORT_ROOT, &request.uri)?;
    let id = parse_id(&request.headers)?;
    match app.streams().cancel_import(&app.client, &name, id).await {
        Ok(()) => {}
        Err(CreateError::ConfigMismatch(_)) => {
            let detail =
                "an import into a stream with messages or forks cannot be cancelled: finish it, or delete the stream";
            return Err(Problem::new(Code::StreamExists, detail));
        }
        Err(error) => return Err(Problem::from(error).about(&name)),
    }
    let mut response = response::empty(StatusCode::NO_CONTENT);
    response::no_store(response.headers_mut());
    Ok(response)
}

/// Parses everything but the body.
pub(crate) fn parse(headers: &HeaderMap) -> Result<Part, Problem> {
    if let Some(header) = UNSUPPORTED.into_iter().find(|header| headers.contains_key(*header)) {
        let detail = format!("an import does not support {header}");
        return Err(Problem::new(Code::InvalidHeader, detail));
    }
    let create = create::parse_without_fork(headers)?;
    let Some(content_type) = create.content_type else {
        return Err(Problem::new(Code::MissingContentType, "send the stream's Content-Type"));
    };
    let start = parse_offset(headers, headers::WEIR_IMPORT_START)?.unwrap_or(Offset::ZERO);
    let mut part = Part::new(parse_id(headers)?.to_owned(), start, content_type);
    part.incarnation = conditions::of_change(headers)?.incarnation;
    part.lifetime = create.lifetime;
    part.retention = retention::parse(headers.into())?;
    part.writer_timeout = writer_timeout::of_create(headers.into())?;
    let history = request::header(headers, headers::WEIR_IMPORT_HISTORY)?
        .map(History::parse)
        .transpose();
    part.history =
        history.map_err(|_| Problem::new(Code::InvalidHeader, "Weir-Import-History must list ascending offsets"))?;
    part.offset = parse_offset(headers, headers::WEIR_IMPORT_OFFSET)?.unwrap_or(start);
    part.is_snapshot = request::is_snapshot(headers.into())?;
    let invalid_flag = "Weir-Import-Last must be 'true' or 'false'";
    part.is_last = request::flag(headers.into(), headers::WEIR_IMPORT_LAST, invalid_flag)?;
    part.close = create.closed;
    if part.offset < start {
        let detail = "Weir-Import-Offset must not be before Weir-Import-Start";
        return Err(Problem::new(Code::InvalidOffset, detail));
    }
    if part.close && !part.is_last {
        let detail = "only the part with Weir-Import-Last can have Stream-Closed";
        return Err(Problem::new(Code::InvalidHeader, detail));
    }
    Ok(part)
}

fn parse_id(headers: &HeaderMap) -> Result<&str, Problem> {
    match request::header(headers, headers::WEIR_IMPORT_ID)? {
        Some(id) if (1..=MAX_ID_BYTES).contains(&id.len()) => Ok(id),
        _ => Err(Problem::new(
            Code::InvalidHeader,
            format!("send Weir-Import-Id, with 1 to {MAX_ID_BYTES} bytes"),
        )),
    }
}

fn parse_offset(headers: &HeaderMap, header: &'static str) -> Result<Option<Offset>, Problem> {
    let offset = request::header(headers, header)?.map(Offset::parse).transpose();
    offset.map_err(|error| Problem::new(Code::InvalidOffset, format!("{header}: {error}")))
}
