//! Brings tiered payload back to the replicas' disks.

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use weir_bucket::BucketError;
use weir_proto::control::tier_report::Disk;
use weir_protocol::Fault;
use weir_storage::tier::{self, Candidate, Command, Cut, Extent, Recall};

use super::cache::spans;
use super::{GroupTier, TierError, propose_tier};

/// About how much one command brings back. Clients' writes wait behind it in the log.
const COMMAND_BYTES: u64 = 2 << 20;
const COMMAND_EXTENTS: usize = 256;

const CONCURRENT_DOWNLOADS: usize = 8;

impl GroupTier {
    /// Stops while a disk is tight, as clients' writes need the rest. Goes past streams whose objects cannot be read.
    pub(super) async fn recall(&self) -> Result<(), TierError> {
        let mut after = None;
        let mut result = Ok(());
        loop {
            let (state, _) = self.states().await?;
            if !state.recalls || state.payload_bytes == 0 || self.disk() == Disk::Tight || !self.group.leads() {
                return result;
            }
            let page = self.scan(after.clone(), self.options.after).await?;
            let tiered = page
                .candidates
                .into_iter()
                .filter(|stream| stream.last_tiered.is_some());
            let tiered: Vec<Candidate> = tiered.take(if result.is_ok() { COMMAND_EXTENTS } else { 1 }).collect();
            let Some(first) = tiered.first().map(|stream| stream.name.clone()) else {
                after = page.next;
                if after.is_none() {
                    return result;
                }
                continue;
            };
            let page = after.clone();
            let cuts = self
                .group
                .read_replica_store(move |store| store.scan_cuts(page.as_ref(), None))
                .await?
                .cuts;
            match self
                .recall_some(tiered, if self.has_bucket_state() { &cuts } else { &[] })
                .await
            {
                Err(error @ (TierError::Bucket(_) | TierError::Damaged(_))) if !self.tier.client.is_down() => {
                    // From now on streams go one by one, so that each failure has its stream.
                    if result.is_err() {
                        after = Some(first);
                    }
                    result = Err(error);
                }
                recalled => recalled?,
            }
        }
    }

    /// Recalls the last extents of the first of these streams, without the freed bytes of the `cuts`.
    async fn recall_some(&self, streams: Vec<Candidate>, cuts: &[Cut]) -> Result<(), TierError> {
        let memory = self.tier.memory.acquire().await;
        let chosen = self.group.read_store(move |store| {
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
        });
        let chosen: Vec<(String, Extent)> = chosen.await?;
        if chosen.is_empty() {
            return Err(Fault::Unavailable("the streams have changed").into());
        }
        let mut stored: Vec<Extent> = chosen.iter().map(|(_, extent)| *extent).collect();
        stored.sort_by_key(|extent| (extent.object, extent.offset));
        let download = |span: Vec<Extent>| async move {
            let blocks = self.tier.client.get_blocks(self.group.id(), &span).await?;
            Ok::<_, BucketError>(span.into_iter().zip(blocks).collect::<Vec<_>>())
        };
        let downloads = stream::iter(spans(stored))
            .map(download)
            .buffer_unordered(CONCURRENT_DOWNLOADS);
        let blocks: Vec<_> = downloads.try_concat().await?;
        let unreadable = blocks.iter().filter(|(_, block)| block.is_none());
        let unreadable: Vec<Extent> = unreadable.map(|(extent, _)| *extent).collect();
        if !unreadable.is_empty() {
            drop((blocks, memory));
            self.explain(unreadable).await?;
            return Err(TierError::Damaged("a block to recall is missing or damaged".to_owned()));
        }
        let recalls = chosen.into_iter().filter_map(|(stream, extent)| {
            let (_, block) = blocks.iter().find(|(fetched, _)| *fetched == extent)?;
            let block = block.as_ref()?;
            let cut = cuts.iter().find(|cut| cut.extent == extent);
            Some(Recall {
                stream,
                end: extent.end,
                block: cut.map_or_else(|| block.encoded().clone(), |cut| block.masked(&extent, &cut.kept)),
            })
        });
        let command = Command {
            recalls: recalls.collect(),
            ..Command::default()
        };
        Ok(propose_tier(&self.group, command).await?)
    }
}
