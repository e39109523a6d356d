//! The welcome page for a browser at `/`.

use axum::response::{IntoResponse as _, Response};
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};

use crate::state::App;

pub(crate) fn handle(app: &App) -> Response {
    let console = match &app.settings.console_url {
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
