//! Bytes and streams by prefix.

use std::cmp::Reverse;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::get;
use serde::Deserialize;
use serde_json::{Value, json};
use weir_cluster::{StreamUsage, Usage};
use weir_protocol::input::{self, Input};

use super::Admin;
use super::cluster::{node, response};
use super::problem::{Code, Problem};

pub(super) const DEFAULT_LIMIT: u32 = 10;
const MAX_LIMIT: u32 = 1000;

pub(super) fn routes() -> Router<Admin> {
    Router::new().route("/v1/usage", get(usage))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    #[serde(default)]
    prefix: String,
    limit: Option<u32>,
}

async fn usage(State(admin): State<Admin>, uri: Uri) -> Result<Response, Problem> {
    let invalid = |text| Problem::new(Code::InvalidRequest, text);
    let Query(Parameters { prefix, limit }) = Query::try_from_uri(&uri).map_err(|error| invalid(error.body_text()))?;
    let prefix = parse_prefix(&prefix)?;
    let limit = limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(invalid(format!("limit must be from 1 to {MAX_LIMIT}")));
    }
    let usage = node(&admin)?.usage(&prefix.value, limit).await?;
    if usage.total.streams == 0 {
        refuse_mistake(&prefix)?;
    }
    let mut document = render(&prefix.value, &usage, limit);
    if let Some(quota) = node(&admin)?.quota(&prefix.value).await {
        document["quota"] = json!({
            "max_bytes": quota.policy.max_bytes,
            "max_streams": quota.policy.max_streams,
            "used_bytes": quota.used.bytes,
            "used_streams": quota.used.streams,
        });
    }
    Ok(response(StatusCode::OK, &document))
}

/// A prefix as the cluster stores it: without a slash at either end.
pub(super) fn parse_prefix(text: &str) -> Result<Input<String>, Problem> {
    let invalid = |text| Problem::new(Code::InvalidRequest, format!("prefix: {text}"));
    let prefix = input::path(text).map_err(|error| invalid(error.to_string()))?;
    // The URL may be that of another cluster.
    if prefix.server.is_some() {
        return Err(invalid(format!(
            "leave out the server: write '{}'",
            render_prefix(&prefix.value)
        )));
    }
    Ok(prefix)
}

/// For a prefix that covers no stream: fails if it looks like a mistake.
pub(super) fn refuse_mistake(prefix: &Input<String>) -> Result<(), Problem> {
    if let Some(advice) = &prefix.advice {
        let text = format!("the prefix '{}' covers no stream; {advice}", prefix.value);
        return Err(Problem::new(Code::InvalidRequest, text));
    }
    Ok(())
}

pub(super) fn render_prefix(prefix: &str) -> &str {
    if prefix.is_empty() { "/" } else { prefix }
}

pub(super) fn render(prefix: &str, usage: &Usage, limit: u32) -> Value {
    let mut prefixes: Vec<_> = usage.prefixes.iter().collect();
    prefixes.sort_by_key(|(_, totals)| Reverse((totals.bytes, totals.streams)));
    let prefixes = prefixes
        .iter()
        .take(limit as usize)
        .map(|(prefix, totals)| json!({"prefix": prefix, "bytes": totals.bytes, "streams": totals.streams}));
    json!({
        "prefix": render_prefix(prefix),
        "bytes": usage.total.bytes,
        "tiered_bytes": usage.tiered_bytes,
        "streams": usage.total.streams,
        "prefixes": prefixes.collect::<Value>(),
        "truncated": usage.truncated,
        "largest": usage.largest.iter().map(render_stream).collect::<Value>(),
        "busiest": usage.busiest.iter().map(render_stream).collect::<Value>(),
    })
}

fn render_stream(stream: &StreamUsage) -> Value {
    json!({"name": stream.name, "bytes": stream.bytes, "bytes_per_minute": stream.bytes_per_minute})
}
