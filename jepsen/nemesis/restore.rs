//! Takes all volumes back, each to another moment, and runs `weir cluster recover` as the manual says.
//!
//! This comes after the final reads, because later writes are lost.

use super::canary::Canary;
use super::old_copy::{copy_of, replace_by};
use super::stage::{Stage, names};
use super::{operator, recover};
use crate::cluster::Error;

/// `streams` are those of the workload, which has ended.
pub(crate) async fn strike(stage: &mut Stage, streams: &[String]) -> Result<(), Error> {
    let ids = Vec::from_iter(1..=stage.cluster.size());
    let early = Canary::on_all_replicas(stage, streams).await;
    let open = stage.begin("restore", names(&ids));
    let mut late = Vec::new();
    for id in &ids {
        late.extend(Canary::try_create(stage, *id).await);
        let node = stage.cluster.node(*id);
        node.hold().await.kill().await?;
        replace_by(&copy_of(node), node.data_dir()).await?;
        stage.cluster.start_node(*id).await?;
        stage.cluster.wait_settled(operator::START_LIMIT).await?;
    }
    late.extend(Canary::try_create(stage, 1).await);
    stage.cluster.kill_all().await?;
    for id in &ids {
        let node = stage.cluster.node(*id);
        replace_by(node.data_dir(), &copy_of(node)).await?;
    }
    for id in &ids {
        stage.cluster.start_node(*id).await?;
    }
    for id in &ids {
        let admin = stage.cluster.admin(*id);
        admin.wait_for("/v1/node", operator::START_LIMIT).await?;
    }
    let Some(plan) = recover::recover(stage, &ids).await? else {
        stage.end(open, true, "the recovery has failed");
        return Ok(());
    };
    let mut kept = Canary::observe_existing(stage, 1, early, false).await;
    kept.extend(Canary::observe_existing(stage, 1, late, true).await);
    let settled = stage.cluster.wait_settled(operator::START_LIMIT).await;
    operator::demand(stage, 1, &["groups", "--hash"]).await;
    Canary::observe_all(stage, stage.cluster.size(), &kept).await;
    let went_back = &plan["rolled_back_nodes"];
    stage.end(open, true, format!("went back: {went_back}; settled: {settled:?}"));
    Ok(())
}
