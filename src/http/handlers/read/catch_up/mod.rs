//! Responses with a stream's stored messages, of any length and in bounded memory (protocol section 5.6).
//!
//! The headers say where a response ends, so that is decided first. The bytes before an offset never change within an
//! incarnation, so the body can then be read chunk by chunk, without a transaction that spans the response.
//!
//! | file | contents |
//! |---|---|
//! | `extent` | where a response ends |
//! | `body` | reads a chunk whenever the client has received the previous one |
//! | `incarnation_reader` | bounded reads of one incarnation; counting messages backwards |

mod body;
mod extent;
mod incarnation_reader;

use axum::response::Response;
use http::Version;
use http::request::Parts;

use super::caching;
use super::query::ReadRequest;
use super::start::FirstRead;
use crate::admission::permit::ResponsePermit;
use crate::handlers::compress::compress;
use crate::response::problem::Problem;
use crate::response::{self, compression};
use crate::state::App;

pub(crate) use body::{buffered, pieces};
pub(crate) use extent::Limits;
pub(crate) use incarnation_reader::{IncarnationReader, RECREATED};

pub(crate) async fn handle(app: &App, request: &ReadRequest, parts: &Parts) -> Result<Response, Problem> {
    let permit = ResponsePermit::for_read(
        &app.client,
        &app.gate.responses,
        &parts.extensions,
        app.settings.max_read_bytes,
    );
    let (first, tail_end) = request.first_read(app, permit.bytes()).await?;
    let compresses = compression::is_worthwhile(&first.content_type);
    // HTTP/1.0, which nginx uses by default, ends a compressed body by closing the connection. An abort would look the same.
    let hides_abort = parts.version == Version::HTTP_10 && !first.at_tail;
    let mut response = respond(app, request, parts, (first, tail_end), permit).await?;
    if compresses {
        response::vary(response.headers_mut(), "accept-encoding");
        if !hides_abort {
            response = compress(&app.client, &app.gate.encoders, parts, response).await;
        }
    }
    Ok(response)
}

/// The response that begins with `first`, which was read under `permit`.
pub(crate) async fn respond(
    app: &App,
    request: &ReadRequest,
    parts: &Parts,
    (first, tail_end): FirstRead,
    mut permit: ResponsePermit,
) -> Result<Response, Problem> {
    app.spend(first.stored_bytes())?;
    let chunk_bytes = permit.bytes();
    permit.resize(first.stored_bytes())?;
    let extent = if first.at_tail || first.is_empty() {
        None
    } else {
        Some(Box::pin(extent::of(app, request, &first, tail_end, chunk_bytes)).await?)
    };
    let described = extent.as_ref().unwrap_or(&first);
    let caching = caching::of(app, request, described).await;
    let pieces = pieces(app, &first, permit).await;
    let body = || match &extent {
        Some(extent) => body::streamed(
            app,
            &request.name,
            &parts.extensions,
            &first,
            pieces,
            extent.next_offset,
        ),
        None => buffered(&first, pieces),
    };
    let mut response = response::data(
        app.settings.compat,
        described,
        request.range,
        caching,
        &parts.headers,
        body,
    );
    response::describe(response.headers_mut(), &first);
    request.set_start(response.headers_mut(), first.start);
    Ok(response)
}
