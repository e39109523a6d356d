//! The welcome page for a browser at `/`. Programs get the same response there as on any unknown path.

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::Method;
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};

use crate::app::App;

pub(crate) fn is_requested(request: &Request) -> bool {
    // Java's HttpURLConnection asks for HTML by default.
    let prefers_html = |accept: &[u8]| accept.starts_with(b"text/html") && !accept.starts_with(b"text/html, image/gif");
    request.uri().path() == "/"
        && matches!(*request.method(), Method::GET | Method::HEAD)
        && request
            .headers()
            .get(ACCEPT)
            .is_some_and(|accept| prefers_html(accept.as_bytes()))
}

pub(crate) fn handle(app: &App) -> Response {
    let console = match app.console_url.get() {
        Some(url) => {
            let url = url.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
            format!(r#"at <a href="{url}">{url}</a>"#)
        }
        None => "on the admin port, 4439 by default".to_owned(),
    };
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CACHE_CONTROL, "no-store"),
        (
            CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
        ),
    ];
    (headers, include_str!("welcome.html").replace("{console}", &console)).into_response()
}
