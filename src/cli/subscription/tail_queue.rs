//! `weir subscription tail` for a worker subscription.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use weir_protocol::{StreamName, headers};
use weir_subscription::json::{Progress, ReportRequest, Reported, Subscription, TakeRequest, Taken, TakenStream};

use super::api;
use super::tail::{Outage, Printer, TailArgs, interrupted};
use crate::client::{ApiClient, ClientError, print_stderr};

/// The most streams in one take. Their names fit into one bulk request.
const MAX_STREAMS: usize = 256;
/// The most bytes that are read from a stream at a time.
const READ_BYTES: u64 = 64 * 1024;
/// Streams that are not printed after this time go back, for other workers.
const TURN: Duration = Duration::from_secs(1);
const WAIT_MS: u64 = 2000;
/// The wait with `--until-idle`, and the pause before a stream is read again that has just changed.
const SHORT_WAIT_MS: u64 = 250;
/// How long the last report may take.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(client: &ApiClient, args: &TailArgs, subscription: &Subscription) -> Result<(), ClientError> {
    let mut worker = Worker {
        client,
        args,
        settings: json!({
            "type": "worker",
            "pattern": subscription.pattern,
            "start": subscription.start.as_deref().unwrap_or("now"),
            "lease_ttl_ms": subscription.lease_ttl_ms,
            "description": subscription.description,
        }),
        held: Vec::new(),
        max_streams: 1,
        printer: Printer::default(),
    };
    let ended = tokio::select! {
        ended = worker.run() => ended,
        () = interrupted() => Ok(()),
    };
    // Other workers need not wait for the leases to expire.
    let _ = timeout(LAST_REPORT_TIMEOUT, worker.give_back()).await;
    ended
}

/// A line of the response to a bulk request.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Read {
    item: usize,
    status: u16,
    headers: Value,
    problem: Value,
    json: Vec<Box<RawValue>>,
    text: Vec<String>,
    base64: Vec<String>,
}

impl Read {
    fn printed(&self) -> Result<Vec<u8>, ClientError> {
        let lines = self.json.iter().flat_map(|message| [message.get(), "\n"]);
        let mut text = String::from_iter(lines.chain(self.text.iter().map(String::as_str))).into_bytes();
        for message in &self.base64 {
            let decoded = BASE64_STANDARD.decode_vec(message, &mut text);
            decoded.map_err(|_| ClientError::NoStreamServer("valid base64"))?;
        }
        Ok(text)
    }
}

struct Worker<'a> {
    client: &'a ApiClient,
    args: &'a TailArgs,
    /// The body that creates the subscription.
    settings: Value,
    /// The streams that are leased, with what is printed of them.
    held: Vec<Progress>,
    /// Follows what the reader of the output can take in a turn.
    max_streams: usize,
    printer: Printer,
}

