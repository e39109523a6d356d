//! `erase`: removes deleted data from all files and objects now.

use std::time::Duration;

use clap::Args;
use weir_admin_api::policies::{StreamUsage, UsageQuery};
use weir_admin_api::repair::{Erase, Erasure};
use weir_admin_api::routes;

use super::api;
use super::job::{self, Step};
use crate::client::{ApiClient, ClientError};
use crate::format::{count, size};
use crate::progress::ProgressLine;

/// How long a node may be unreachable, once the others are done. A node that restarts begins its erasure again.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often an erasure may be repeated because replicas or leaders have moved.
const MAX_REPEATS: usize = 10;

#[derive(Debug, Args)]
pub(super) struct EraseArgs {
    /// Wait until all nodes have erased the data, and fail if any node cannot
    #[arg(long)]
    wait: bool,
}

fn nodes_in(erasure: &Erasure, state: &str) -> usize {
    erasure.nodes.iter().filter(|node| node.state == state).count()
}

fn failures(erasure: &Erasure) -> Vec<String> {
    let mut failures = Vec::new();
    for node in &erasure.nodes {
        let cause = match node.state.as_str() {
            "unreachable" => "it is unreachable; if it is gone for good, remove it and wipe its disk".to_owned(),
            _ => node.errors.join("; "),
        };
        if !cause.is_empty() {
            failures.push(format!("node {} may still have deleted data: {cause}", node.node));
        }
    }
    failures
}

fn rewritten_bytes(erasure: &Erasure) -> u64 {
    erasure.nodes.iter().map(|node| node.rewritten_bytes).sum()
}

fn summary(erasure: &Erasure, rewritten_bytes: u64) -> String {
    format!(
        "erased deleted data on {} of {}, and rewrote {}",
        nodes_in(erasure, "complete"),
        count(erasure.nodes.len() as u64, "node"),
        size(rewritten_bytes)
    )
}

pub(super) async fn erase(client: &ApiClient, args: &EraseArgs, json: bool) -> Result<(), ClientError> {
    let mut id = None;
    let mut repeats = 0;
    let mut earlier_bytes = 0;
    let poll = async |progress: &mut ProgressLine| {
        let (value, erasure) = api::post(client, routes::Erase, &Erase { id }).await?;
        if !args.wait {
            let begun = "the erasure has begun; only `weir cluster erase --wait` proves that it is complete";
            return Ok(Step::Done((value, erasure, begun.to_owned())));
        }
        let bytes = earlier_bytes + rewritten_bytes(&erasure);
        if id.is_some_and(|id| id != erasure.id) {
            repeats += 1;
            earlier_bytes = bytes;
        }
        id = Some(erasure.id);
        if repeats > MAX_REPEATS {
            let cause = "replicas or leaders keep moving: try again once `weir cluster status` says settled";
            return Err(ClientError::Unhealthy(cause.to_owned()));
        }
        let is_running = erasure.state == "running";
        let is_any_unreachable = nodes_in(&erasure, "unreachable") > 0;
        let summary = summary(&erasure, bytes);
        if is_any_unreachable {
            let nodes = count(nodes_in(&erasure, "unreachable") as u64, "node");
            progress.show_if_changed(format!("no response from {nodes}"));
        }
        Ok(job::step_of_nodes(
            is_running,
            is_any_unreachable,
            (value, erasure, summary),
        ))
    };
    let (mut value, erasure, mut summary) =
        job::follow(client, &["erasure", "split"], UNREACHABLE_TIMEOUT, poll).await?;
    let failures = failures(&erasure);
    if args.wait && failures.is_empty() {
        let all_streams = UsageQuery {
            prefix: String::new(),
            limit: None,
        };
        let (usage_value, usage) = api::query(client, routes::GetUsage, &all_streams).await?;
        value["kept_for_forks"] = usage_value["kept_for_forks"].clone();
        summary += &describe_kept(&usage.kept_for_forks);
    }
    job::finish(json, &value, &summary, &failures)
}

/// A fork's messages are its own, so they are no failure. But the operator may have meant to erase them too.
fn describe_kept(streams: &[StreamUsage]) -> String {
    if streams.is_empty() {
        return String::new();
    }
    let lines = streams
        .iter()
        .map(|stream| format!("\n  {}: {}", stream.name, size(stream.bytes)));
    format!(
        "\ndeleted streams keep messages until their forks are deleted too; the largest are:{}",
        String::from_iter(lines)
    )
}
