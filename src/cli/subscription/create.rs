//! `weir subscription create`.

use std::time::Duration;

use clap::Args;
use reqwest::{Method, StatusCode};
use weir_auth::secret::Redacted;
use weir_protocol::name::STREAM_ROOT;
use weir_server::config;
use weir_server::exit::Exit;
use weir_subscription::json::{Subscription, SubscriptionRequest, WebhookRequest};
use weir_subscription::{Headers, Root};

use super::api;
use super::update::{header_map, headers_file};
use crate::client::{ApiClient, ClientError, StreamArg, existing_stream, print_stderr, report};
use crate::format::shell_quote;

/// Create a subscription, or confirm that it exists as described.
///
/// With only a pattern, this creates a worker subscription, which begins with the messages that exist. The protocol's
/// types call a webhook or append an event to a wake stream, and skip the messages that exist.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("source").args(["pattern", "streams"]).multiple(true).required(true))]
#[command(group = clap::ArgGroup::new("target").args(["webhook", "wake_stream"]))]
pub(super) struct CreateArgs {
    /// The subscription's id; with ROOT//ID, the subscription and all its stream names are below that root
    id: String,
    /// Link all streams that match, including streams that are created later: * matches one segment, ** any number of
    /// segments
    #[arg(long, value_name = "GLOB")]
    pattern: Option<String>,
    /// Link this stream, which need not exist yet; may be repeated
    #[arg(long = "stream", requires = "target", value_name = "NAME", value_parser = existing_stream)]
    streams: Vec<StreamArg>,
    /// The URL to which the server posts wakes
    #[arg(long, value_name = "URL")]
    webhook: Option<Redacted<String>>,
    /// Send the headers in this file with each webhook, one `Name: value` per line
    #[arg(long, value_name = "PATH", requires = "webhook", conflicts_with = "wake_stream", value_parser = headers_file)]
    headers_file: Option<Headers>,
    /// List only the streams with pending data in each wake, instead of all linked streams
    #[arg(long, requires = "target")]
    pending_only: bool,
    /// Where the streams that exist begin
    #[arg(long, value_parser = ["beginning", "now"])]
    start: Option<String>,
    /// The stream in which the server announces wakes
    #[arg(long, value_name = "NAME", value_parser = existing_stream)]
    wake_stream: Option<StreamArg>,
    /// How long a worker keeps the wake without a heartbeat; by default 30s
    #[arg(long, value_name = "DURATION", value_parser = config::duration)]
    lease: Option<Duration>,
    /// A free-text description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl CreateArgs {
    fn body(&self) -> SubscriptionRequest {
        let kind = match (&self.webhook, &self.wake_stream) {
            (Some(_), _) => "webhook",
            (None, Some(_)) => "pull-wake",
            (None, None) => "worker",
        };
        SubscriptionRequest {
            kind: kind.to_owned(),
            start: self.start.clone(),
            pattern: self.pattern.clone(),
            streams: self.streams.iter().map(|stream| stream.to_url_path()).collect(),
            webhook: self.webhook.as_ref().map(|url| WebhookRequest {
                url: url.expose().to_owned(),
                headers: self.headers_file.as_ref().map(header_map),
            }),
            wake_stream: self.wake_stream.as_ref().map(|stream| stream.to_url_path()),
            lease_ttl_ms: self
                .lease
                .map(|lease| u64::try_from(lease.as_millis()).unwrap_or(u64::MAX)),
            pending_only: self.pending_only,
            description: self.description.clone(),
        }
    }
}

pub(super) async fn run(client: &ApiClient, args: &CreateArgs) -> Result<(), ClientError> {
    if Root::of_id(&args.id).is_some() {
        // If the path is not a configured root, the PUT would create a stream instead.
        let probe = client
            .send(client.subscription_in_root(Method::GET, &args.id, None))
            .await;
        if probe.is_err_and(|error| error.exit() == Exit::NotFound && error.code() != Some("SUBSCRIPTION_NOT_FOUND")) {
            return Err(ClientError::BadInput(format!(
                "{}: the server's stream_roots lack this root",
                args.id
            )));
        }
    }
    let request = client.subscription_in_root(Method::PUT, &args.id, None);
    let response = client.send(api::with_body(request, &args.body())).await?;
    let (value, subscription): (_, Subscription) = api::parse(&response.body)?;
    let verb = match response.status {
        StatusCode::CREATED => "created",
        _ => "exists",
    };
    let streams = api::linked_streams(&subscription);
    let text = format!("{}: {verb}, {}, linked streams: {streams}", args.id, subscription.kind);
    report(args.json, &value, &text)?;
    for warning in &subscription.warnings {
        print_stderr(format!("weir: {warning}"));
    }
    let Some(stream) = &args.wake_stream else {
        return Ok(());
    };
    let stream = api::full_name(&args.id, &stream.to_url_path())?;
    if let Err(error) = client.send(client.stream(Method::HEAD, &stream)).await
        && matches!(error.exit(), Exit::NotFound)
    {
        // A URL names the server too, and works for names that look like a flag or like percent-encoding.
        let url = shell_quote(&format!("{}{STREAM_ROOT}/{}", client.url(), stream.to_url_path()));
        print_stderr(format!(
            "weir: the wake stream does not exist yet: weir stream create {url} --content-type application/json"
        ));
    }
    Ok(())
}
