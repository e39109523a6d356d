//! `scrub`: verifies all stores and the bucket now, and waits for the repairs.

use std::collections::BTreeSet;
use std::time::Duration;

use weir_admin_api::repair::{NodeScrub, ReplicaProblem, Scrub};
use weir_admin_api::{NoArguments, routes};

use super::api;
use super::job;
use crate::client::{ApiClient, ClientError};
use crate::format::{count, size};
use crate::progress::ProgressLine;

/// How long a node may be unreachable, once the others are done.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);

fn nodes_in<'a>(scrub: &'a Scrub, state: &'a str) -> impl Iterator<Item = u64> + 'a {
    scrub
        .nodes
        .iter()
        .filter(move |node| node.state == state)
        .map(|node| node.node)
}

fn damage(scrub: &Scrub) -> impl Iterator<Item = &ReplicaProblem> {
    scrub
        .nodes
        .iter()
        .flat_map(|node| &node.problems)
        .filter(|problem| problem.is_damage())
}

fn is_running(scrub: &Scrub) -> bool {
    nodes_in(scrub, "running").next().is_some() || damage(scrub).any(|problem| problem.repair_error.is_none())
}

/// The damage that is left, and the nodes that are not verified. `started` is the response to the request.
fn failures(scrub: &Scrub, started: &Scrub) -> Vec<String> {
    let mut failures = Vec::from_iter(damage(scrub).map(ReplicaProblem::to_string));
    let problems = scrub.nodes.iter().flat_map(|node| &node.problems);
    failures.extend(
        problems
            .filter(|problem| problem.has_left_history())
            .map(ReplicaProblem::to_string),
    );
    // A node that missed the request may report an earlier scrub.
    let mut unverified = BTreeSet::from_iter(nodes_in(started, "unreachable"));
    unverified.extend(nodes_in(scrub, "unreachable"));
    unverified.extend(nodes_in(scrub, "incomplete"));
    for node in unverified {
        let reply = scrub.nodes.iter().find(|reply| reply.node == node);
        failures.push(match reply.and_then(|reply| reply.bucket_error.as_ref()) {
            Some(error) => format!("node {node} could not verify the bucket: {error}"),
            None if reply.is_some_and(|reply| reply.state == "incomplete") => {
                format!("node {node} was not verified: it has restarted, or its replicas have changed")
            }
            None => format!("node {node} was not verified: it is unreachable"),
        });
    }
    failures
}

fn summary(scrub: &Scrub) -> String {
    let sum = |field: fn(&NodeScrub) -> u64| scrub.nodes.iter().map(field).sum::<u64>();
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
        damage(scrub).count()
    )
}

pub(super) async fn scrub(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (_, started) = api::post(client, routes::StartScrub, &NoArguments {}).await?;
    let mut shown = BTreeSet::new();
    let poll = async |progress: &mut ProgressLine| {
        let (value, scrub) = api::get(client, routes::GetScrub).await?;
        for problem in damage(&scrub) {
            if shown.insert((problem.node, problem.group, problem.stream.clone())) {
                progress.note(&problem.to_string());
            }
        }
        if is_running(&scrub) && nodes_in(&scrub, "running").next().is_none() {
            progress.show_if_changed("waiting for repairs".to_owned());
        }
        let is_any_unreachable = nodes_in(&scrub, "unreachable").next().is_some();
        Ok(job::step_of_nodes(
            is_running(&scrub),
            is_any_unreachable,
            (value, scrub),
        ))
    };
    let (value, scrub) = job::follow(client, &["scrub", "copy"], UNREACHABLE_TIMEOUT, poll).await?;
    job::finish(json, &value, &summary(&scrub), &failures(&scrub, &started))
}

#[cfg(test)]
mod tests {
    use serde::Deserialize as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn summary_has_total() {
        let node = json!({
            "node": 1, "state": "running", "stores": 4, "stores_done": 1, "bytes": 2048, "objects": 0,
            "object_bytes": 0, "repaired": 0, "problems": [],
        });
        let scrub = Scrub::deserialize(json!({"nodes": [node]})).unwrap();
        assert!(summary(&scrub).contains(&size(2048)));
    }
}
