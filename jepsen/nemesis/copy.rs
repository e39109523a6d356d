//! Copies a node's volume to the spare node, which cannot reach the others and forces a cluster of its own. Both clusters then
//! use one folder of the bucket. Both must alert, and neither may delete an object until the copy has left.
//!
//! This comes after the final reads, as nothing is deleted or erased meanwhile.

use std::time::Duration;

use serde_json::Value;

use super::canary::Canary;
use super::force::keys;
use super::old_copy::replace_by;
use super::operator;
use super::stage::{Stage, names};
use crate::cluster::Error;
use crate::history::Observation;
use crate::net::Rule;

const CANARY_BYTES: usize = 16 << 10;

/// Time limit for a cluster to notice that the other has come, or has left.
const NOTICE_LIMIT: Duration = Duration::from_secs(60);

/// A dead object would be deleted after the grace period of 10 s.
const CONTEST: Duration = Duration::from_secs(15);

pub(crate) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    let Some(spare) = operator::spare(stage) else {
        return Ok(());
    };
    let mut shared = Vec::new();
    for _ in 0..2 {
        match Canary::create(stage, 1, CANARY_BYTES).await {
            Some(canary) if canary.wait_tiered(stage, 1).await => shared.push(canary),
            _ => return Ok(()),
        }
    }
    operator::wait_level(stage).await;
    let open = stage.begin("copy", names(&[spare]));
    start_copy(stage, spare).await?;
    for id in [1, spare] {
        let is_noticed = stage.until(NOTICE_LIMIT, async || is_contested(stage, id).await == Some(true));
        let is_noticed = is_noticed.await;
        let what = "that another cluster uses its folder".to_owned();
        stage.observe(id, Observation::OtherHistory { what, is_noticed });
    }

    // Each cluster deletes the stream that the other keeps.
    let before = keys(&stage.cluster, |object| {
        shared.iter().any(|each| each.find_in(object).is_some())
    })?;
    let (of_original, of_copy) = (&shared[0], &shared[1]);
    of_copy.delete(stage, 1).await;
    of_original.delete(stage, spare).await;
    tokio::time::sleep(CONTEST).await;
    let deleted = Vec::from_iter(before.difference(&keys(&stage.cluster, |_| true)?).cloned());
    stage.observe(1, Observation::ContestedFolder { deleted });

    operator::demand(stage, spare, &["recover", "--as-copy", "--yes"]).await;
    of_copy.observe(stage, spare, true).await;
    of_original.observe(stage, 1, true).await;
    let is_noticed = stage.until(NOTICE_LIMIT, async || is_contested(stage, 1).await == Some(false));
    let is_noticed = is_noticed.await;
    let what = "that its copy has left the folder".to_owned();
    stage.observe(1, Observation::OtherHistory { what, is_noticed });
    stage.cluster.node(spare).empty().await?;
    stage.cluster.rules.heal();
    stage.end(open, true, format!("{} objects were shared", before.len()));
    Ok(())
}

async fn start_copy(stage: &Stage, spare: u32) -> Result<(), Error> {
    let cluster = &stage.cluster;
    cluster.node(1).hold().await.kill().await?;
    replace_by(cluster.node(spare).data_dir(), cluster.node(1).data_dir()).await?;
    cluster.start_node(1).await?;
    for node in cluster.members() {
        cluster.rules.set_both(node.id as usize, spare as usize, Rule::CUT);
    }
    cluster.start_node_with(spare, &["--force-new-cluster", "yes"]).await
}

/// `None` if the node does not say.
async fn is_contested(stage: &Stage, id: u32) -> Option<bool> {
    let status: Value = stage.cluster.admin(id).get("/v1/cluster").await.ok()?;
    status["tier"]["is_contested"].as_bool()
}
