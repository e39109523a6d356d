//! The blocks that reads need: a bounded cache, in which concurrent reads share a download, with read-ahead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{FutureExt as _, Shared, try_join_all};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use weir_protocol::Fault;
use weir_storage::features::tier::{Block, Blocks, Extent, Missing, ObjectId, TIERED};

use super::BucketClient;

/// About the most that one request downloads. This and the other limits count blocks without compression.
const SPAN_BYTES: u64 = 4 << 20;

/// How far a read looks ahead, and with how many requests at most.
const AHEAD_BYTES: u64 = 4 * SPAN_BYTES;
const AHEAD_SPANS: usize = 8;

/// Shorter reads look for a message boundary, or for the last messages, and do not go on.
const AHEAD_FROM_BYTES: u64 = 64 * 1024;

/// Downloads of a node at once, if they are small. Together they never exceed the cache's size.
const CONCURRENT_DOWNLOADS: u32 = 32;

/// The memory of a cached block beside its bytes.
const OVERHEAD_BYTES: u64 = 512;

/// How long a block stays without a read. Deletes do not invalidate the cache, so the blocks of deleted objects would fill it.
const UNUSED_TIME: Duration = Duration::from_secs(300);

/// An object, and an offset in it.
type Key = (ObjectId, u64);

/// How long a block counts as missing or damaged without another request. One read of lost data makes many attempts.
const UNREADABLE_TIME: Duration = Duration::from_secs(1);

/// If reads of so many objects time out, the whole bucket is slow.
const STALLED_OBJECTS: usize = 3;

/// A block, once it is downloaded; `None` if it is missing or damaged. Fails if the download does.
type Pending = Shared<oneshot::Receiver<Option<Arc<Block>>>>;

pub(crate) struct Cache {
    client: Arc<BucketClient>,
    capacity_bytes: u64,
    slots: Mutex<Slots>,
    downloads: Semaphore,
    /// The objects whose reads have timed out, until a download succeeds. Only one read at a time waits for them, or for a slow
    /// bucket, so that those reads do not hold the memory that all responses share.
    stalled: Mutex<BTreeSet<ObjectId>>,
    trial: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Slots {
    by_key: BTreeMap<Key, Slot>,
    /// The keys by their last use.
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: u64,
    /// The part of `bytes` that was read ahead, and not needed yet.
    ahead_bytes: u64,
}

struct Slot {
    block: Pending,
    bytes: u64,
    last_use: u64,
    used_at: Instant,
    is_ahead: bool,
}

fn key(extent: &Extent) -> Key {
    (extent.object, extent.offset)
}

impl Slots {
    fn insert(&mut self, key: Key, mut slot: Slot) {
        self.uses += 1;
        slot.last_use = self.uses;
        slot.used_at = Instant::now();
        self.bytes += slot.bytes;
        if slot.is_ahead {
            self.ahead_bytes += slot.bytes;
        }
        self.by_use.insert(slot.last_use, key);
        self.by_key.insert(key, slot);
    }

    fn remove(&mut self, key: Key) -> Option<Slot> {
        let slot = self.by_key.remove(&key)?;
        self.by_use.remove(&slot.last_use);
        self.bytes -= slot.bytes;
        if slot.is_ahead {
            self.ahead_bytes -= slot.bytes;
        }
        Some(slot)
    }

    /// Marks a block as used last.
    fn touch(&mut self, key: Key, is_needed: bool) -> Option<Pending> {
        let mut slot = self.remove(key)?;
        slot.is_ahead &= !is_needed;
        let block = slot.block.clone();
        self.insert(key, slot);
        Some(block)
    }

    fn evict(&mut self, capacity_bytes: u64) {
        while let Some(&key) = self.by_use.values().next()
            && let Some(oldest) = self.by_key.get(&key)
            && (self.bytes > capacity_bytes || oldest.used_at.elapsed() >= UNUSED_TIME)
        {
            self.remove(key);
        }
    }
}

pub(super) fn decoded_bytes(extents: &[Extent]) -> u64 {
    extents.iter().map(Extent::decoded_bytes).sum()
}

/// Splits extents into runs that one request can fetch.
pub(super) fn spans(extents: impl IntoIterator<Item = Extent>) -> Vec<Vec<Extent>> {
    let mut spans = Vec::<Vec<Extent>>::new();
    let mut span_bytes = 0;
    for extent in extents {
        let follows = |last: &Extent| (last.object, last.range().end) == key(&extent);
        let continues = |span: &&mut Vec<Extent>| span_bytes < SPAN_BYTES && span.last().is_some_and(follows);
        if let Some(span) = spans.last_mut().filter(continues) {
            span.push(extent);
        } else {
            spans.push(vec![extent]);
            span_bytes = 0;
        }
        span_bytes += extent.decoded_bytes();
    }
    spans
}

impl Cache {
    pub(super) fn new(client: Arc<BucketClient>, capacity_bytes: u64) -> Self {
        Self {
            client,
            capacity_bytes: capacity_bytes.max(2 * SPAN_BYTES),
            slots: Mutex::default(),
            downloads: Semaphore::new(CONCURRENT_DOWNLOADS as usize),
            stalled: Mutex::default(),
            trial: tokio::sync::Mutex::default(),
        }
    }

