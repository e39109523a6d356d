//! The middleware around every request and its response.

use axum::response::{IntoResponse, Response};
use http::header::{
    ALLOW, CONNECTION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, HOST, TRANSFER_ENCODING, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Version};
use tokio::time::Instant;

use super::front_end::FrontEnd;
use super::pipeline::Call;
use crate::authentication::callers;
use crate::connection::fragment::FragmentDropped;
use crate::observe;
use crate::request::route::{Route, STREAM_METHODS};
use crate::response::problem::{Code, Problem};
use crate::response::{self, chunks, cors};

/// The longest request target (path and query), in bytes. It has room for two names of the largest size, in `prefix`
/// and `after`, with every byte percent-encoded.
const MAX_TARGET_BYTES: usize = 8 * 1024;

/// Passes a valid request on, and adds the common headers to every response.
pub(super) async fn pass(front_end: &FrontEnd, call: &mut Call) -> Response {
    let common = &front_end.common;
    let request = &call.parts;
    let operation = call.operation;
    let started = Instant::now();
    let is_client_port = !common.settings.is_admin_port;
    let pending = is_client_port.then(|| common.request_metrics.begin(operation, started));
    let is_head = request.method == Method::HEAD;
    let is_http_1 = request.version < Version::HTTP_2;
    let keeps_connection = is_head && request.version == Version::HTTP_11;
    observe::note_operation(request, operation);
    let origin = common.cors.allowed_origin(&request.headers);
    let may_embed = callers::may_embed(&common.settings, &common.cors, &request.headers);
    let is_read = request.method == Method::GET;
    let is_preflight = request.method == Method::OPTIONS;
    let refusal = match refuse(request) {
        Some(problem) => Some(problem.into_response()),
        // A preflight succeeds for every page, which can then read why its request is refused.
        None if is_preflight || !is_client_port => None,
        None => callers::refuse(&common.settings, &common.cors, request).map(|problem| {
            call.route.refuse(match request.method {
                Method::HEAD => problem.without_body(),
                _ if request.headers.contains_key(weir_protocol::headers::PRODUCER_ID) => problem.for_producer(),
                _ => problem,
            })
        }),
    };
    let mut response = match refusal {
        Some(refusal) => {
            call.linger();
            refusal
        }
        None if is_preflight => preflight(&request.headers),
        None => front_end.serve(call).await,
    };
    if is_head || matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        *response.body_mut() = chunks::none();
        // `dispatch` has set the length of the dropped body, except for an append.
        if !matches!(call.route, Route::Append) {
            response.headers_mut().remove(CONTENT_LENGTH);
        }
    }
    if keeps_connection {
        // Without this or a length, Node.js closes the connection after a HEAD, which its client sends before each append.
        let keep_alive = const { HeaderValue::from_static("keep-alive") };
        response.headers_mut().entry(CONNECTION).or_insert(keep_alive);
    }
    // Keeps browsers from guessing another content type.
    let nosniff = const { HeaderValue::from_static("nosniff") };
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, nosniff);
    if is_read && is_client_port {
        // A stream may hold a page, which must not run in the origin of an application that forwards to this port.
        let sandbox = const { HeaderValue::from_static("sandbox") };
        response.headers_mut().entry(CONTENT_SECURITY_POLICY).or_insert(sandbox);
    }
    let status = response.status();
    // A load balancer or a Kubernetes Service chooses a node per connection, so the retry needs a new one.
    if status == StatusCode::SERVICE_UNAVAILABLE && is_http_1 {
        response
            .headers_mut()
            .insert(CONNECTION, HeaderValue::from_static("close"));
    }
    tracing::debug!(
        operation = operation.label(),
        status = status.as_u16(),
        elapsed = ?started.elapsed(),
        "answered"
    );
    if is_client_port {
        common.cors.add_headers(origin, may_embed, response.headers_mut());
    }
    if let Some(pending) = pending {
        pending.finish(status);
    }
    response
}

/// Checks that apply to every operation.
fn refuse(request: &Parts) -> Option<Problem> {
    let target = request.uri.path_and_query().map_or(0, |target| target.as_str().len());
    if target > MAX_TARGET_BYTES {
        let detail = format!("path and query may have at most {MAX_TARGET_BYTES} bytes together");
        return Some(Problem::new(Code::TargetTooLong, detail));
    }
    if request.extensions.get::<FragmentDropped>().is_some() {
        let detail = "the path or query contains '#': write it as %23 if it is part of a name";
        return Some(Problem::new(Code::InvalidTarget, detail));
    }
    let mut hosts = 0;
    let mut has_other_coding = false;
    // One pass is cheaper than two lookups.
    for (name, value) in &request.headers {
        match *name {
            HOST => hosts += 1,
            TRANSFER_ENCODING => has_other_coding |= names_other_coding(value),
            _ => {}
        }
    }
    if has_other_coding {
        let detail = "send the body with Transfer-Encoding: chunked alone, or with a Content-Length";
        return Some(Problem::new(Code::UnsupportedTransferEncoding, detail).closing_connection(request.version));
    }
    // RFC 9112 section 3.2. HTTP/2 has the host in the target, and HTTP/1.0 may omit it.
    if hosts > 1 || (hosts == 0 && request.version == Version::HTTP_11) {
        return Some(Problem::new(Code::InvalidHost, "send one Host header"));
    }
    None
}

/// Whether a header names a transfer coding besides `chunked`, the only one that the server decodes.
fn names_other_coding(value: &HeaderValue) -> bool {
    let codings = value.as_bytes().split(|byte| *byte == b',');
    codings
        .map(<[u8]>::trim_ascii)
        .any(|coding| !coding.is_empty() && !coding.eq_ignore_ascii_case(b"chunked"))
}

/// The response to a CORS preflight.
fn preflight(request: &HeaderMap) -> Response {
    let mut response = response::empty(StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static(STREAM_METHODS));
    cors::preflight(request, STREAM_METHODS, headers);
    response
}
