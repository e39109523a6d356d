//! `erase`: removes deleted data from all files and objects now.

use std::time::{Duration, Instant};

use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::api;
use crate::client::{Client, ClientError, report};
use crate::format::{count, size};
use crate::progress::Progress;

const PATH: &str = "/v1/cluster/erase";
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// How long a node may be unreachable, once the others are done. It begins again after a restart.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often an erasure may be repeated because replicas or leaders have moved.
const REPEATS: usize = 10;

#[derive(Debug, Args)]
pub(super) struct EraseArgs {
    /// Return when all nodes have erased it, and fail if one cannot
    #[arg(long)]
    wait: bool,
}

#[derive(Deserialize)]
struct Erasure {
    id: u64,
    state: String,
    nodes: Vec<NodeErasure>,
}

#[derive(Deserialize)]
struct NodeErasure {
    node: u64,
    state: String,
    rewritten_bytes: u64,
    errors: Vec<String>,
}

impl Erasure {
    fn count(&self, state: &str) -> usize {
        self.nodes.iter().filter(|node| node.state == state).count()
    }

    fn failures(&self) -> Vec<String> {
        let of_node = |NodeErasure {
                           node, state, errors, ..
                       }: &NodeErasure| {
            let cause = match state.as_str() {
                "unreachable" => "it is unreachable; if it is gone for good, remove it and wipe its disk".to_owned(),
                _ => errors.join("; "),
            };
            (!cause.is_empty()).then(|| format!("node {node} may still have deleted data: {cause}"))
        };
        self.nodes.iter().filter_map(of_node).collect()
    }
}

pub(super) async fn erase(client: &Client, args: &EraseArgs, json: bool) -> Result<(), ClientError> {
    let mut progress = Progress::new();
    let mut id = None;
    let mut running_at = Instant::now();
    let mut repeats = 0;
    let mut earlier_bytes = 0;
    let (value, erasure, summary) = loop {
        let value = api::post(client, PATH, &json!({ "id": id })).await?;
        let erasure = Erasure::deserialize(&value).map_err(|_| ClientError::NoAdminPort(client.url().to_owned()))?;
        let bytes = earlier_bytes + erasure.nodes.iter().map(|node| node.rewritten_bytes).sum::<u64>();
        let complete = erasure.count("complete");
        let all = erasure.nodes.len();
        let summary = format!(
            "erased deleted data on {complete} of {}, and rewrote {}",
            count(all as u64, "node"),
            size(bytes)
        );
        if id.replace(erasure.id).is_some_and(|id| id != erasure.id) {
            repeats = repeats + 1;
            earlier_bytes = bytes;
        }
        if repeats > REPEATS {
            let cause = "replicas or leaders keep moving: try again once `weir cluster status` says settled";
            return Err(ClientError::Unhealthy(cause.to_owned()));
        }
        if erasure.state == "running" {
            running_at = Instant::now();
        }
        let may_return = erasure.count("unreachable") > 0 && running_at.elapsed() < UNREACHABLE_TIMEOUT;
        if !args.wait || !(erasure.state == "running" || may_return) {
            break (value, erasure, summary);
        }
        progress.show(summary);
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    drop(progress);
    let begun = "the erasure has begun; only `weir cluster erase --wait` proves that it is complete";
    report(json, &value, if args.wait { &summary } else { begun })?;
    let failures = erasure.failures();
    if failures.is_empty() {
        Ok(())
    } else {
        Err(ClientError::Unhealthy(failures.join("; ")))
    }
}
