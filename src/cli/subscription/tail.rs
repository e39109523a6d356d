//! `weir subscription tail`: a worker that prints.

use std::io::{self, Write as _};
use std::time::Duration;

use backon::ExponentialBackoff;
use clap::Args;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use weir_protocol::StreamName;

use super::claim::WorkerArgs;
use super::{api, tail_queue, tail_wakes};
use crate::client::{ApiClient, ClientError, delays, print_stderr};

/// How often a lease is renewed within its time.
const RENEWALS_PER_LEASE: u64 = 4;

/// Print the new messages of a subscription's streams until Ctrl-C, and acknowledge them.
///
/// Messages are acknowledged after they are printed, so a message may be printed again after a failure, and what is still
/// in a pipe when its reader dies does not come again. Several of these commands
/// share the streams of a worker subscription. The names of the streams, and their ends, go to stderr.
#[derive(Debug, Args)]
pub(super) struct TailArgs {
    /// The subscription
    pub(super) id: String,
    /// Be a worker for the streams that match. The subscription is created unless it exists
    #[arg(long, value_name = "GLOB")]
    pattern: Option<String>,
    /// End once all messages of a worker subscription are handled
    #[arg(long)]
    pub(super) until_idle: bool,
    #[command(flatten)]
    pub(super) worker: WorkerArgs,
}

pub(super) async fn run(client: &ApiClient, args: &TailArgs) -> Result<(), ClientError> {
    let id = &args.id;
    let subscription = match (api::get_in_root(client, id).await, &args.pattern) {
        (Err(error), Some(pattern)) if error.code() == Some("SUBSCRIPTION_NOT_FOUND") => {
            api::put_in_root(client, id, &json!({"type": "worker", "pattern": pattern})).await?
        }
        (found, _) => found?,
    };
    let refuse = |why: &str| Err(ClientError::BadInput(format!("the subscription '{id}' {why}")));
    let pattern = args.pattern.as_deref().map(|pattern| pattern.trim_matches('/'));
    if pattern.is_some() && pattern != subscription.pattern.as_deref() {
        return refuse("exists with another pattern");
    }
    match (subscription.kind.as_str(), &subscription.wake_stream) {
        // Whoever only wants to look would take the messages of a program's workers for good.
        ("worker", _) if pattern.is_none() => refuse(
            "belongs to workers, which never get what this command prints; to become one of them, pass its --pattern, or else \
             use a new name",
        ),
        ("worker", _) => tail_queue::run(client, args, &subscription).await,
        ("pull-wake", Some(_)) if args.until_idle => refuse("is no worker subscription, which --until-idle needs"),
        ("pull-wake", Some(wake_stream)) => {
            let wake_stream = api::full_name(id, wake_stream)?.to_url_path();
            tail_wakes::run(client, args, &wake_stream).await
        }
        _ => refuse("has its wakes posted to its webhook; this command needs a worker or pull-wake subscription"),
    }
}

/// Completes at Ctrl-C or SIGTERM.
pub(super) async fn interrupted() {
    match signal(SignalKind::terminate()) {
        Ok(mut terminated) => tokio::select! {
            _ = terminated.recv() => {}
            Ok(()) = tokio::signal::ctrl_c() => {}
        },
        Err(_) => std::future::pending().await,
    }
}

/// Outlasts transient errors, however long they go on.
#[derive(Default)]
pub(super) struct Outage(Option<ExponentialBackoff>);

impl Outage {
    /// Pauses after a transient error, and returns any other.
    pub(super) async fn wait_after(&mut self, result: Result<(), ClientError>) -> Result<(), ClientError> {
        match result {
            Ok(()) => self.0 = None,
            Err(error) if error.is_transient() => {
                if self.0.is_none() {
                    print_stderr(format!("weir: {error}; retrying until the server responds"));
                }
                let delay = self.0.get_or_insert_with(delays).next().unwrap_or_default();
                sleep(delay.max(error.retry_after().unwrap_or_default())).await;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Prints messages below the names of their streams.
#[derive(Default)]
pub(super) struct Printer {
    last_stream: Option<StreamName>,
}

impl Printer {
    /// The reader of a pipe may take longer than a lease, so this calls `renew` while it waits.
    pub(super) async fn print(
        &mut self,
        stream: &StreamName,
        text: Vec<u8>,
        lease_ms: u64,
        mut renew: impl AsyncFnMut(),
    ) -> Result<(), ClientError> {
        if text.is_empty() {
            return Ok(());
        }
        if self.last_stream.replace(stream.clone()).as_ref() != Some(stream) {
            print_stderr(format!("==> {stream} <=="));
        }
        let (sender, mut printed) = oneshot::channel();
        // The runtime would wait for a thread of its own at Ctrl-C.
        std::thread::spawn(move || {
            let mut out = io::stdout().lock();
            let _ = sender.send(out.write_all(&text).and_then(|()| out.flush()));
        });
        loop {
            match timeout(Duration::from_millis(lease_ms / RENEWALS_PER_LEASE), &mut printed).await {
                Ok(result) => return Ok(result.map_err(io::Error::other)??),
                Err(_) => renew().await,
            }
        }
    }
}
