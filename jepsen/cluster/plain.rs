//! Requests for streams that are no part of the history, because they are too large for it or outlive a forced new cluster.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use serde_json::Value;

use super::node::Node;
use crate::client::http::{Http, Whole};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A stream's bytes.
#[derive(Debug, Default)]
pub(crate) struct Content {
    /// Up to the tail, or to the first damaged range.
    pub(crate) start: Vec<u8>,
    /// After the last damaged range, if there is one.
    pub(crate) end: Option<Vec<u8>>,
}

/// Sends one request for a text stream. `target` is its name, with a query if needed.
///
/// # Errors
/// Why there was no complete response.
pub(crate) async fn send(
    node: &Node,
    method: Method,
    target: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<Whole, String> {
    let mut request = Request::builder().method(method).uri(format!("/v1/stream/{target}"));
    for (name, value) in [("host", "weir"), ("content-type", "text/plain")].iter().chain(headers) {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
    let response = Http::new(node.addresses.client, REQUEST_TIMEOUT).send(request).await;
    response.map_err(|failure| failure.code)
}

/// Reads a stream to its tail. Skips damaged ranges as the node advises.
///
/// # Errors
/// The first other failure.
pub(crate) async fn read(node: &Node, stream: &str) -> Result<Content, String> {
    let (mut content, mut offset) = (Content::default(), "-1".to_owned());
    loop {
        let Whole { head, body } = send(
            node,
            Method::GET,
            &format!("{stream}?offset={offset}"),
            &[],
            Bytes::new(),
        )
        .await?;
        let next = if head.status == StatusCode::OK {
            content
                .end
                .as_mut()
                .unwrap_or(&mut content.start)
                .extend_from_slice(&body);
            if head.headers.contains_key("stream-up-to-date") {
                return Ok(content);
            }
            let next = head.headers.get("stream-next-offset");
            next.and_then(|next| next.to_str().ok()).map(str::to_owned)
        } else {
            content.end = Some(Vec::new());
            next_intact_offset(&body)
        };
        offset = next.filter(|next| *next > offset).ok_or_else(|| {
            let text = String::from_utf8_lossy(&body[..body.len().min(300)]);
            format!("{} at {offset}: {text}", head.status)
        })?;
    }
}

/// The detail of the problem `data-damaged` ends with it.
fn next_intact_offset(body: &[u8]) -> Option<String> {
    let problem: Value = serde_json::from_slice(body).ok()?;
    let last_word = problem["detail"].as_str()?.rsplit(' ').next()?;
    (problem["type"] == "urn:weir:problem:data-damaged").then(|| last_word.to_owned())
}
