//! `scrub`: verifies all stores and the bucket now, and waits for the repairs.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;

use super::api::{self, Problem};
use crate::client::{Client, ClientError, report};
use crate::format::{count, size};
use crate::progress::Progress;

const PATH: &str = "/v1/cluster/scrub";
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// How long a node may be unreachable before its scrub is given up.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct Scrub {
    nodes: Vec<NodeScrub>,
}

#[derive(Deserialize)]
struct NodeScrub {
    node: u64,
    state: String,
    stores: u64,
    stores_done: u64,
    bytes: u64,
    /// Older servers do not verify the bucket.
    #[serde(default)]
    objects: u64,
    #[serde(default)]
    object_bytes: u64,
    bucket_error: Option<String>,
    repaired: u64,
    problems: Vec<Problem>,
}

impl Scrub {
    fn nodes_in<'a>(&'a self, state: &'a str) -> impl Iterator<Item = u64> + 'a {
        self.nodes
            .iter()
            .filter(move |node| node.state == state)
            .map(|node| node.node)
    }

    fn damage(&self) -> impl Iterator<Item = &Problem> {
        self.nodes
            .iter()
            .flat_map(|node| &node.problems)
            .filter(|problem| problem.is_damage())
    }

    fn is_running(&self) -> bool {
        self.nodes_in("running").next().is_some() || self.damage().any(|problem| problem.repair_error.is_none())
    }

    /// Has no size, so that it is not taken for the result.
    fn progress(&self) -> String {
        let done: u64 = self.nodes.iter().map(|node| node.stores_done).sum();
        let stores: u64 = self.nodes.iter().map(|node| node.stores).sum();
        if done < stores {
            format!("scrubbing: {done} of {stores} stores so far")
        } else if self.nodes_in("running").next().is_some() {
            "scrubbing: the journals, and any objects".to_owned()
        } else {
            "waiting for repairs".to_owned()
        }
    }

    fn summary(&self) -> String {
        let sum = |of: fn(&NodeScrub) -> u64| self.nodes.iter().map(of).sum::<u64>();
        let objects = match sum(|node| node.objects) {
            0 => String::new(),
            objects => format!(
                " and {} ({})",
                count(objects, "object"),
                size(sum(|node| node.object_bytes))
            ),
        };
        format!(
            "verified {} of {} stores ({}){objects}: {} repaired, {} damaged",
            sum(|node| node.stores_done),
            sum(|node| node.stores),
            size(sum(|node| node.bytes)),
            sum(|node| node.repaired),
            self.damage().count()
        )
    }
}

pub(super) async fn scrub(client: &Client, json: bool) -> Result<(), ClientError> {
    let started = Scrub::deserialize(api::post(client, PATH, &json!({})).await?);
    let started = started.map_err(|_| ClientError::NoAdminPort(client.url().to_owned()))?;
    let mut progress = Progress::new();
    let mut shown = BTreeSet::new();
    let mut reachable_at = Instant::now();
    let (value, scrub) = loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (value, scrub): (_, Scrub) = api::get(client, PATH).await?;
        for problem in scrub
            .damage()
            .filter(|problem| shown.insert((problem.node, problem.group, problem.stream.clone())))
        {
            progress.note(&problem.to_string());
        }
        progress.show(scrub.progress());
        let is_reachable = scrub.nodes_in("unreachable").next().is_none();
        if is_reachable {
            reachable_at = Instant::now();
        }
        if !scrub.is_running() && (is_reachable || reachable_at.elapsed() >= UNREACHABLE_TIMEOUT) {
            break (value, scrub);
        }
    };
    drop(progress);
    report(json, &value, &scrub.summary())?;
    // A node that missed the request may report an earlier scrub.
    let unverified = started.nodes_in("unreachable").chain(scrub.nodes_in("unreachable"));
    let unverified: BTreeSet<u64> = unverified.chain(scrub.nodes_in("incomplete")).collect();
    let unverified = unverified.iter().map(|node| {
        let reply = scrub.nodes.iter().find(|reply| reply.node == *node);
        match reply.and_then(|reply| reply.bucket_error.as_ref()) {
            Some(error) => format!("node {node} could not verify the bucket: {error}"),
            None => format!("node {node} was not verified: it is unreachable, has restarted, or runs an older release"),
        }
    });
    let failures: Vec<String> = scrub.damage().map(Problem::to_string).chain(unverified).collect();
    if failures.is_empty() {
        Ok(())
    } else {
        Err(ClientError::Unhealthy(failures.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_result_has_a_total() {
        let node = json!({"node": 1, "state": "running", "stores": 4, "stores_done": 1, "bytes": 2048, "repaired": 0, "problems": []});
        let scrub = Scrub::deserialize(json!({"nodes": [node]})).unwrap();
        assert_eq!(scrub.progress(), "scrubbing: 1 of 4 stores so far");
        assert!(scrub.summary().contains(&size(2048)));
    }
}
