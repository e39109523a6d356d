//! `weir subscription update`.

use std::collections::BTreeMap;
use std::path::Path;

use clap::Args;
use reqwest::Method;
use weir_auth::secret::Redacted;
use weir_server::text;
use weir_subscription::Headers;
use weir_subscription::json::{Subscription, UpdateRequest, WebhookUpdate};

use super::api;
use crate::client::{ApiClient, ClientError, report};

/// Change how the wakes of a subscription are delivered; its linked streams and cursors stay.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").multiple(true).required(true))]
pub(super) struct UpdateArgs {
    /// The subscription
    id: String,
    /// The URL to which the server posts wakes; if the webhook has headers, also give --headers-file or --no-headers
    #[arg(long, value_name = "URL", group = "change")]
    webhook: Option<Redacted<String>>,
    /// Replace the webhook's headers with the headers in this file, one `Name: value` per line
    #[arg(long, value_name = "PATH", group = "change", value_parser = headers_file)]
    headers_file: Option<Headers>,
    /// Remove the webhook's headers
    #[arg(long, group = "change", conflicts_with = "headers_file")]
    no_headers: bool,
    /// Whether a wake lists only the streams with pending data
    #[arg(long, value_name = "BOOL", group = "change", num_args = 0..=1, default_missing_value = "true")]
    pending_only: Option<bool>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Reads headers from a file: on the command line, other users could see them.
pub(super) fn headers_file(path: &str) -> Result<Headers, String> {
    let text = text::read(Path::new(path)).map_err(|error| error.to_string())?;
    let lines = text.lines().map(str::trim).zip(1..);
    let mut headers = Headers::default();
    for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
        let (name, value) = line
            .split_once(':')
            .ok_or_else(|| format!("line {number} is not `Name: value`"))?;
        headers
            .insert(name.trim_end(), value)
            .map_err(|error| format!("line {number}: {error}"))?;
    }
    if headers.is_empty() {
        return Err("the file has no headers".to_owned());
    }
    Ok(headers)
}

pub(super) fn header_map(headers: &Headers) -> BTreeMap<String, String> {
    headers
        .iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

pub(super) async fn run(client: &ApiClient, args: &UpdateArgs) -> Result<(), ClientError> {
    let headers = match &args.headers_file {
        Some(headers) => Some(header_map(headers)),
        None if args.no_headers => Some(BTreeMap::new()),
        None => None,
    };
    let url = args.webhook.as_ref().map(|url| url.expose().to_owned());
    let body = UpdateRequest {
        webhook: Some(WebhookUpdate { url, headers }),
        pending_only: args.pending_only,
    };
    let request = client.subscription(Method::POST, &[&args.id, "update"]);
    let (value, _) = api::request_json::<Subscription>(client, api::with_body(request, &body)).await?;
    report(args.json, &value, &format!("{}: updated", args.id))
}
