//! What a run with splits adds: an operator who asks for one after the other, whatever else happens.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::nemesis::{Stage, operator};

const PAUSE: Duration = Duration::from_millis(700);

/// More groups would only slow a long run down.
const MAX_GROUPS: usize = 24;

/// Keeps asking for one group more than the cluster has.
pub(super) async fn keep_splitting(cluster: Arc<Cluster>) {
    for turn in 0_u32.. {
        let admin = cluster.admin(turn % cluster.size() + 1);
        if let Ok(groups) = admin.groups().await
            && groups.len() < MAX_GROUPS
        {
            // It is refused during faults.
            let _ = admin
                .order("/v1/cluster/split", &json!({ "groups": groups.len() + 1 }))
                .await;
        }
        sleep(PAUSE).await;
    }
}

/// A healed cluster ends the splits that were asked for, and has split at least once.
pub(super) async fn finish(stage: &Stage, first_groups: u32) {
    operator::demand(stage, 1, &["split", "--wait"]).await;
    let groups = stage.cluster.admin(1).groups().await.map_or(0, |groups| groups.len());
    println!("jepsen: {first_groups} groups were split into {groups}");
    if groups <= first_groups as usize {
        operator::demand(stage, 1, &["split", "1", "--wait"]).await;
    }
}
