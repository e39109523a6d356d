//! `weir stream list`.

use std::io::{self, Write as _};

use clap::Args;
use serde_json::Value;
use weir_protocol::StreamName;

use crate::client::error::ClientError;
use crate::client::http::Client;
use crate::client::retry;

/// List streams by name.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only names that begin with this
    #[arg(default_value = "")]
    prefix: String,
    /// At most this many; all when absent
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// Something that the server lists page by page.
pub(crate) struct Listing {
    pub(crate) path: &'static str,
    /// The field of an answer that has the entries.
    pub(crate) entries: &'static str,
    /// The field of an entry by which they are ordered.
    pub(crate) name: &'static str,
    /// How many one request asks for.
    pub(crate) page: usize,
}

pub(super) const STREAMS: Listing = Listing {
    path: "/v1/streams",
    entries: "streams",
    name: "name",
    page: 1000,
};

pub(crate) async fn run(client: &Client, args: &ListArgs) -> Result<(), ClientError> {
    let print = |streams: &[Value]| print(streams, args.json);
    each_page(client, &STREAMS, &args.prefix, args.limit, print).await
}

/// The names of all streams that begin with `prefix`.
pub(super) async fn names(client: &Client, prefix: &str) -> Result<Vec<StreamName>, ClientError> {
    let mut names = Vec::new();
    let collect = |streams: &[Value]| {
        names.extend(streams.iter().map(|stream| StreamName::new(text(stream, "name"))));
        Ok(())
    };
    each_page(client, &STREAMS, prefix, None, collect).await?;
    let names: Result<_, _> = names.into_iter().collect();
    names.map_err(|_| ClientError::NoStreamServer("list of valid names"))
}

/// Has up to `limit` entries printed whose names begin with `prefix`, and all without a limit.
///
/// # Errors
/// See [`ClientError`].
pub(crate) async fn each_page(
    client: &Client,
    listing: &Listing,
    prefix: &str,
    limit: Option<usize>,
    mut print: impl FnMut(&[Value]) -> io::Result<()>,
) -> Result<(), ClientError> {
    let mut left = limit.unwrap_or(usize::MAX);
    let mut after: Option<String> = None;
    while left > 0 {
        let limit = left.min(listing.page).to_string();
        let mut query = vec![("prefix", prefix), ("limit", &limit)];
        query.extend(after.as_deref().map(|after| ("after", after)));
        let response = retry::begin(client, || client.list(listing.path, &query)).await?;
        let page: Option<Value> = serde_json::from_slice(&response.body).ok();
        let entries = page.as_ref().and_then(|page| page.get(listing.entries)?.as_array());
        let entries = entries.ok_or(ClientError::NoStreamServer("list"))?;
        print(entries)?;
        left = left.saturating_sub(entries.len());
        after = entries.last().map(|entry| text(entry, listing.name).to_owned());
        let more = page.as_ref().is_some_and(|page| page["more"] == true);
        if !more || after.is_none() {
            break;
        }
    }
    Ok(())
}

fn print(streams: &[Value], json: bool) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for stream in streams {
        if json {
            writeln!(out, "{stream}")?;
        } else {
            let number = |key| stream.get(key).and_then(Value::as_u64).unwrap_or_default();
            let closed = stream.get("closed").and_then(Value::as_bool).unwrap_or_default();
            writeln!(
                out,
                "{:>14} B {:>10} messages  {:<6}  {:<24}  {}",
                number("total_bytes"),
                number("message_count"),
                if closed { "closed" } else { "open" },
                text(stream, "content_type"),
                text(stream, "name")
            )?;
        }
    }
    out.flush()
}

fn text<'a>(stream: &'a Value, key: &str) -> &'a str {
    stream.get(key).and_then(Value::as_str).unwrap_or_default()
}
