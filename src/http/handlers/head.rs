//! HEAD (protocol section 5.5).

use axum::response::Response;
use http::StatusCode;
use http::request::Parts;
use weir_protocol::{Consistency, Described, Incarnation, Lifetime, StreamMetadata, StreamName, headers};

use crate::request::{self, Query, conditions};
use crate::response;
use crate::response::problem::Problem;
use crate::state::App;

pub(crate) async fn handle(app: &App, request: &Parts) -> Result<Response, Problem> {
    let name = request::stream_name(&request.uri)?;
    let consistency = request::consistency(&request.headers, &Query::of(&request.uri))?;
    let expected = conditions::incarnation(&request.headers)?;
    let result = head(app, &name, consistency, expected).await;
    result.map_err(|problem| problem.about(&name).without_body())
}

async fn head(
    app: &App,
    name: &StreamName,
    consistency: Consistency,
    expected: Option<Incarnation>,
) -> Result<Response, Problem> {
    let mut metadata = app.streams().head(&app.client, name, consistency).await?;
    // A lagging replica may still have the previous incarnation.
    if consistency == Consistency::Eventual && conditions::check_incarnation(expected, metadata.incarnation).is_err() {
        metadata = app.streams().head(&app.client, name, Consistency::Linearizable).await?;
    }
    conditions::check_incarnation(expected, metadata.incarnation)?;
    Ok(respond(&metadata))
}

/// A fork looks like any other stream here.
fn respond(metadata: &Described<StreamMetadata>) -> Response {
    let mut response = response::empty(StatusCode::OK);
    let headers = response.headers_mut();
    response::no_store(headers);
    response::set_incarnation(headers, Some(metadata.incarnation));
    response::set_content_type(headers, &metadata.content_type);
    response::set(headers, headers::STREAM_NEXT_OFFSET, &metadata.next_offset);
    response::set_true(headers, headers::STREAM_CLOSED, metadata.closed);
    response::describe(headers, metadata);
    if let Some(bytes) = metadata.window.retention.bytes {
        response::set(headers, headers::WEIR_RETAIN_BYTES, &bytes);
    }
    if let Some(seconds) = metadata.window.retention.seconds {
        response::set(headers, headers::WEIR_RETAIN_SECONDS, &seconds);
    }
    if let Some(seconds) = metadata.writer_timeout {
        response::set(headers, headers::WEIR_WRITER_TIMEOUT, &seconds);
    }
    match metadata.lifetime {
        Lifetime::Forever => {}
        Lifetime::Ttl(seconds) => response::set(headers, headers::STREAM_TTL, &seconds),
        Lifetime::ExpiresAt(at) => response::set(headers, headers::STREAM_EXPIRES_AT, &at.to_rfc3339()),
    }
    response
}
