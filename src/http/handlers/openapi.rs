//! Serves the OpenAPI document. It is the same on every server, so it needs no login.

use axum::response::{IntoResponse as _, Response};
use http::Method;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

use crate::response::problem::Problem;

pub(crate) const DOCUMENT: &str = include_str!("../openapi.json");

pub(crate) fn handle(method: &Method) -> Response {
    if method != Method::GET && method != Method::HEAD {
        return Problem::method_not_allowed("GET, HEAD, OPTIONS").into_response();
    }
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
    (headers, DOCUMENT).into_response()
}
