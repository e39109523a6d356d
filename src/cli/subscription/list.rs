//! `weir subscription list`.

use clap::Args;
use serde::Deserialize as _;
use serde_json::Value;
use weir_server::text;
use weir_subscription::json::Subscription;

use super::api;
use crate::client::{ApiClient, ClientError, Listing, each_page, print_lines};
use crate::format::{Table, size};

/// List subscriptions by id, with their condition and lag.
#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// List only ids that begin with this text
    #[arg(default_value = "")]
    prefix: String,
    /// List at most this many subscriptions; by default all
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// Each subscription comes with all its streams, so these pages are smaller than pages of streams.
const SUBSCRIPTIONS: Listing = Listing {
    path: "/v1/stream/__ds/subscriptions",
    entries: "subscriptions",
    name: "id",
    page: 100,
};

pub(super) async fn run(client: &ApiClient, args: &ListArgs) -> Result<(), ClientError> {
    let mut table = Table::new(["CONDITION", "TYPE", "STREAMS", "BEHIND", "ID"]);
    let print = |values: &[Value]| {
        let subscriptions: Result<Vec<_>, _> = values.iter().map(Subscription::deserialize).collect();
        match subscriptions {
            Ok(all) if !args.json => print_lines(table.lines(&all.iter().map(row).collect::<Vec<_>>())),
            _ => print_lines(values),
        }
    };
    each_page(client, &SUBSCRIPTIONS, &args.prefix, args.limit, print).await
}

fn row(subscription: &Subscription) -> [String; 5] {
    let last_response = api::last_response(subscription).map(|response| format!("last response {response}"));
    let remark = subscription
        .suspended
        .clone()
        .or_else(|| api::delivery_failure(subscription))
        .or_else(|| api::stream_failure(subscription))
        .or(last_response);
    let remark = remark.map(|remark| format!(": {remark}"));
    [
        api::condition(subscription).to_owned(),
        subscription.kind.clone(),
        api::linked_streams(subscription).to_string(),
        size(subscription.pending_bytes),
        format!("{}{}", subscription.id, remark.unwrap_or_default()),
    ]
    .map(|cell| text::shown(&cell).into_owned())
}
