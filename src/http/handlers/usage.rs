//! GET on the usage of a path. This is Weir's own extension of the protocol.

use axum::response::Response;
use http::request::Parts;
use serde::Serialize;
use weir_budget::Cost;
use weir_protocol::input;
use weir_protocol::usage::PrefixUsage;

use super::list;
use crate::request::Query;
use crate::response::problem::{Code, Problem};
use crate::state::App;

/// How many of the largest prefixes a response has.
pub(crate) const MAX_PREFIXES: usize = 1000;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Usage<'a> {
    bytes: u64,
    /// The quota of exactly this path.
    max_bytes: Option<u64>,
    max_streams: Option<u64>,
    prefix: &'a str,
    /// The prefixes a level below.
    prefixes: Vec<Prefix>,
    streams: u64,
    /// `prefixes` is incomplete.
    truncated: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Prefix {
    bytes: u64,
    prefix: String,
    streams: u64,
}

pub(crate) async fn handle(app: &App, parts: &Parts) -> Result<Response, Problem> {
    let query = Query::of(&parts.uri);
    let path = input::path(query.one("prefix")?.unwrap_or_default());
    let path = path
        .map_err(|error| Problem::new(Code::InvalidQuery, format!("prefix: {error}")))?
        .value;
    let limit = query.one("limit")?.map_or(Some(MAX_PREFIXES), |text| text.parse().ok());
    let limit = limit.filter(|limit| (1..=MAX_PREFIXES).contains(limit));
    let limit =
        limit.ok_or_else(|| Problem::new(Code::InvalidQuery, format!("limit must be from 1 to {MAX_PREFIXES}")))?;
    app.check_bytes()?;
    let usage = app.streams().usage(&app.client, &path).await?;
    let cost = Cost::listing(usage.prefixes.len());
    let document = usage.compute(&app.client, cost, move |usage| render(&path, usage, limit));
    list::respond(app, parts, document.await).await
}

fn render(path: &str, mut usage: PrefixUsage, limit: usize) -> Vec<u8> {
    usage.prefixes.sort_by_key(|(_, bytes, _)| std::cmp::Reverse(*bytes));
    usage.truncated |= usage.prefixes.len() > limit;
    usage.prefixes.truncate(limit);
    let line = |(prefix, bytes, streams)| Prefix { bytes, prefix, streams };
    let document = Usage {
        bytes: usage.bytes,
        max_bytes: usage.max_bytes,
        max_streams: usage.max_streams,
        prefix: if path.is_empty() { "/" } else { path },
        prefixes: usage.prefixes.into_iter().map(line).collect(),
        streams: usage.streams,
        truncated: usage.truncated,
    };
    // Serialising plain structs to memory cannot fail.
    serde_json::to_vec(&document).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_lists_the_largest_prefixes_with_sorted_keys() {
        let usage = PrefixUsage {
            bytes: 7,
            streams: 3,
            max_streams: Some(9),
            prefixes: vec![("a".to_owned(), 2, 1), ("b".to_owned(), 5, 2)],
            ..PrefixUsage::default()
        };
        let expected = concat!(
            r#"{"bytes":7,"max_bytes":null,"max_streams":9,"prefix":"/","#,
            r#""prefixes":[{"bytes":5,"prefix":"b","streams":2}],"streams":3,"truncated":true}"#
        );
        assert_eq!(String::from_utf8(render("", usage, 1)).unwrap(), expected);
    }
}
