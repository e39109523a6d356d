//! `POST /v1/bulk`: one request that appends to many streams, or reads them.
//!
//! | file | contents |
//! |---|---|
//! | `parse` | the body as a list of items |
//! | `run` | serves the items concurrently, and those of one stream in order |
//! | `results` | the response, with a line for each item |
//!
//! Invariants:
//! - No item begins before the whole body has arrived and was parsed.
//! - An item passes the same admission and handler as a single request, so no rule of appends or reads is repeated here.
//! - An item waits only for earlier items of its stream: not for other streams, nor for the client to read results.

pub(crate) mod parse;
pub(crate) mod results;
mod run;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::BoxFuture;
use http::HeaderMap;
use http::request::Parts;
use weir_auth::{Right, Use};
use weir_budget::Reservation;
use weir_protocol::ContentType;

use self::parse::Item;
use self::run::Run;
use super::front_end::FrontEnd;
use crate::admission::body::{BodyLimits, Incoming};
use crate::request::{self, conditions};
use crate::response::body_error::BodyError;
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

/// The largest body. Every item waits for all of it, so a large message belongs in a request of its own.
const MAX_BODY_BYTES: u64 = 1024 * 1024;

/// The prefixes of the headers that say how a stream is written.
const STREAM_HEADER_PREFIXES: [&str; 3] = ["producer-", "stream-", "weir-"];

/// The future is boxed, as the items pass through the front end again.
pub(crate) fn handle<'a>(
    front_end: &'a FrontEnd,
    app: &'a App,
    parts: &'a Parts,
    body: Body,
) -> BoxFuture<'a, Response> {
    Box::pin(async move {
        let mut body = Incoming::new(parts, body);
        match begin(front_end, app, parts, &mut body).await {
            Ok(run) => results::respond(app, parts, run).await,
            Err(problem) => {
                let problem = count_refused(app, body.received_bytes(), problem);
                body.linger();
                problem.into_response()
            }
        }
    })
}

async fn begin(front_end: &FrontEnd, app: &App, parts: &Parts, body: &mut Incoming) -> Result<Run, Problem> {
    if let Some(session) = app.session() {
        // A client that may do nothing here gets no memory for a body.
        session.ranges(Right::Read).or_else(|_| session.ranges(Right::Append))?;
    }
    check_headers(&parts.headers)?;
    let (items, reservation) = receive(app, body).await?;
    let run = Run::begin(front_end, app, parts, items, reservation);
    Ok(run.map_err(BodyError::from)?)
}

fn check_headers(headers: &HeaderMap) -> Result<(), Problem> {
    request::refuse_content_encoding(headers)?;
    conditions::of_change(headers)?;
    for name in headers.keys().map(http::HeaderName::as_str) {
        if STREAM_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            let detail = format!("{name} has no effect on a bulk request: each item has its own headers");
            return Err(Problem::new(Code::InvalidBulk, detail));
        }
    }
    // A page of another site can send other types without a CORS preflight.
    let content_type = request::header(headers, "content-type")?.unwrap_or_default();
    if !ContentType::parse(content_type).is_ok_and(|content_type| content_type.is_json()) {
        let detail = "send a bulk request with Content-Type: application/json";
        return Err(Problem::new(Code::InvalidBulk, detail));
    }
    Ok(())
}

async fn receive(app: &App, body: &mut Incoming) -> Result<(Vec<Item>, Reservation), Problem> {
    let limits = BodyLimits {
        max_bytes: app.settings.max_body_bytes.min(MAX_BODY_BYTES),
        // Each item counts its own bytes against the client's limit.
        session: None,
        ..app.body_limits()
    };
    let received = body.receive(limits).await?;
    let (items, reservation) = bodies::parse(app, received, |body| parse::items(body)).await;
    Ok((items?, reservation))
}

/// Counts a request whose items were not served, and so have not counted. Beyond a limit, the client gets that limit's error.
fn count_refused(app: &App, bytes: u64, problem: Problem) -> Problem {
    let Some(session) = app.session() else { return problem };
    let counted = session
        .spend(Use::Request)
        .and_then(|()| session.spend(Use::Bytes(bytes)));
    match counted {
        Ok(()) => problem,
        Err(limit) => limit.into(),
    }
}
