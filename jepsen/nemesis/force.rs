//! Loses all nodes but one, which forces a new cluster. While the survivor was away, the others repacked its streams into
//! objects that it does not know. It must serve those streams, and keep those objects until an operator prunes them.
//!
//! This comes after the final reads, because a forced cluster does not keep the promises that the other checkers verify.

use std::collections::BTreeSet;
use std::time::Duration;

use super::canary::Canary;
use super::operator;
use super::stage::{Stage, names};
use crate::cluster::{Cluster, Error};
use crate::history::Observation;

/// Small objects are merged with the next upload of their group.
const CANARY_BYTES: usize = 16 << 10;

/// Enough streams for most groups to get one.
const CANARIES: usize = 12;

/// A leader deletes objects a grace period after they died, and orphans a grace period after its election. That is 10 s.
const REPACK_LIMIT: Duration = Duration::from_secs(25);
const SWEEP_LIMIT: Duration = Duration::from_secs(15);

const START_LIMIT: Duration = Duration::from_secs(60);

/// `streams` are those of the workload, which has ended.
pub(crate) async fn strike(stage: &mut Stage, streams: &[String]) -> Result<(), Error> {
    let survivor = stage.rng.u32(1..=stage.cluster.size());
    let lost = Vec::from_iter((1..=stage.cluster.size()).filter(|id| *id != survivor));
    let Some(&other) = lost.first() else {
        return Ok(());
    };
    let Some(old) = Canary::create(stage, survivor, CANARY_BYTES).await else {
        return Ok(());
    };
    let mut known = Canary::adopt_some(stage, survivor, streams).await;
    if !old.wait_tiered(stage, survivor).await {
        return Ok(());
    }

    let open = stage.begin("force", names(&lost));
    stage.cluster.node(survivor).hold().await.end().await?;
    let before = keys(&stage.cluster, |_| true)?;
    let of_old = keys(&stage.cluster, |object| old.find_in(object).is_some())?;
    known.push(old);
    for _ in 0..CANARIES {
        Canary::create(stage, other, CANARY_BYTES).await;
    }
    let is_repacked = async || keys(&stage.cluster, |_| true).is_ok_and(|keys| keys.is_disjoint(&of_old));
    let is_repacked = stage.until(REPACK_LIMIT, is_repacked).await;
    for id in &lost {
        stage.cluster.node(*id).empty().await?;
    }
    let unknown = &keys(&stage.cluster, |_| true)? - &before;

    let force = ["--force-new-cluster", "yes"];
    stage.cluster.start_node_with(survivor, &force).await?;
    let is_ready = async || stage.cluster.admin(survivor).ready().await.is_ok();
    stage.until(START_LIMIT, is_ready).await;
    let mut deleted = Vec::new();
    let has_swept = async || {
        let keys = keys(&stage.cluster, |_| true).unwrap_or_default();
        deleted = Vec::from_iter(unknown.difference(&keys).cloned());
        !deleted.is_empty()
    };
    stage.until(SWEEP_LIMIT, has_swept).await;
    let count = unknown.len() as u64;
    stage.observe(survivor, Observation::UnknownObjects { count, deleted });
    let are_read = Canary::observe_all(stage, survivor, &known).await;

    let mut said = vec![format!(
        "{count} unknown objects; the survivor's were deleted: {is_repacked}"
    )];
    said.extend(operator::join_all(stage, &lost).await?);
    // A new node has cached nothing, so its reads show what pruning has left.
    if are_read && operator::demand(stage, survivor, &["tier", "prune", "--yes"]).await {
        Canary::observe_all(stage, other, &known).await;
    }
    stage.end(open, true, said.join("; "));
    Ok(())
}

/// The keys of the objects that `is_wanted` accepts.
pub(super) fn keys(cluster: &Cluster, is_wanted: impl Fn(&[u8]) -> bool) -> Result<BTreeSet<String>, Error> {
    let bucket = cluster.bucket()?.lock()?;
    let wanted = bucket.objects.iter().filter(|(_, object)| is_wanted(object));
    Ok(wanted.map(|(key, _)| key.clone()).collect())
}
