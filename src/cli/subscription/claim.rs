//! `weir subscription claim`, and the requests of a worker.

use std::time::Duration;

use clap::Args;
use reqwest::Method;
use reqwest::header::AUTHORIZATION;
use serde_json::{Value, json};
use weir_subscription::json::{Ack, Acknowledged, Acknowledgement, Claim, ClaimRequest, Link};

use super::api::{self, shown};
use crate::client::{ApiClient, ClientError, report};
use crate::format::duration;

/// Claim a subscription's wake as a worker, and print it.
///
/// The worker reads the streams and acknowledges them over HTTP, with the wake's token. If it does not do so within the
/// lease, another worker can claim the wake.
#[derive(Debug, Args)]
pub(super) struct ClaimArgs {
    /// The subscription
    id: String,
    #[command(flatten)]
    worker: WorkerArgs,
    /// Acknowledge all pending data without reading it, and end the wake
    #[arg(long)]
    ack: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The worker's identity.
#[derive(Debug, Args)]
pub(super) struct WorkerArgs {
    /// The worker's name, which others see while it holds the wake; by default weir-PID
    #[arg(long = "worker", value_name = "NAME", hide_default_value = true)]
    #[arg(default_value_t = format!("weir-{}", std::process::id()))]
    pub(super) name: String,
}

/// A wake that this worker holds.
pub(super) struct HeldWake(pub(super) Claim);

/// Claims the wake. Also returns the response as JSON.
pub(super) async fn claim(client: &ApiClient, id: &str, worker: &WorkerArgs) -> Result<(Value, HeldWake), ClientError> {
    let request = client.subscription_in_root(Method::POST, id, Some("claim"));
    let worker = worker.name.clone();
    let (value, claim) = api::request_json(client, api::with_body(request, &ClaimRequest { worker })).await?;
    Ok((value, HeldWake(claim)))
}

impl HeldWake {
    async fn post<'a>(
        &self,
        client: &ApiClient,
        id: &str,
        action: &str,
        acks: impl Iterator<Item = (&'a str, &'a str)>,
        done: bool,
    ) -> Result<bytes::Bytes, ClientError> {
        let acks = acks.map(|(stream, offset)| Ack {
            stream: stream.to_owned(),
            offset: offset.to_owned(),
        });
        let body = Acknowledgement {
            wake_id: self.0.wake_id.clone(),
            generation: self.0.generation,
            acks: acks.collect(),
            done,
        };
        let request = client.subscription_in_root(Method::POST, id, Some(action));
        let request = request.header(AUTHORIZATION, format!("Bearer {}", self.0.token));
        Ok(client.send(api::with_body(request, &body)).await?.body)
    }

    /// Acknowledges offsets, then renews the lease or ends the wake. Returns whether another wake follows.
    pub(super) async fn acknowledge<'a>(
        &self,
        client: &ApiClient,
        id: &str,
        acks: impl Iterator<Item = (&'a str, &'a str)>,
        done: bool,
    ) -> Result<bool, ClientError> {
        let body = self.post(client, id, "ack", acks, done).await?;
        let (_, acknowledged): (_, Acknowledged) = api::parse(&body)?;
        Ok(acknowledged.next_wake)
    }

    /// Releases the wake.
    pub(super) async fn release(&self, client: &ApiClient, id: &str) -> Result<(), ClientError> {
        self.post(client, id, "release", std::iter::empty(), false)
            .await
            .map(drop)
    }

    /// The streams with pending data, and their tails.
    fn pending(&self) -> impl Iterator<Item = (&Link, &str)> {
        let pending = self.0.streams.iter().filter(|link| link.has_pending == Some(true));
        pending.filter_map(|link| Some((link, link.tail_offset.as_deref()?)))
    }
}

pub(super) async fn run(client: &ApiClient, args: &ClaimArgs) -> Result<(), ClientError> {
    let (mut value, held) = claim(client, &args.id, &args.worker).await?;
    let HeldWake(wake) = &held;
    let lease = duration(Duration::from_millis(wake.lease_ttl_ms));
    let mut text = format!("{}: wake {}, generation {}", args.id, wake.wake_id, wake.generation);
    if args.ack {
        let tails = held.pending().map(|(link, tail)| (&*link.path, tail));
        let next = held.acknowledge(client, &args.id, tails, true).await?;
        value["acknowledged"] = json!(true);
        value["next_wake"] = json!(next);
        text += ", acknowledged";
    } else {
        text += &format!(", lease {lease}\ntoken {}", wake.token);
    }
    for (link, tail) in held.pending() {
        text += &format!("\n{}  from {} to {tail}", shown(&link.path), link.acked_offset);
    }
    report(args.json, &value, &text)
}
