//! Who is being refused, on all nodes. Each node publishes its own list whenever that changes.

use std::time::Duration;

use weir_admin_api::cluster;
use weir_http::{FrontEnd, Refused};

/// How many entries a node publishes, and how many the status shows.
const SHOWN: usize = 20;

const MIN_PAUSE: Duration = Duration::from_secs(1);

/// How often a list is published again, so that old entries leave it.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Publishes this node's list. It does nothing while nobody is refused.
pub(crate) async fn publish((node, front_end): (weir_cluster::Admin, FrontEnd)) {
    loop {
        let refused = front_end.refused(SHOWN);
        node.samples
            .publish_refusals(serde_json::to_vec(&refused).unwrap_or_default().into());
        if refused.is_empty() {
            front_end.next_refusal().await;
        } else {
            tokio::time::sleep(MIN_PAUSE).await;
            let _ = tokio::time::timeout(MAX_PAUSE, front_end.next_refusal()).await;
        }
    }
}

/// The most refused clients of all nodes that respond.
pub(super) async fn gather(node: &weir_cluster::Admin) -> Vec<cluster::Refused> {
    let mut all = Vec::new();
    for (node, report) in node.samples.published_refusals().await {
        let refused: Vec<Refused> = serde_json::from_slice(&report).unwrap_or_default();
        all.extend(refused.into_iter().map(|refused| cluster::Refused {
            node,
            client: refused.client,
            reason: refused.reason,
            requests: refused.requests,
        }));
    }
    all.sort_by_key(|entry| std::cmp::Reverse(entry.requests));
    all.truncate(SHOWN);
    all
}
