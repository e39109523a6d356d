//! Brings tiered payload back to the replicas' disks.

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use weir_bucket::BucketError;
use weir_budget::Client;
use weir_proto::control::tier_report::Disk;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault, StreamName};
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, Block, Candidate, Command, Cut, Extent, Recall};

use super::cache::spans;
use super::{GroupTier, TierError};
use crate::replication::lease::{Lease, Waiter};

/// About how much one command brings back. Clients' writes wait behind it in the log.
const COMMAND_BYTES: u64 = 2 << 20;
const COMMAND_EXTENTS: usize = 256;

const CONCURRENT_DOWNLOADS: usize = 8;

/// The last extents of the first of these streams, with their streams' names, for one command.
fn choose_extents(store: &dyn Storage, streams: Vec<Candidate>) -> Result<Vec<(String, Extent)>, StorageError> {
    let mut chosen = Vec::new();
    let mut bytes = 0;
    for stream in streams {
        if bytes >= COMMAND_BYTES || chosen.len() >= COMMAND_EXTENTS {
            break;
        }
        let limits = (COMMAND_EXTENTS - chosen.len(), COMMAND_BYTES - bytes);
        for extent in tier::last_extents(store, stream.id, stream.last_tiered.unwrap_or_default(), limits)? {
            bytes += extent.decoded_bytes();
            chosen.push((stream.name.to_string(), extent));
        }
    }
    Ok(chosen)
}

impl GroupTier {
    /// Recalls payload while it may. Skips streams whose objects cannot be read, and fails for them at the end.
    pub(super) async fn recall(&self, waiter: &Waiter) -> Result<(), TierError> {
        let mut after = None;
        let mut result = Ok(());
        while self.may_recall(waiter).await? {
            let page = self.scan(after.clone(), self.options.after).await?;
            let mut streams = page.candidates;
            streams.retain(|stream| stream.last_tiered.is_some());
            // After a failure, streams go one by one, so that each failure has its stream.
            streams.truncate(if result.is_ok() { COMMAND_EXTENTS } else { 1 });
            let Some(first) = streams.first().map(|stream| stream.name.clone()) else {
                after = page.next;
                if after.is_none() {
                    break;
                }
                continue;
            };
            let cuts = self.cuts_after(after.clone()).await?;
            match self.recall_streams(streams, &cuts).await {
                Ok(()) => {}
                Err(error @ (TierError::Bucket(_) | TierError::Damaged(_))) if !self.tier.client.is_down() => {
                    if result.is_err() {
                        after = Some(first);
                    }
                    result = Err(error);
                }
                Err(error) => return Err(error),
            }
        }
        result
    }

    /// A recall stops while a disk is tight, as clients' writes need the rest.
    async fn may_recall(&self, waiter: &Waiter) -> Result<bool, Fault> {
        let state = self.state().await?;
        let has_work = state.recalls && state.payload_bytes > 0;
        if !has_work || self.disk() == Disk::Tight || !self.group.host.leads() {
            waiter.clear();
            return Ok(false);
        }
        let lease = Lease::read(&self.group, Consistency::Eventual).await?;
        Ok(waiter.check(self.id(), &lease).is_ok())
    }

    /// The blocks of a page of streams that trims have freed in part.
    async fn cuts_after(&self, after: Option<StreamName>) -> Result<Vec<Cut>, Fault> {
        let page = self
            .group
            .host
            .read_replica_store(move |store| store.scan(|view| tier::scan_cuts(view, after.as_ref(), None)))
            .await?;
        Ok(page.cuts)
    }

    /// Recalls the last extents of the first of these streams, without the freed bytes of the `cuts`.
    async fn recall_streams(&self, streams: Vec<Candidate>, cuts: &[Cut]) -> Result<(), TierError> {
        let memory = self.tier.memory.acquire().await;
        let chosen = self
            .group
            .host
            .read_store(|store| choose_extents(store, streams))
            .await?;
        if chosen.is_empty() {
            return Err(FaultReason::RecallOutdated.fault().into());
        }
        let blocks = self
            .download(chosen.iter().map(|(_, extent)| *extent).collect())
            .await?;
        let mut command = Command::default();
        let mut unreadable = Vec::new();
        for (stream, extent) in chosen {
            let Some((_, Some(block))) = blocks.iter().find(|(downloaded, _)| *downloaded == extent) else {
                unreadable.push(extent);
                continue;
            };
            let block = match cuts.iter().find(|cut| cut.extent == extent) {
                Some(cut) => block.masked(&extent, &cut.kept),
                None => block.encoded().clone(),
            };
            let end = extent.end;
            command.recalls.push(Recall { stream, end, block });
        }
        if unreadable.is_empty() {
            return Ok(self.group.writer.propose(Client::node(), command).await?);
        }
        // A verification needs the memory.
        drop((blocks, command, memory));
        self.verify_unreadable(unreadable).await?;
        Err(TierError::Damaged("a block to recall is missing or damaged".to_owned()))
    }

    /// In any order. A block that is missing or damaged is `None`.
    async fn download(&self, mut extents: Vec<Extent>) -> Result<Vec<(Extent, Option<Block>)>, BucketError> {
        extents.sort_by_key(|extent| (extent.object, extent.offset));
        let download_span = |span: Vec<Extent>| async move {
            let blocks = self.tier.client.get_blocks(self.id(), &span).await?;
            Ok::<_, BucketError>(span.into_iter().zip(blocks).collect::<Vec<_>>())
        };
        let downloads = stream::iter(spans(extents)).map(download_span);
        downloads.buffer_unordered(CONCURRENT_DOWNLOADS).try_concat().await
    }
}
