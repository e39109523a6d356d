//! PUT: create a stream or a fork (protocol sections 4.2 and 5.1).

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use weir_budget::Reservation;
use weir_protocol::name::STREAM_ROOT;
use weir_protocol::reason::Mismatch;
use weir_protocol::validity::check_fork_offsets;
use weir_protocol::{
    Consistency, ContentType, Create, CreateError, CreateStreamResult, Created, ForkRequest, HeadError, Lifetime,
    Offset, Payload, Precondition, ReadFrom, StreamName, WriteOptions, Written, headers,
};

use super::{framing, retention, trim, writer_timeout};
use crate::admission::body::Incoming;
use crate::request::alias::STREAM_ALIAS;
use crate::request::{self, conditions, parse_integer};
use crate::response;
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

pub(crate) async fn handle(app: &App, parts: &Parts, body: Body) -> Response {
    let mut body = Incoming::new(parts, body);
    match create(app, parts, &mut body).await {
        Ok(response) => response,
        Err(problem) => {
            body.linger();
            problem.into_response()
        }
    }
}

async fn create(app: &App, parts: &Parts, body: &mut Incoming) -> Result<Response, Problem> {
    let name = request::stream_name(&parts.uri)?;
    // Its sender would wait for wakes in vain.
    if parts.uri.path().contains("/__ds/subscriptions/") {
        let detail = format!(
            "this URL would create a stream, not a subscription: the application's base URL must end with {STREAM_ROOT}, \
             or with one of stream_roots. To create a stream of this name, write %5F_ds"
        );
        return Err(Problem::new(Code::InvalidName, detail));
    }
    let writer_timeout = writer_timeout::of_create((&parts.headers).into())?;
    let start_timeout = writer_timeout::start_of_create((&parts.headers).into())?;
    let created = create_at(app, &name, parts, body, writer_timeout, start_timeout).await;
    let created = created.map_err(|problem| problem.about(&name))?;
    let mut response = respond(app, parts, &name, &created.result);
    response::set_incarnation(response.headers_mut(), created.incarnation);
    // Tells the client that the headers were not ignored, as by another server.
    if let Some(seconds) = writer_timeout {
        response::set(response.headers_mut(), headers::WEIR_WRITER_TIMEOUT, &seconds);
    }
    if let Some(seconds) = start_timeout {
        response::set(response.headers_mut(), headers::WEIR_START_TIMEOUT, &seconds);
    }
    Ok(response)
}

async fn create_at(
    app: &App,
    name: &StreamName,
    parts: &Parts,
    body: &mut Incoming,
    writer_timeout: Option<u64>,
    start_timeout: Option<u64>,
) -> Result<Written<Created>, Problem> {
    trim::refuse(&parts.headers)?;
    request::refuse_snapshot((&parts.headers).into())?;
    let condition = conditions::of_create(&parts.headers)?;
    let precondition = Precondition {
        incarnation: conditions::incarnation(&parts.headers)?,
        tail: None,
    };
    let request = parse(app, name, &parts.headers)?;
    let mut options = WriteOptions::from(precondition);
    options.retention = retention::parse((&parts.headers).into())?;
    options.writer_timeout = writer_timeout;
    options.start_timeout = start_timeout;
    app.check_create(name, &request)?;
    let received = bodies::receive(app, body).await?;
    let source = request.fork.as_ref().map(|fork| fork.source.clone());
    let created = match frame(app, name, request, &parts.headers, received).await {
        Ok(create) => condition.check(app.streams().create(&app.client, name, create, options).await),
        Err(problem) => Err(problem),
    };
    created.map_err(|problem| problem.about_source(source.as_ref()))
}

/// Parses everything but the body.
fn parse(app: &App, name: &StreamName, headers: &HeaderMap) -> Result<Create, Problem> {
    let mut create = parse_without_fork(headers)?;
    create.fork = parse_fork(app, name, headers)?;
    Ok(create)
}

