//! `groups --hash`: compares the replicas of each group.

use std::collections::BTreeMap;
use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};
use serde::Serialize;
use serde_json::json;
use weir_admin_api::groups::ReplicaHash;
use weir_admin_api::routes;

use crate::client::{ApiClient, ClientError, report};

use super::api;
use crate::format::table;

/// The retries while the replicas are at different indexes.
const RETRIES: ConstantBuilder = ConstantBuilder::new()
    .with_delay(Duration::from_millis(300))
    .with_max_times(19);

/// The control plane's group. Every active or draining node has a replica of it.
const META_GROUP: u64 = 0;

/// The result of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum HashComparison {
    /// All replicas hold the same state.
    Equal,
    /// Two replicas differ although they applied the same entries.
    Different,
    /// The replicas have not applied the same entries: the group is being written to, or a replica lags.
    Moving,
    /// Not every replica responded.
    Incomplete,
}

impl HashComparison {
    fn text(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::Different => "DIFFERENT",
            Self::Moving => "not comparable: not at the same index",
            Self::Incomplete => "not comparable: a replica does not respond",
        }
    }
}

/// Compares one response per replica.
fn compare_hashes(responses: &[Option<ReplicaHash>]) -> HashComparison {
    let mut by_index: BTreeMap<u64, &str> = BTreeMap::new();
    for response in responses.iter().flatten() {
        let first_hash = by_index.entry(response.applied).or_insert(&response.hash);
        if *first_hash != response.hash {
            return HashComparison::Different;
        }
    }
    match (responses.iter().all(Option::is_some), by_index.len()) {
        (false, _) => HashComparison::Incomplete,
        (true, 0 | 1) => HashComparison::Equal,
        (true, _) => HashComparison::Moving,
    }
}

/// Compares the replicas of all groups and of the meta group.
///
/// # Errors
/// [`ClientError::NotEqual`] unless all are equal.
pub(super) async fn compare(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (_, nodes) = api::nodes(client).await?;
    let (_, groups) = api::groups(client).await?;
    let in_use = nodes
        .iter()
        .filter(|node| matches!(node.state.as_str(), "active" | "draining"));
    let mut placements: Vec<(u64, Vec<u64>)> = vec![(META_GROUP, in_use.map(|node| node.id).collect())];
    for group in &groups {
        placements.push((group.id, group.replicas.iter().map(|replica| replica.node).collect()));
    }
    let clients: BTreeMap<u64, ApiClient> = nodes
        .iter()
        .filter_map(|node| Some((node.id, client.for_address(&node.admin_address).ok()?)))
        .collect();
    let mut results = Vec::new();
    for (group, replicas) in placements {
        let (responses, verdict) = compare_group(&clients, group, &replicas).await;
        results.push((group, replicas, responses, verdict));
    }
    let mut rows = Vec::new();
    for (group, replicas, responses, verdict) in &results {
        for (node, response) in replicas.iter().zip(responses) {
            let (applied, hash) = match response {
                Some(response) => (response.applied.to_string(), response.hash.clone()),
                None => ("no response".to_owned(), String::new()),
            };
            rows.push([
                group.to_string(),
                node.to_string(),
                applied,
                hash,
                verdict.text().to_owned(),
            ]);
        }
    }
    let value = results.iter().map(|(group, _, responses, verdict)| {
        let replicas = responses.iter().flatten();
        let replicas = replicas.map(|own| json!({ "node": own.node, "applied": own.applied, "hash": own.hash }));
        json!({ "id": group, "verdict": verdict, "replicas": Vec::from_iter(replicas) })
    });
    let value = json!({ "groups": value.collect::<Vec<_>>() });
    report(
        json,
        &value,
        &table(["GROUP", "NODE", "APPLIED", "HASH", "VERDICT"], &rows),
    )?;
    let unequal: Vec<_> = results
        .iter()
        .filter(|(.., verdict)| *verdict != HashComparison::Equal)
        .collect();
    match unequal
        .iter()
        .find(|(.., verdict)| *verdict == HashComparison::Different)
    {
        Some((group, ..)) => Err(ClientError::NotEqual(format!("the replicas of group {group} differ"))),
        None if unequal.is_empty() => Ok(()),
        None => {
            let (_, status) = api::get(client, routes::GetCluster).await?;
            let advice = match status.problems.first() {
                Some(problem) => problem.to_string(),
                None => "try again while all nodes respond and there are no writes".to_owned(),
            };
            Err(ClientError::NotEqual(format!(
                "not all groups could be compared; {advice}"
            )))
        }
    }
}

/// Compares the replicas of one group. Retries while they are at different indexes.
async fn compare_group(
    clients: &BTreeMap<u64, ApiClient>,
    group: u64,
    replicas: &[u64],
) -> (Vec<Option<ReplicaHash>>, HashComparison) {
    let compare = || async {
        let mut responses = Vec::new();
        for node in replicas {
            let fetched = match clients.get(node) {
                Some(client) => api::get(client, routes::GetGroupHash(group)).await.ok(),
                None => None,
            };
            let response = fetched.map(|(_, response)| response);
            // An advertised address such as 127.0.0.1 may belong to another node here, whose response must not count.
            responses.push(response.filter(|response| response.node == *node));
        }
        let verdict = compare_hashes(&responses);
        match verdict {
            HashComparison::Equal | HashComparison::Different => Ok((responses, verdict)),
            HashComparison::Moving | HashComparison::Incomplete => Err((responses, verdict)),
        }
    };
    compare.retry(RETRIES).await.unwrap_or_else(|last| last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(node: u64, applied: u64, hash: &str) -> Option<ReplicaHash> {
        let hash = hash.to_owned();
        Some(ReplicaHash {
            node,
            applied,
            hash,
            ..Default::default()
        })
    }

    #[test]
    fn only_equal_indexes_are_compared() {
        let cases = [
            (
                vec![response(1, 7, "a"), response(2, 7, "a"), response(3, 7, "a")],
                HashComparison::Equal,
            ),
            (
                vec![response(1, 7, "a"), response(2, 7, "b"), response(3, 7, "a")],
                HashComparison::Different,
            ),
            (
                vec![response(1, 7, "a"), response(2, 8, "b"), response(3, 7, "a")],
                HashComparison::Moving,
            ),
            (
                vec![response(1, 7, "a"), None, response(3, 7, "a")],
                HashComparison::Incomplete,
            ),
            (
                vec![response(1, 7, "a"), None, response(3, 7, "b")],
                HashComparison::Different,
            ),
            (
                vec![response(1, 7, "a"), response(2, 8, "b"), response(3, 8, "c")],
                HashComparison::Different,
            ),
        ];
        for (responses, expected) in cases {
            assert_eq!(compare_hashes(&responses), expected, "{responses:?}");
        }
    }
}
