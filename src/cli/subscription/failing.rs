//! `weir subscription retry` and `weir subscription skip`.

use clap::Args;
use reqwest::Method;
use serde_json::json;
use weir_subscription::json::FailingStream;

use super::api;
use crate::client::{ApiClient, ClientError, StreamArg, existing_stream, report};

/// Let the workers try failing streams again now, instead of after their delay.
#[derive(Debug, Args)]
pub(super) struct RetryArgs {
    /// The worker subscription
    id: String,
    /// The stream, as `show` lists it; by default all that fail
    #[arg(value_parser = existing_stream)]
    stream: Option<StreamArg>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Pass over the message at which a stream fails. No worker of the subscription gets it again.
#[derive(Debug, Args)]
pub(super) struct SkipArgs {
    /// The worker subscription
    id: String,
    /// The stream, as `show` lists it
    #[arg(value_parser = existing_stream)]
    stream: StreamArg,
    /// Skip only if this is still the stream's acknowledged offset
    #[arg(long, allow_hyphen_values = true)]
    offset: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn retry(client: &ApiClient, args: &RetryArgs) -> Result<(), ClientError> {
    let failing = FailingStream {
        path: args.stream.as_ref().map(|stream| stream.to_url_path()),
        offset: None,
    };
    post(client, &args.id, "retry", &failing).await?;
    let value = json!({"id": args.id, "retried": true});
    report(args.json, &value, &format!("{}: the delay has ended", args.id))
}

pub(super) async fn skip(client: &ApiClient, args: &SkipArgs) -> Result<(), ClientError> {
    let failing = FailingStream {
        path: Some(args.stream.to_url_path()),
        offset: args.offset.clone(),
    };
    post(client, &args.id, "skip", &failing).await?;
    let stream = args.stream.as_str();
    let value = json!({"id": args.id, "stream": stream, "skipped": true});
    report(
        args.json,
        &value,
        &format!("{}: skipped what {stream} has failed at", args.id),
    )
}

async fn post(client: &ApiClient, id: &str, action: &str, failing: &FailingStream) -> Result<(), ClientError> {
    let request = client.subscription(Method::POST, &[id, action]);
    client
        .send(api::with_body(request, failing))
        .await?
        .confirm_no_content()
}
