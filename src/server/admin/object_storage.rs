//! Operations on the cold tier, and the record of backups. `/v1/cluster` shows both.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use tokio::time::timeout;
use weir_admin_api::backup::RecordBackup;
use weir_admin_api::tier::{
    AfterBlock, AfterStream, BlocksRestored, LostBlocks, LostPage, TierCheck, TierLocation, TierMode, TierPruned,
};
use weir_admin_api::{Empty, NoArguments, routes};
use weir_protocol::StreamName;

use super::problem::{Code, Problem};
use super::request::Parsed;
use super::routing::{Call, Routes};

/// Blocks to restore arrive as one object: 8 MiB, one more block, and its index.
const MAX_BLOCKS_BYTES: usize = 12 << 20;
const BLOCKS_TIMEOUT: Duration = Duration::from_secs(120);
const BLOCKS_TYPE: &str = "application/octet-stream";

pub(super) fn add_to(router: &mut Routes) {
    router.add(recall);
    router.add(resume);
    router.add(claim);
    router.add(relocate);
    router.add(check);
    router.add(sweep);
    router.add(prune);
    router.add(lost_streams);
    router.add(lost_blocks);
    router.add(restore_blocks);
    router.add(record_backup);
}

async fn recall(call: Call<routes::RecallTier>, _: NoArguments) -> Result<TierMode, Problem> {
    call.node()?.tier.set_recalls(true).await?;
    Ok(TierMode { recalls: true })
}

async fn resume(call: Call<routes::ResumeTier>, _: NoArguments) -> Result<TierMode, Problem> {
    call.node()?.tier.set_recalls(false).await?;
    Ok(TierMode { recalls: false })
}

async fn record_backup(call: Call<routes::RecordBackup>, request: RecordBackup) -> Result<Empty, Problem> {
    let node = call.node()?;
    match request.point {
        Some(point) => {
            node.backups
                .record_point(point.interval_seconds, point.full_due_in_seconds)
                .await?
        }
        None => node.backups.record_backup().await?,
    }
    Ok(Empty {})
}

async fn relocate(call: Call<routes::RelocateTier>, _: NoArguments) -> Result<TierLocation, Problem> {
    let url = call.node()?.tier.relocate_tier().await?;
    Ok(TierLocation { url })
}

async fn claim(call: Call<routes::ClaimTier>, _: NoArguments) -> Result<Empty, Problem> {
    call.node()?.tier.claim_tier().await?;
    Ok(Empty {})
}

async fn check(call: Call<routes::CheckGroupTier>, _: NoArguments) -> Result<TierCheck, Problem> {
    Ok(call.node()?.tier.check_tier(call.id()?).await?)
}

async fn sweep(call: Call<routes::SweepGroupTier>, _: NoArguments) -> Result<Empty, Problem> {
    call.node()?.tier.sweep_tier(call.id()?).await?;
    Ok(Empty {})
}

async fn prune(call: Call<routes::PruneGroupTier>, _: NoArguments) -> Result<TierPruned, Problem> {
    let deleted = call.node()?.tier.prune_tier(call.id()?).await?;
    Ok(TierPruned {
        deleted_objects: deleted,
    })
}

async fn lost_streams(call: Call<routes::ListLostStreams>, query: Parsed<AfterStream>) -> Result<LostPage, Problem> {
    let AfterStream { after } = query?;
    let after = after.as_deref().map(StreamName::new).transpose();
    let after = after.map_err(|error| Problem::new(Code::InvalidRequest, format!("after: {error}")))?;
    Ok(call.node()?.tier.lost_streams(call.id()?, after).await?)
}

async fn lost_blocks(call: Call<routes::ListLostBlocks>, query: Parsed<AfterBlock>) -> Result<LostBlocks, Problem> {
    let AfterBlock { stream_id, end } = query?;
    let blocks = call.node()?.tier.lost_blocks(call.id()?, (stream_id, end)).await?;
    Ok(LostBlocks { blocks })
}

async fn restore_blocks(call: Call<routes::RestoreBlocks>, body: Option<Body>) -> Result<BlocksRestored, Problem> {
    let group = call.id()?;
    let invalid = || {
        let text = format!("the body must be {BLOCKS_TYPE} with the blocks that `weir cluster tier repair` sends");
        Problem::new(Code::InvalidRequest, text)
    };
    let body = body.ok_or_else(invalid)?;
    let blocks = timeout(BLOCKS_TIMEOUT, to_bytes(body, MAX_BLOCKS_BYTES)).await;
    let blocks = blocks.ok().and_then(Result::ok).ok_or_else(invalid)?;
    let restored = call
        .node()?
        .tier
        .restore_blocks(group, blocks)
        .await?
        .ok_or_else(invalid)?;
    Ok(BlocksRestored {
        restored_bytes: restored,
    })
}
