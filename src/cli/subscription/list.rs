//! `weir subscription list`.

use std::io::{self, Write as _};

use clap::Args;
use serde::Deserialize as _;
use serde_json::Value;
use weir_server::text;

use super::api::Subscription;
use crate::client::{Client, ClientError, Listing, each_page};

/// List subscriptions by id: what they do, and how far they are behind.
#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only ids that begin with this
    #[arg(default_value = "")]
    prefix: String,
    /// At most this many; all when absent
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// Each comes with all its streams, so a page has fewer of them than of streams.
const SUBSCRIPTIONS: Listing = Listing {
    path: "/v1/stream/__ds/subscriptions",
    entries: "subscriptions",
    name: "id",
    page: 100,
};

pub(super) async fn run(client: &Client, args: &ListArgs) -> Result<(), ClientError> {
    let print = |subscriptions: &[Value]| print(subscriptions, args.json);
    each_page(client, &SUBSCRIPTIONS, &args.prefix, args.limit, print).await
}

fn print(subscriptions: &[Value], json: bool) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for value in subscriptions {
        match Subscription::deserialize(value) {
            Ok(subscription) if !json => writeln!(out, "{}", line(&subscription))?,
            _ => writeln!(out, "{value}")?,
        }
    }
    out.flush()
}

fn line(subscription: &Subscription) -> String {
    let answer = subscription.last_answer().map(|answer| format!("last answer {answer}"));
    let remark = subscription
        .suspended
        .clone()
        .or_else(|| subscription.trouble())
        .or(answer);
    let remark = remark.map(|remark| format!(": {remark}"));
    let line = format!(
        "{:<9}  {:<9} {:>7} streams {:>14} B behind  {}{}",
        subscription.condition(),
        subscription.kind,
        subscription.streams.len(),
        subscription.pending_bytes(),
        subscription.id,
        remark.unwrap_or_default()
    );
    text::shown(&line).into_owned()
}
