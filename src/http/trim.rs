//! POST with `Weir-Trim-Before`. It is no DELETE with a parameter, because a server that ignored that would delete the stream.

use axum::response::Response;
use http::{HeaderMap, StatusCode};
use weir_protocol::{ReadFrom, StreamName, headers};

use crate::app::App;
use crate::body::Incoming;
use crate::problem::{Code, Problem};
use crate::{admission, conditions, request, response, retention};

/// Headers that only an append or a close honours.
const OF_APPENDS: [&str; 4] = [
    headers::STREAM_SEQ,
    headers::PRODUCER_ID,
    headers::PRODUCER_EPOCH,
    headers::PRODUCER_SEQ,
];

pub(crate) async fn handle(
    app: &App,
    name: &StreamName,
    before: &str,
    headers: &HeaderMap,
    body: &mut Incoming,
) -> Result<Response, Problem> {
    let precondition = conditions::of_change(headers)?;
    let before = ReadFrom::parse(before)
        .map_err(|error| Problem::new(Code::InvalidOffset, format!("Weir-Trim-Before: {error}")))?;
    app.check_delete(name)?;
    retention::refuse_change(app, name, headers.into()).await?;
    let appends = request::stream_closed(headers) || OF_APPENDS.iter().any(|name| headers.contains_key(*name));
    if appends || !admission::receive(app, body).await?.0.is_empty() {
        return Err(misplaced());
    }
    let trimmed = app.streams.trim(name, before, precondition).await?;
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
