//! A read that is an item of a bulk request: one chunk of whole messages, each with the offset at which it ends.

use std::io::Write as _;

use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use weir_budget::{Cost, compute};
use weir_protocol::{ReadResult, Run};

use super::query;
use crate::admission::permit::ResponsePermit;
use crate::response;
use crate::response::problem::Problem;
use crate::state::App;

/// What an offset takes in a result, with its quotes and its comma.
const OFFSET_BYTES: u64 = 36;

/// The fields with the messages, for the item's line. They keep the read's memory.
#[derive(Clone)]
pub(crate) struct MessageFields(pub(crate) Bytes);

pub(crate) async fn handle(app: &App, parts: &Parts) -> Result<Response, Problem> {
    let (_, request) = query::parse(parts)?;
    let max_bytes = app.settings.max_read_bytes.min(request.max_bytes);
    let mut permit = ResponsePermit::for_read(&app.client, &app.gate.responses, &parts.extensions, max_bytes);
    let first_read = request.first_read(app, permit.bytes()).await;
    let (read, _) = first_read.map_err(|problem| problem.about(&request.name))?;
    app.spend(read.stored_bytes())?;
    let messages: u64 = read.runs.iter().map(|run| run.lengths.len() as u64).sum();
    let bytes = read.stored_bytes() + messages * OFFSET_BYTES;
    permit.resize(bytes)?;

    let mut response = response::empty(StatusCode::OK);
    let headers = response.headers_mut();
    response::position(headers, read.next_offset, read.at_tail, read.at_end());
    response::set_incarnation(headers, Some(read.incarnation));
    response::set(headers, CONTENT_TYPE.as_str(), &read.content_type);
    let render = move || {
        let fields = message_fields(&read, bytes as usize);
        permit.force(fields.capacity() as u64);
        let mut fields = Bytes::from(fields);
        permit.held_by(std::slice::from_mut(&mut fields));
        MessageFields(fields)
    };
    let fields = compute(&app.client, Cost::parsing(bytes as usize), render).await;
    response.extensions_mut().insert(fields);
    Ok(response)
}

/// Writing to memory cannot fail.
fn message_fields(read: &ReadResult, capacity: usize) -> Vec<u8> {
    let messages = || read.runs.iter().flat_map(Run::messages);
    let mut out = Vec::with_capacity(capacity + 32);
    if read.content_type.is_json() {
        // A stored message ends with a comma. It can have line breaks only between its tokens.
        write_array(&mut out, "json", messages(), |out, message| {
            let value = message.strip_suffix(b",").unwrap_or(&message);
            out.extend(
                value
                    .iter()
                    .map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }),
            );
        });
    } else if read.content_type.is_sse_text() && messages().all(|message| str::from_utf8(&message).is_ok()) {
        write_array(&mut out, "text", messages(), |out, message| {
            let _ = serde_json::to_writer(out, &String::from_utf8_lossy(&message));
        });
    } else {
        write_array(&mut out, "base64", messages(), |out, message| {
            let _ = write!(out, "\"{}\"", STANDARD.encode(message));
        });
    }
    let lengths = read.runs.iter().flat_map(|run| &run.lengths);
    let ends = lengths.scan(read.start, |end, length| {
        *end = end.checked_add(u64::from(*length))?;
        Some(read.history.label(*end))
    });
    write_array(&mut out, "offsets", ends, |out, end| {
        let _ = write!(out, "\"{end}\"");
    });
    out
}

fn write_array<T>(out: &mut Vec<u8>, name: &str, items: impl Iterator<Item = T>, write: impl Fn(&mut Vec<u8>, T)) {
    let _ = write!(out, ",\"{name}\":[");
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}