impl Worker<'_> {
    async fn run(&mut self) -> Result<(), ClientError> {
        let mut outage = Outage::default();
        let mut wait_ms = 0;
        loop {
            let taken = match self.take_or_resume(wait_ms).await {
                Ok(taken) => taken,
                Err(error) => {
                    outage.wait_after(Err(error)).await?;
                    continue;
                }
            };
            // Only a take that does not wait sees every append.
            if self.args.until_idle && taken.idle && taken.streams.is_empty() && wait_ms == 0 {
                return Ok(());
            }
            wait_ms = match self.args.until_idle {
                true if wait_ms == 0 && taken.streams.is_empty() => SHORT_WAIT_MS,
                true => 0,
                false => WAIT_MS,
            };
            outage.wait_after(self.work(&taken).await).await?;
        }
    }

    /// As the packages' workers do, creates a deleted subscription again, and takes over one that is suspended.
    async fn take_or_resume(&mut self, wait_ms: u64) -> Result<Taken, ClientError> {
        match self.take(wait_ms).await {
            Err(error) if matches!(error.code(), Some("SUBSCRIPTION_NOT_FOUND" | "FORBIDDEN")) => {
                api::put_in_root(self.client, &self.args.id, &self.settings).await?;
                self.take(wait_ms).await
            }
            taken => taken,
        }
    }

    async fn take(&mut self, wait_ms: u64) -> Result<Taken, ClientError> {
        self.give_back().await?;
        let take = TakeRequest {
            worker: self.args.worker.name.clone(),
            max_streams: self.max_streams,
            wait_ms,
        };
        let request = self
            .client
            .subscription_in_root(Method::POST, &self.args.id, Some("take"));
        let (_, taken): (_, Taken) = api::request_json(self.client, api::with_body(request, &take)).await?;
        let lease = |stream: &TakenStream| Progress {
            path: stream.path.clone(),
            epoch: stream.epoch,
            ..Progress::default()
        };
        self.held = taken.streams.iter().map(lease).collect();
        Ok(taken)
    }

    async fn give_back(&mut self) -> Result<(), ClientError> {
        if !self.held.is_empty() {
            self.held.iter_mut().for_each(|progress| progress.done = true);
            report(self.client, &self.args.id, &self.held).await?;
            self.held.clear();
        }
        Ok(())
    }

    async fn work(&mut self, taken: &Taken) -> Result<(), ClientError> {
        if taken.streams.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        let names = taken
            .streams
            .iter()
            .map(|stream| api::full_name(&self.args.id, &stream.path));
        let names: Vec<StreamName> = names.collect::<Result<_, _>>()?;
        let reads = self.read(&taken.streams, &names).await?;
        let mut printed = 0;
        for read in &reads {
            if printed > 0 && began.elapsed() > TURN.min(Duration::from_millis(taken.lease_ttl_ms / 2)) {
                break;
            }
            let (Some(stream), Some(name)) = (taken.streams.get(read.item), names.get(read.item)) else {
                return Err(ClientError::NoStreamServer("result of a bulk request"));
            };
            printed += usize::from(self.print(stream, name, read, taken.lease_ttl_ms).await?);
        }
        self.max_streams = (printed * 2).clamp(1, MAX_STREAMS);
        if printed == 0 {
            sleep(Duration::from_millis(SHORT_WAIT_MS)).await;
        }
        Ok(())
    }

    async fn read(&self, streams: &[TakenStream], names: &[StreamName]) -> Result<Vec<Read>, ClientError> {
        let item = |(stream, name): (&TakenStream, &StreamName)| {
            let mut item =
                json!({"stream": name.as_str(), "method": "GET", "offset": stream.offset, "max_bytes": READ_BYTES});
            if let Some(incarnation) = &stream.incarnation {
                item["headers"] = json!({headers::STREAM_INCARNATION: incarnation});
            }
            item
        };
        let items = Vec::from_iter(streams.iter().zip(names).map(item));
        let request = self.client.bulk().header(CONTENT_TYPE, "application/json");
        let body = self.client.send(api::with_body(request, &items)).await?.body;
        let lines: Result<_, _> = serde_json::Deserializer::from_slice(&body).into_iter().collect();
        lines.map_err(|_| ClientError::NoStreamServer("result of a bulk request"))
    }

    /// Returns whether the stream has moved on.
    async fn print(
        &mut self,
        stream: &TakenStream,
        name: &StreamName,
        read: &Read,
        lease_ms: u64,
    ) -> Result<bool, ClientError> {
        let mut progress = self.held[read.item].clone();
        match read.status {
            _ if stream.deleted => {
                progress.offset = Some(stream.offset.clone());
                (progress.closed, progress.deleted) = (stream.closed, true);
            }
            200 => {
                progress.offset = read.headers[headers::STREAM_NEXT_OFFSET]
                    .as_str()
                    .map(ToOwned::to_owned);
                progress.closed = read.headers[headers::STREAM_CLOSED] == "true";
            }
            // The next take says what has become of the stream, or the next read succeeds.
            404 | 410 | 412 | 429 | 503 => return Ok(false),
            status => {
                let error = format!(
                    "{name} cannot be read: {status} {}",
                    read.problem["detail"].as_str().unwrap_or_default()
                );
                print_stderr(format!("weir: {error}"));
                self.held[read.item].error = Some(error);
                return Ok(false);
            }
        }
        if stream.missed {
            print_stderr(format!(
                "weir: messages of {name} were trimmed or deleted before they were printed"
            ));
        }
        let text = if stream.deleted { Vec::new() } else { read.printed()? };
        let renew = async || drop(report(self.client, &self.args.id, &self.held).await);
        self.printer.print(name, text, lease_ms, renew).await?;
        for (has_ended, how) in [(progress.closed, "is closed"), (progress.deleted, "was deleted")] {
            if has_ended {
                print_stderr(format!("weir: {name} {how}"));
            }
        }
        self.held[read.item] = progress;
        Ok(true)
    }
}

async fn report(client: &ApiClient, id: &str, held: &[Progress]) -> Result<(), ClientError> {
    let request = client.subscription_in_root(Method::POST, id, Some("report"));
    let body = ReportRequest { streams: held.to_vec() };
    let _: (_, Reported) = api::request_json(client, api::with_body(request, &body)).await?;
    Ok(())
}
