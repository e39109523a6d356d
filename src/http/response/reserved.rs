//! The response below `__ds` where subscriptions are not served, and to stream names that would lie there.

use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};

/// The protocol's error envelope for control paths, which is not RFC 9457.
const BODY: &str = r#"{"error":{"code":"SUBSCRIPTIONS_NOT_SUPPORTED","message":"no stream can be below __ds, which is reserved for subscriptions; write __ds plainly to reach them"}}"#;

/// Whether `name`, the part of a path below the stream root, is a control path.
pub(crate) fn has(name: &str) -> bool {
    name.strip_prefix("__ds")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// 501, for every method.
pub(crate) fn response() -> Response {
    let mut response = (StatusCode::NOT_IMPLEMENTED, BODY).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