pub(super) fn parse_without_fork(headers: &HeaderMap) -> Result<Create, Problem> {
    request::refuse_content_encoding(headers)?;
    let content_type = request::header(headers, "content-type")?
        .filter(|text| !text.is_empty())
        .map(ContentType::parse)
        .transpose()
        .map_err(|error| Problem::of(Code::InvalidContentType, &error))?;
    let lifetime = Lifetime::parse(
        request::header(headers, headers::STREAM_TTL)?,
        request::header(headers, headers::STREAM_EXPIRES_AT)?,
    )
    .map_err(|error| Problem::of(Code::InvalidLifetime, &error))?;
    Ok(Create {
        content_type,
        lifetime,
        payload: Payload::empty(),
        closed: request::stream_closed(headers),
        fork: None,
    })
}

fn parse_fork(app: &App, name: &StreamName, headers: &HeaderMap) -> Result<Option<ForkRequest>, Problem> {
    let invalid = |detail: &'static str| Problem::new(Code::InvalidFork, detail);
    let offset = request::header(headers, headers::STREAM_FORK_OFFSET)?;
    let sub_offset = request::header(headers, headers::STREAM_FORK_SUB_OFFSET)?;
    let Some(source) = request::header(headers, headers::STREAM_FORKED_FROM)? else {
        return match (offset, sub_offset) {
            (None, None) => Ok(None),
            _ => Err(invalid(
                "Stream-Fork-Offset and Stream-Fork-Sub-Offset need Stream-Forked-From",
            )),
        };
    };
    let offset = offset.map(parse_fork_offset).transpose()?;
    let sub_offset = sub_offset.map_or(Ok(0), parse_sub_offset)?;
    check_fork_offsets(offset, sub_offset)
        .map_err(|_| invalid("Stream-Fork-Sub-Offset above 0 needs Stream-Fork-Offset"))?;
    Ok(Some(ForkRequest {
        source: parse_source(app, name, source)?,
        offset,
        sub_offset,
    }))
}

/// Parses the source's URL path as clients know it, or its path below the stream root.
fn parse_source(app: &App, fork: &StreamName, text: &str) -> Result<StreamName, Problem> {
    if text.contains("://") {
        let detail = "Stream-Forked-From: give only the path of the stream's URL, such as /v1/stream/a";
        return Err(Problem::new(Code::InvalidFork, detail));
    }
    let text = app.public_url.as_ref().map_or(text, |url| url.local_path(text));
    let below_root = text.strip_prefix(STREAM_ROOT).and_then(|rest| rest.strip_prefix('/'));
    let invalid =
        |cause: &dyn std::fmt::Display| Problem::new(Code::InvalidFork, format!("Stream-Forked-From: {cause}"));
    let root_of = |name: &StreamName| app.settings.roots.of(name.as_str());
    let full_name = below_root.or_else(|| text.strip_prefix(STREAM_ALIAS));
    let source = match (full_name, root_of(fork)) {
        (Some(full_name), _) => StreamName::from_url_path(full_name),
        (None, Some(root)) => {
            let relative = text.strip_prefix('/').unwrap_or(text);
            StreamName::from_url_path(&format!("{}/{relative}", root.path().to_url_path()))
        }
        (None, None) => StreamName::from_url_path(text),
    };
    let source = source.map_err(|error| invalid(&error))?;
    if root_of(&source) != root_of(fork) {
        return Err(invalid(
            &"a fork and its source must be below the same root in stream_roots",
        ));
    }
    Ok(source)
}

fn parse_fork_offset(text: &str) -> Result<Offset, Problem> {
    match ReadFrom::parse(text) {
        Ok(ReadFrom::At(offset)) => Ok(offset),
        Ok(ReadFrom::Start) => Ok(Offset::ZERO),
        // Without an offset, the fork starts at the tail, and the response says where that is.
        Ok(ReadFrom::Now) => Err(Problem::new(
            Code::InvalidFork,
            "omit Stream-Fork-Offset to fork at the source's tail",
        )),
        Err(error) => Err(Problem::new(Code::InvalidFork, format!("Stream-Fork-Offset: {error}"))),
    }
}

