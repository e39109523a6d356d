//! Data that the cold tier's bucket has lost, and objects that are not in the cluster's index.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use weir_admin_api::tier::{LostBlock, LostPage, TierCheck};
use weir_budget::Client;
use weir_meta::Command;
use weir_proto::meta::Claim;
use weir_protocol::{Fault, StreamName};
use weir_storage::features::tier::{self, ObjectId, Update};

use super::AdminError;
use super::tier::Tiering;
use crate::features::tier::{GroupTier, TierError, losses, lost_from_pb, lost_to_pb, scan_lost};
use crate::replication::group::Group;

/// How many blocks a page of [`Tiering::lost_blocks`] has.
const PAGE_BLOCKS: usize = 10_000;

pub(super) fn failed(group: u64, error: impl Into<TierError>) -> AdminError {
    match error.into() {
        error @ (TierError::Bucket(_) | TierError::Group(_)) => {
            AdminError::Unavailable(format!("group {group}: {error}"))
        }
        error @ (TierError::Location(_) | TierError::Damaged(_)) => {
            AdminError::Impossible(format!("group {group}: {error}"))
        }
    }
}

/// Runs `work` to completion even if the caller is cancelled, so that retries of a long request make progress.
async fn detached<T: Send + 'static>(
    group: u64,
    work: impl Future<Output = Result<T, TierError>> + Send + 'static,
) -> Result<T, AdminError> {
    let joined = tokio::spawn(work).await;
    let result = joined.unwrap_or_else(|error| Err(Fault::Storage(error.to_string()).into()));
    result.map_err(|error| failed(group, error))
}

impl Tiering {
    fn group_tier(&self, group: u64) -> Result<GroupTier, AdminError> {
        let missing = || AdminError::Impossible(format!("node {} has no tier_url", self.node));
        self.cold_tier.of(self.local.hosted_group(group)?).ok_or_else(missing)
    }

    /// Compares a group's folder in the bucket with its index, and records which objects are lost or have reappeared. Does
    /// not verify the checksums of the other objects.
    ///
    /// # Errors
    /// On a node without a replica or the bucket, and if either fails.
    pub async fn check_tier(&self, group: u64) -> Result<TierCheck, AdminError> {
        let objects = self.group_tier(group)?;
        let local = self.local.hosted_group(group)?;
        detached(group, async move {
            objects.check().await?;
            let lost = losses(&local).await?;
            Ok(TierCheck {
                lost_bytes: lost.bytes,
                lost_streams: lost.streams,
                unknown_objects: local.host.read_store(tier::bucket_state).await?.unknown_objects,
            })
        })
        .await
    }

    /// Deletes the objects that a group or a split has stored but never published.
    ///
    /// # Errors
    /// As [`Tiering::check_tier`], during a split, and while they may have the last copy of something.
    pub async fn sweep_tier(&self, group: u64) -> Result<(), AdminError> {
        let objects = self.group_tier(group)?;
        detached(group, async move { objects.sweep_all().await.map(drop) }).await
    }

    /// A page of a group's streams whose tiered data is recorded as lost.
    ///
    /// # Errors
    /// On a node without a current replica.
    pub async fn lost_streams(&self, group: u64, after: Option<StreamName>) -> Result<LostPage, AdminError> {
        let local = self.local.hosted_group(group)?;
        let page = local
            .reader
            .read_after_barrier(move |store| scan_lost(store, after.as_ref()));
        let page = page.await.map_err(|fault| failed(group, fault))?;
        let streams = page.streams.into_iter().map(|lost| lost_to_pb(lost, usize::MAX));
        Ok(LostPage {
            streams: streams.map(|lost| lost_from_pb(group, lost)).collect(),
            next: page.next.map(|name| name.to_string()),
        })
    }

    /// A page of a group's lost blocks, after the one with this stream id and end. The last page is empty.
    ///
    /// # Errors
    /// As [`Tiering::lost_streams`].
    pub async fn lost_blocks(&self, group: u64, after: (u64, u64)) -> Result<Vec<LostBlock>, AdminError> {
        let local = self.local.hosted_group(group)?;
        let page = local
            .reader
            .read_after_barrier(move |store| tier::origins(store, &tier::lost_extents(store, after, PAGE_BLOCKS)?));
        let page = page.await.map_err(|fault| failed(group, fault))?;
        let blocks = page.into_iter().map(|extent| LostBlock {
            stream_id: extent.stream_id,
            start: extent.start,
            end: extent.end,
            checksum: extent.checksum,
        });
        Ok(blocks.collect())
    }

    /// Stores the blocks that a group has lost, out of [a batch](crate::BlockSearch::next_blocks), and returns their payload's
    /// size. `None` if `blocks` has another format.
    ///
    /// # Errors
    /// As [`Tiering::check_tier`].
    pub async fn restore_blocks(&self, group: u64, blocks: Bytes) -> Result<Option<u64>, AdminError> {
        let objects = self.group_tier(group)?;
        let Some(extents) = tier::read_index(ObjectId::default(), &blocks) else {
            return Ok(None);
        };
        detached(group, async move {
            objects.restore_from_backup(blocks, extents).await.map(Some)
        })
        .await
    }

    /// Deletes a group's [unknown objects](TierCheck::unknown_objects), and returns how many there were. From then on, the
    /// objects from before a recovery are deleted like any others.
    ///
    /// # Errors
    /// As [`Tiering::check_tier`].
    pub async fn prune_tier(&self, group: u64) -> Result<u64, AdminError> {
        let objects = self.group_tier(group)?;
        detached(group, async move { objects.prune().await }).await
    }

    /// Records the `tier_url` of most nodes as the location of all groups, even if objects are missing there, and returns it.
    ///
    /// # Errors
    /// If no such URL exists. Some groups may have switched; repeating the call is safe.
    pub async fn relocate_tier(&self) -> Result<String, AdminError> {
        let url = self.cold_tier.majority_url().await;
        let refusal = "a majority of the nodes must respond at their recorded addresses, and have the same tier_url";
        let url = url.ok_or_else(|| AdminError::Impossible(refusal.to_owned()))?;
        let update = Update {
            location: url.clone(),
            relocate: true,
            ..Update::default()
        };
        let relocate = |group: Arc<Group>| {
            let update = update.clone();
            async move {
                group
                    .writer
                    .propose(Client::node(), update)
                    .await
                    .map_err(|fault| failed(group.id(), fault))
            }
        };
        try_join_all(self.manager.groups().into_iter().map(relocate)).await?;
        self.commands.run(Command::ClaimBucket(Claim::Any)).await?;
        Ok(url)
    }

    /// Takes back the cluster's folder in the bucket, after another cluster with the same id has used it. If that one still
    /// runs, it contests the folder again.
    ///
    /// # Errors
    /// If the meta group has no leader.
    pub async fn claim_tier(&self) -> Result<(), AdminError> {
        if self.status().is_some_and(|tier| tier.is_contested) {
            self.commands.run(Command::ClaimBucket(Claim::Marked)).await?;
        }
        Ok(())
    }
}
