//! GET on the list of streams. This is Weir's own extension of the protocol.

use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, VARY};
use http::request::Parts;
use serde::Serialize;
use weir_budget::{Cost, Held};
use weir_protocol::{Lifetime, ListFilter, ListPage, ListRequest, StreamName, StreamSummary, Timestamp};

use super::compress::compress;
use crate::request::{self, Query};
use crate::response::problem::{Code, Problem};
use crate::state::{App, bodies};

/// The default and the largest page size of the list of streams.
pub(crate) const DEFAULT_LIST_LIMIT: usize = 100;
pub(crate) const MAX_LIST_LIMIT: usize = 1000;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct Page {
    streams: Vec<Entry>,
    /// With `delimiter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    prefixes: Option<Vec<String>>,
    more: bool,
    /// With `order=updated` and `more`: the next `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

impl Page {
    fn new(page: ListPage, filter: &ListFilter) -> Self {
        let mut streams = Vec::new();
        let mut prefixes = Vec::new();
        let needs_next = page.more && matches!(filter, ListFilter::Updated(_));
        let next = match page.streams.last() {
            Some(last) if needs_next => Some(format!("{}:{}", last.metadata.updated_at.as_millis(), last.name)),
            _ => None,
        };
        for stream in page.streams {
            match filter.folder(stream.name.as_str()) {
                Some(folder) => prefixes.push(folder.to_owned()),
                None => streams.push(stream.into()),
            }
        }
        Self {
            streams,
            prefixes: matches!(filter, ListFilter::Level(_)).then_some(prefixes),
            more: page.more,
            next,
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Stream"))]
struct Entry {
    name: String,
    content_type: String,
    next_offset: String,
    closed: bool,
    total_bytes: u64,
    message_count: u64,
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    created_at: String,
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    updated_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forked_from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fork_offset: Option<String>,
}

impl From<StreamSummary> for Entry {
    fn from(summary: StreamSummary) -> Self {
        let StreamSummary { name, metadata } = summary;
        let (forked_from, fork_offset) = metadata
            .fork
            .map(|(source, at)| (source.to_string(), at.to_string()))
            .unzip();
        Self {
            name: name.to_string(),
            content_type: metadata.content_type.to_string(),
            next_offset: metadata.next_offset.to_string(),
            closed: metadata.closed,
            total_bytes: metadata.total_bytes,
            message_count: metadata.message_count,
            created_at: metadata.incarnation.created_at.to_rfc3339(),
            updated_at: metadata.updated_at.to_rfc3339(),
            ttl_seconds: match metadata.lifetime {
                Lifetime::Ttl(seconds) => Some(seconds),
                Lifetime::Forever | Lifetime::ExpiresAt(_) => None,
            },
            expires_at: metadata.expires_at.map(weir_protocol::Timestamp::to_rfc3339),
            forked_from,
            fork_offset,
        }
    }
}

pub(crate) async fn handle(app: &App, parts: &Parts) -> Result<Response, Problem> {
    let query = Query::of(&parts.uri);
    let consistency = request::consistency(&parts.headers, &query)?;
    app.check_bytes()?;
    let (request, filter) = parse(&query)?;
    let page = app.streams().list(&app.client, request, &filter, consistency).await?;
    let cost = Cost::listing(page.streams.len());
    // Serialising plain structs to memory cannot fail.
    let render = move |page| serde_json::to_vec(&Page::new(page, &filter)).unwrap_or_default();
    respond(app, parts, page.compute(&app.client, cost, render).await).await
}

/// A JSON document that no cache keeps.
pub(crate) async fn respond(app: &App, parts: &Parts, document: Held<Vec<u8>>) -> Result<Response, Problem> {
    let mut response = document.value.into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
    let response = bodies::respond(app, parts, response).await?;
    Ok(compress(&app.client, &app.gate.encoders, parts, response).await)
}

fn parse(query: &Query<'_>) -> Result<(ListRequest, ListFilter), Problem> {
    let limit = match query.one("limit")? {
        None => DEFAULT_LIST_LIMIT,
        Some(text) => text
            .parse()
            .ok()
            .filter(|limit| (1..=MAX_LIST_LIMIT).contains(limit))
            .ok_or_else(|| Problem::new(Code::InvalidQuery, format!("limit must be from 1 to {MAX_LIST_LIMIT}")))?,
    };
    let prefix = query.one("prefix")?.unwrap_or_default();
    let filter = parse_filter(query, prefix)?;
    let after = query.one("after")?;
    let (filter, after) = match query.one("order")? {
        None | Some("name") => (filter, after),
        Some("updated") if filter == ListFilter::All => {
            let (updated_at, name) = after.map(parse_next).transpose()?.unzip();
            (ListFilter::Updated(updated_at), name)
        }
        Some("updated") => {
            return Err(Problem::new(
                Code::InvalidQuery,
                "order=updated cannot be combined with delimiter or forked_from",
            ));
        }
        Some(_) => return Err(Problem::new(Code::InvalidQuery, "order must be 'name' or 'updated'")),
    };
    let request = ListRequest {
        prefix: prefix.to_owned(),
        after: after.map(|name| filter.skip(name)),
        limit,
        with_expired: false,
    };
    Ok((request, filter))
}

fn parse_next(text: &str) -> Result<(Timestamp, &str), Problem> {
    let parsed = text
        .split_once(':')
        .and_then(|(at, name)| Some((Timestamp::from_millis(at.parse().ok()?), name)));
    parsed.ok_or_else(|| {
        Problem::new(
            Code::InvalidQuery,
            "with order=updated, set 'after' to the value of 'next' from the previous page",
        )
    })
}

fn parse_filter(query: &Query<'_>, prefix: &str) -> Result<ListFilter, Problem> {
    match (query.one("delimiter")?, query.one("forked_from")?) {
        (None, None) => Ok(ListFilter::All),
        (Some("/"), None) => Ok(ListFilter::Level(prefix.len())),
        (Some(_), None) => Err(Problem::new(Code::InvalidQuery, "delimiter must be '/'")),
        (None, Some(source)) => StreamName::new(source)
            .map(ListFilter::ForksOf)
            .map_err(|error| Problem::new(Code::InvalidQuery, format!("forked_from: {error}"))),
        (Some(_), Some(_)) => Err(Problem::new(
            Code::InvalidQuery,
            "send delimiter or forked_from, not both",
        )),
    }
}
