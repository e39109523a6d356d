//! GET on the usage of a path. This is Weir's own extension of the protocol.

use axum::extract::Request;
use axum::response::Response;
use serde_json::{Value, json};
use weir_protocol::input;

use crate::app::App;
use crate::list;
use crate::problem::{Code, Problem};
use crate::request::Query;

pub(crate) const PATH: &str = "/v1/usage";

pub(crate) async fn handle(app: &App, request: Request) -> Result<Response, Problem> {
    let (parts, _) = request.into_parts();
    let query = Query::of(&parts.uri);
    let path = input::path(query.one("prefix")?.unwrap_or_default());
    let path = path
        .map_err(|error| Problem::new(Code::InvalidQuery, format!("prefix: {error}")))?
        .value;
    app.check_bytes()?;
    let usage = app.streams.usage(&path).await?;
    let line = |(prefix, bytes, streams)| json!({ "prefix": prefix, "bytes": bytes, "streams": streams });
    let document = json!({
        "prefix": if path.is_empty() { "/" } else { &path },
        "bytes": usage.bytes,
        "streams": usage.streams,
        "max_bytes": usage.max_bytes,
        "max_streams": usage.max_streams,
        "prefixes": usage.prefixes.into_iter().map(line).collect::<Value>(),
        "truncated": usage.truncated,
    });
    list::respond(app, &parts, &document).await
}
