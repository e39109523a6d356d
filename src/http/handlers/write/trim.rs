//! POST with `Weir-Trim-Before`. It is not a DELETE with a parameter, because a server that ignored the parameter
//! would delete the stream.

use axum::response::Response;
use http::{HeaderMap, StatusCode};
use weir_protocol::{ReadFrom, StreamName, headers};

use super::{retention, writer_timeout};
use crate::admission::body::Incoming;
use crate::request::{self, conditions};
use crate::response;
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

/// Headers that only an append or a close honours.
const APPEND_HEADERS: [&str; 4] = [
    headers::STREAM_SEQ,
    headers::PRODUCER_ID,
    headers::PRODUCER_EPOCH,
    headers::PRODUCER_SEQ,
];

pub(crate) async fn handle(
    app: &App,
    name: &StreamName,
    headers: &HeaderMap,
    body: &mut Incoming,
) -> Result<Response, Problem> {
    writer_timeout::refuse_start(headers.into())?;
    let before = request::header(headers, headers::WEIR_TRIM_BEFORE)?.unwrap_or_default();
    request::refuse_snapshot(headers.into())?;
    writer_timeout::refuse_keep_alive(headers.into())?;
    let precondition = conditions::of_change(headers)?;
    let before = ReadFrom::parse(before)
        .map_err(|error| Problem::new(Code::InvalidOffset, format!("Weir-Trim-Before: {error}")))?;
    app.check_delete(name)?;
    retention::refuse_change(app, name, headers.into()).await?;
    let has_append_headers =
        request::stream_closed(headers) || APPEND_HEADERS.iter().any(|name| headers.contains_key(*name));
    if has_append_headers {
        return Err(misplaced());
    }
    let (bytes, _) = bodies::receive(app, body).await?;
    if !bytes.is_empty() {
        return Err(misplaced());
    }
    let trimmed = app.streams().trim(&app.client, name, before, precondition).await?;
    let mut response = response::empty(StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    response::no_store(headers);
    response::set(headers, headers::STREAM_EARLIEST_OFFSET, &trimmed.result);
    response::set_incarnation(headers, trimmed.incarnation);
    Ok(response)
}

/// Refuses the header on another write, whose sender expects a trim.
pub(crate) fn refuse(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(headers::WEIR_TRIM_BEFORE) {
        Err(misplaced())
    } else {
        Ok(())
    }
}

fn misplaced() -> Problem {
    Problem::new(
        Code::InvalidHeader,
        "Weir-Trim-Before needs a POST of its own: without a body, Stream-Closed, Stream-Seq or producer headers",
    )
}
