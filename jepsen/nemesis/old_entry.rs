//! Damages an old entry in the journals of all running nodes, while another node is down. That one returns behind or new, so
//! the leader reads the entry to send it. No node may exit, and the cluster must settle.

use super::canary::Canary;
use super::rejoin::{CANARY_BYTES, RETURN_LIMIT, Spot, what_is_missing};
use super::stage::{Stage, names};
use super::{operator, process};
use crate::cluster::Error;
use crate::history::Observation;

/// Together more than a journal caches.
const PADDINGS: usize = 18;
const PADDING_BYTES: usize = 1 << 20;

pub(super) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    let absent = stage.pick_expendable().await[0];
    if stage.expendable() == 0 || !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let is_new = stage.rng.bool();
    let running = Vec::from_iter((1..=stage.cluster.size()).filter(|id| *id != absent));
    let name = if is_new { "old-entry-new" } else { "old-entry-behind" };
    let open = stage.begin(name, names(&Vec::from_iter(1..=stage.cluster.size())));
    process::kill_now(stage, &[absent]).await?;
    let flipped = damage_old_entry(stage, &running).await;
    let mut said = format!("{flipped} journals damaged while n{absent} was down");
    if is_new {
        stage.cluster.node(absent).empty().await?;
        said = format!("{said}; {}", operator::join(stage, absent).await?);
    } else {
        stage.cluster.start_node(absent).await?;
    }
    // The scrub comes last, so replication meets the damage first.
    let mut missing = None;
    let has_returned = async || {
        missing = what_is_missing(&stage.cluster, absent).await;
        missing.is_none()
    };
    stage.until(RETURN_LIMIT, has_returned).await;
    stage.observe(absent, Observation::Rejoin { missing });
    stage.end(open, flipped > 0, said);
    Ok(())
}

/// Returns how many journals it has damaged.
async fn damage_old_entry(stage: &mut Stage, ids: &[u32]) -> usize {
    let Some(canary) = Canary::create(stage, ids[0], CANARY_BYTES).await else {
        return 0;
    };
    for _ in 0..PADDINGS {
        if let Some(padding) = Canary::create(stage, ids[0], PADDING_BYTES).await {
            padding.delete(stage, ids[0]).await;
        }
    }
    let spots = ids
        .iter()
        .filter_map(|id| Spot::in_journal(stage.cluster.node(*id).data_dir(), &canary));
    // A node may delete a segment at any time.
    spots.filter(|spot| spot.flip().is_ok()).count()
}