    /// Adds the blocks for a read of `max_bytes` to `blocks`, and returns the extents of those that are missing or damaged.
    /// Downloads continue after the deadline, so a retry gets further.
    pub(crate) async fn load(
        self: &Arc<Self>,
        group: u64,
        missing: &Missing,
        max_bytes: u64,
        deadline: Instant,
        blocks: &mut Blocks,
    ) -> Result<Vec<Extent>, Fault> {
        let until = missing.at.saturating_add(max_bytes.max(1));
        let (needed, following) = missing
            .extents
            .split_at(missing.extents.partition_point(|extent| extent.start < until));
        let is_slow = {
            let stalled = self.stalled.lock();
            stalled.len() >= STALLED_OBJECTS || needed.iter().any(|extent| stalled.contains(&extent.object))
        };
        let trial = is_slow.then(|| self.trial.try_lock());
        let may_wait = !matches!(trial, Some(Err(_)));
        let ahead = if max_bytes >= AHEAD_FROM_BYTES && !is_slow {
            following
        } else {
            &[]
        };
        let pending = try_join_all(self.request(group, needed, ahead, may_wait).ok_or(TIERED)?);
        let deadline = if may_wait { deadline } else { Instant::now() };
        let Ok(loaded) = timeout_at(deadline, pending).await else {
            if may_wait {
                let mut stalled = self.stalled.lock();
                if stalled.len() < STALLED_OBJECTS {
                    stalled.extend(needed.first().map(|extent| extent.object));
                }
                self.client
                    .note_outage("reads from the bucket take too long".to_owned());
            }
            return Err(TIERED);
        };
        let mut unreadable = Vec::new();
        for (extent, block) in needed.iter().zip(loaded.map_err(|_| TIERED)?) {
            match block {
                Some(block) => blocks.insert(extent, block),
                None => unreadable.push(*extent),
            }
        }
        Ok(unreadable)
    }

    /// Drops the blocks that no read has used for a while.
    pub(super) fn evict(&self) {
        self.slots.lock().evict(self.capacity_bytes);
    }

    /// Makes the next read download these blocks again.
    pub(super) fn forget(&self, extents: &[Extent]) {
        let mut slots = self.slots.lock();
        for extent in extents {
            slots.remove(key(extent));
        }
    }

    /// Starts the downloads that are missing, if it may, and returns the needed blocks.
    fn request(
        self: &Arc<Self>,
        group: u64,
        needed: &[Extent],
        ahead: &[Extent],
        may_start: bool,
    ) -> Option<Vec<Pending>> {
        let mut slots = self.slots.lock();
        let needed_until = needed.last()?.end;
        if may_start {
            let room_bytes = (self.capacity_bytes / 2).saturating_sub(slots.ahead_bytes);
            let ahead = if room_bytes >= SPAN_BYTES { ahead } else { &[] };
            let lacking = needed
                .iter()
                .chain(ahead)
                .filter(|extent| !slots.by_key.contains_key(&key(extent)));
            let mut ahead_spans = 0;
            let mut ahead_bytes = 0;
            for span in spans(lacking.copied()) {
                let start = span.first()?.start;
                let is_far = start >= needed_until + AHEAD_BYTES || ahead_spans == AHEAD_SPANS;
                if start >= needed_until && (is_far || ahead_bytes + SPAN_BYTES > room_bytes) {
                    break;
                }
                if start >= needed_until {
                    ahead_spans += 1;
                }
                ahead_bytes += decoded_bytes(&span);
                self.download(&mut slots, group, span);
            }
        }
        for extent in ahead
            .iter()
            .take_while(|extent| extent.start < needed_until + AHEAD_BYTES)
        {
            slots.touch(key(extent), false);
        }
        let pending = needed.iter().map(|extent| slots.touch(key(extent), true)).collect();
        slots.evict(self.capacity_bytes);
        pending
    }

    fn download(self: &Arc<Self>, slots: &mut Slots, group: u64, span: Vec<Extent>) {
        let mut senders = Vec::with_capacity(span.len());
        for extent in &span {
            let (sender, receiver) = oneshot::channel();
            senders.push(sender);
            let slot = Slot {
                block: receiver.shared(),
                bytes: extent.decoded_bytes() + OVERHEAD_BYTES,
                last_use: 0,
                used_at: Instant::now(),
                is_ahead: true,
            };
            slots.insert(key(extent), slot);
        }
        let cache = Arc::clone(self);
        tokio::spawn(async move {
            let bytes = decoded_bytes(&span);
            let shares = (bytes * u64::from(CONCURRENT_DOWNLOADS)).div_ceil(cache.capacity_bytes);
            let permit = cache
                .downloads
                .acquire_many(shares.min(CONCURRENT_DOWNLOADS.into()) as u32)
                .await;
            if senders.iter().all(oneshot::Sender::is_closed) {
                return;
            }
            let Ok(blocks) = cache.client.get_blocks(group, &span).await else {
                return cache.forget(&span);
            };
            drop(permit);
            cache.stalled.lock().clear();
            let mut unreadable = Vec::new();
            for ((sender, block), extent) in senders.into_iter().zip(blocks).zip(span) {
                if block.is_none() {
                    unreadable.push(extent);
                }
                // It may have been evicted.
                let _ = sender.send(block.map(Arc::new));
            }
            if !unreadable.is_empty() {
                sleep(UNREADABLE_TIME).await;
                cache.forget(&unreadable);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unused_block_is_evicted_despite_room() {
        let mut slots = Slots::default();
        let [read, unread] = [0, 1].map(|offset| (ObjectId::default(), offset));
        for key in [read, unread] {
            let slot = Slot {
                block: oneshot::channel().1.shared(),
                bytes: 10,
                last_use: 0,
                used_at: Instant::now(),
                is_ahead: true,
            };
            slots.insert(key, slot);
        }
        for expected in [(20, 10), (10, 0)] {
            sleep(UNUSED_TIME / 2).await;
            slots.evict(1000);
            assert!(slots.touch(read, true).is_some());
            assert_eq!((slots.bytes, slots.ahead_bytes), expected);
        }
    }
}