fn parse_sub_offset(text: &str) -> Result<u64, Problem> {
    parse_integer(text).ok_or_else(|| {
        Problem::new(
            Code::InvalidFork,
            "Stream-Fork-Sub-Offset must be a non-negative integer without leading zeros",
        )
    })
}

/// Frames the body. A fork without a content type inherits its source's, so this looks the source up first. The request
/// then contains that type, and the create itself checks it again.
async fn frame(
    app: &App,
    name: &StreamName,
    mut create: Create,
    headers: &HeaderMap,
    body: (Bytes, Reservation),
) -> Result<Create, Problem> {
    if body.0.is_empty() {
        return Ok(create);
    }
    let content_type = match (&create.content_type, &create.fork) {
        (Some(content_type), _) => content_type.clone(),
        (None, None) => ContentType::octet_stream(),
        (None, Some(fork)) => {
            let inherited = inherited_type(app, name, &fork.source).await?;
            create.content_type.insert(inherited).clone()
        }
    };
    match framing::frame(app, &content_type, headers.into(), body).await {
        Ok(payload) => create.payload = payload,
        Err(problem) => return Err(preferred_error(app, name, &content_type, problem).await),
    }
    Ok(create)
}

/// Chooses the error to report when framing fails. A stream of another type, or a deleted one that still holds the
/// name, comes before an invalid body.
async fn preferred_error(app: &App, name: &StreamName, content_type: &ContentType, problem: Problem) -> Problem {
    match app.streams().head(&app.client, name, Consistency::Linearizable).await {
        Ok(stream) if !stream.content_type.same_media_type(content_type) => {
            CreateError::ConfigMismatch(Mismatch::ContentType).into()
        }
        Err(HeadError::Gone) => CreateError::NameHeld.into(),
        Err(HeadError::Fault(fault)) => fault.into(),
        Ok(_) | Err(HeadError::NotFound) => problem,
    }
}

/// The content type that a fork of `source` inherits. If the source is gone, this request may still repeat an earlier
/// create; then `name` is that fork and has the type.
async fn inherited_type(app: &App, name: &StreamName, source: &StreamName) -> Result<ContentType, Problem> {
    let source_error = match app.streams().head(&app.client, source, Consistency::Linearizable).await {
        Ok(metadata) => return Ok(metadata.value.content_type),
        Err(HeadError::NotFound) => CreateError::SourceNotFound,
        Err(HeadError::Gone) => CreateError::SourceGone,
        Err(HeadError::Fault(fault)) => return Err(fault.into()),
    };
    match app.streams().head(&app.client, name, Consistency::Linearizable).await {
        Ok(metadata) => Ok(metadata.value.content_type),
        Err(HeadError::NotFound | HeadError::Gone) => Err(source_error.into()),
        Err(HeadError::Fault(fault)) => Err(fault.into()),
    }
}

fn respond(app: &App, parts: &Parts, name: &StreamName, created: &Created) -> Response {
    let mut response = response::empty(match created.status {
        CreateStreamResult::Created => StatusCode::CREATED,
        CreateStreamResult::AlreadyExists => StatusCode::OK,
    });
    let headers = response.headers_mut();
    response::no_store(headers);
    response::set_content_type(headers, &created.content_type);
    response::set(headers, headers::STREAM_NEXT_OFFSET, &created.next_offset);
    response::set_true(headers, headers::STREAM_CLOSED, created.closed);
    if created.status == CreateStreamResult::Created {
        let path = format!("{STREAM_ROOT}/{}", name.to_url_path());
        response::set(headers, "location", &app.absolute_url(parts, &path));
    }
    response
}
