//! Loses a majority of the nodes, and runs `weir cluster recover` on the others. In half of the cases the lost nodes were only
//! frozen, and thaw afterwards.
//!
//! This comes after the final reads, because a recovered cluster does not keep the promises that the other checkers verify.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::canary::Canary;
use super::operator;
use super::stage::{Stage, names};
use crate::cluster::Error;
use crate::history::Observation;
use crate::net::Rule;

/// Streams that only the majority gets. Most groups get one.
const LATE_STREAMS: usize = 8;

/// Time limit for a thawed node to stop serving.
const STOP_LIMIT: Duration = Duration::from_secs(15);

/// A survivor is killed within this time after the command has started, in milliseconds.
const KILL_WITHIN_MS: u64 = 3000;

const RECOVER: [&str; 4] = ["recover", "--yes", "--drop-lost-groups", "--json"];

/// `streams` are those of the workload, which has ended.
pub(crate) async fn strike(stage: &mut Stage, streams: &[String]) -> Result<(), Error> {
    let size = stage.cluster.size();
    if size < 2 {
        return Ok(());
    }
    let count = stage.rng.u32(1..=size / 2);
    let survivors = stage.pick(count);
    let lost = Vec::from_iter((1..=size).filter(|id| !survivors.contains(id)));
    let early = Canary::on_all_replicas(stage, streams).await;
    let thaws = stage.rng.bool();
    let open = stage.begin(if thaws { "recover-thaw" } else { "recover-loss" }, names(&lost));
    let late = cut_off(stage, &survivors, &lost).await;
    for id in &lost {
        match thaws {
            true => drop(stage.cluster.node(*id).hold().await.pause()?),
            false => stage.cluster.node(*id).empty().await?,
        }
    }
    stage.cluster.rules.heal();
    let driver = survivors[0];
    let Some(plan) = recover(stage, &survivors).await? else {
        stage.end(open, true, "the recovery has failed");
        return Ok(());
    };
    if thaws {
        thaw(stage, &lost).await?;
    }
    // The API does not tell a stream's group, so one group's loss excuses those of all.
    let has_loss = |losses: &[&str]| {
        let mut groups = plan["groups"].as_array().into_iter().flatten();
        groups.any(|group| group["group"] != 0 && losses.iter().any(|loss| group["loss"] == *loss))
    };
    let drops = has_loss(&["some-streams", "all-streams"]);
    let mut kept = Canary::observe_existing(stage, driver, early, drops).await;
    kept.extend(Canary::observe_existing(stage, driver, late, drops || has_loss(&["recent-writes"])).await);

    let mut said = vec![format!("{} streams are kept; the plan: {}", kept.len(), plan["groups"])];
    said.extend(operator::join_all(stage, &lost).await?);
    if thaws && stage.cluster.bucket().is_ok() {
        operator::demand(stage, driver, &["tier", "claim", "--yes"]).await;
    }
    operator::demand(stage, driver, &["groups", "--hash"]).await;
    Canary::observe_all(stage, lost[0], &kept).await;
    stage.end(open, true, said.join("; "));
    Ok(())
}

/// Partitions the survivors from the others, in half of the cases during a split. Returns streams that they have missed.
async fn cut_off(stage: &mut Stage, survivors: &[u32], lost: &[u32]) -> Vec<Canary> {
    if stage.rng.bool() {
        operator::order(stage, &[], "/v1/cluster/groups/1/split", &json!({})).await;
        sleep(Duration::from_millis(stage.rng.u64(..1000))).await;
    }
    for one in survivors {
        for other in lost {
            stage.cluster.rules.set_both(*one as usize, *other as usize, Rule::CUT);
        }
    }
    let mut late = Vec::new();
    for _ in 0..LATE_STREAMS {
        late.extend(Canary::try_create(stage, lost[0]).await);
    }
    late
}

/// Returns the plan of the dry run, unless a command has kept failing. In half of the cases, a first attempt is interrupted.
pub(super) async fn recover(stage: &mut Stage, survivors: &[u32]) -> Result<Option<Value>, Error> {
    let driver = survivors[0];
    let Some(plan) = operator::demand_output(stage, driver, &["recover", "--dry-run", "--json"]).await else {
        return Ok(None);
    };
    let plan = serde_json::from_str(&plan).map_err(|error| Error::state(format!("no plan: {error}: {plan}")))?;
    if stage.rng.bool() {
        let victim = survivors[stage.rng.usize(..survivors.len())];
        let delay = Duration::from_millis(stage.rng.u64(..KILL_WITHIN_MS));
        let cluster = &stage.cluster;
        let interrupt = async {
            sleep(delay).await;
            cluster.node(victim).hold().await.kill().await?;
            cluster.start_node(victim).await
        };
        let (_, interrupted) = tokio::join!(cluster.node(driver).operate(&RECOVER), interrupt);
        interrupted?;
        // Otherwise the next attempt would count it as lost.
        cluster
            .admin(victim)
            .wait_for("/v1/node", operator::START_LIMIT)
            .await?;
    }
    Ok(operator::demand(stage, driver, &RECOVER).await.then_some(plan))
}

/// Each old node must say that it was left behind, and refuse writes.
async fn thaw(stage: &mut Stage, old: &[u32]) -> Result<(), Error> {
    for id in old {
        stage.cluster.node(*id).hold().await.resume()?;
    }
    for id in old {
        let has_stopped = async || {
            let ready = stage.cluster.admin(*id).ready().await;
            ready.is_err_and(|error| error.to_string().contains("recovered without"))
        };
        let has_stopped = stage.until(STOP_LIMIT, has_stopped).await;
        let is_noticed = has_stopped && Canary::try_create(stage, *id).await.is_none();
        let what = "that the cluster was recovered without it".to_owned();
        stage.observe(*id, Observation::OtherHistory { what, is_noticed });
    }
    Ok(())
}
