//! Shares reads and their encodings among all clients that wait for one stream.
//!
//! One append wakes all clients at the tail at once, all at the same offset. The first one reads and encodes, and the
//! others share its result. The data after an offset never changes within an incarnation of a stream. So a cached read
//! is never wrong; it can only end earlier than a new one, and the client then continues from there.
//!
//! The cache keeps reads for a moment only, and is bounded over all streams. A stream without appends or without
//! waiting clients takes no memory.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::TryFutureExt as _;
use http::Extensions;
use moka::future::Cache;
use parking_lot::{Mutex, MutexGuard};
use weir_budget::{Client, Cost, Pool, Reservation, compute, hold};
use weir_protocol::api::{HeldRead, StreamApi};
use weir_protocol::sse::{self, Control};
use weir_protocol::{Consistency, Described, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName};

use super::text;
use crate::admission::permit::ResponsePermit;
use crate::response::reference::Compat;

/// How often a client tries a shared read that was beyond another client's share.
const SHARED_READ_ATTEMPTS: usize = 3;

/// An SSE event that is not shared is encoded so many stored bytes at a time.
const EVENT_STEP_BYTES: usize = 192;

/// How many times larger than its messages an SSE event can be: each line break begins another `data:` line.
const MAX_EVENT_GROWTH: u64 = 6;

/// The most stored bytes in one SSE data event, and in one read that waiting clients share. A larger single message is
/// sent whole.
pub(crate) const LIVE_READ_BYTES: u64 = 256 * 1024;

/// The largest event that is broadcast, in stored bytes. What a client does not read of a larger one is kept for it
/// alone, and has to be counted.
const MAX_BROADCAST_BYTES: u64 = 16 * 1024;

/// The capacity of the read cache over all streams, in bytes. It is at most half the memory for responses.
const READ_CACHE_BYTES: u64 = 64 * 1024 * 1024;

/// How long the cache keeps a read: long enough for all clients that the same append woke.
const READ_CACHE_RETENTION: Duration = Duration::from_secs(2);

/// A stream's tail, as a watch reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct WatchedTail {
    pub(crate) offset: Offset,
    /// Whether the stream is closed there.
    pub(crate) closed: bool,
}

/// One read, and its encoding as an SSE event once a client needs it.
#[derive(Debug)]
pub(crate) struct SharedRead {
    pub(crate) result: ReadResult,
    /// The stream at the time of the read.
    pub(crate) stream: Described<()>,
    /// The read's part of the response budget.
    reservation: Reservation,
    /// How many bytes at the read's end an SSE event leaves to the next event.
    held_back: usize,
    event: OnceLock<Event>,
    /// The input of [`Self::event_steps`], with its memory if it is a copy.
    event_chunks: OnceLock<(Vec<Bytes>, Reservation)>,
}

/// A data event and the control event after it, in one buffer.
#[derive(Debug)]
struct Event {
    bytes: Bytes,
    data_length: usize,
    control: Control,
}

impl SharedRead {
    pub(crate) fn new(result: Described<ReadResult>, reservation: Reservation) -> Self {
        Self {
            held_back: text::unfinished(&result),
            stream: result.with(()),
            result: result.value,
            reservation,
            event: OnceLock::new(),
            event_chunks: OnceLock::new(),
        }
    }

    /// The position of a client that has received this as an event.
    pub(crate) fn event_end(&self) -> Offset {
        let end = self.result.next_offset.checked_sub(self.held_back as u64);
        self.result.history.label(end.unwrap_or(self.result.start))
    }

    /// Whether an event contains all of this read.
    pub(crate) fn is_complete(&self) -> bool {
        self.held_back == 0
    }

    /// Whether it is too large to broadcast.
    pub(crate) fn is_large(&self) -> bool {
        self.result.stored_bytes() > MAX_BROADCAST_BYTES
    }

    /// Whether an event would contain no data.
    pub(crate) fn is_event_empty(&self) -> bool {
        self.event_end() <= self.result.start
    }

    /// Whether a new read could give another event, given the stream's latest tail. The bytes held back may now be
    /// complete, or may never be.
    pub(crate) fn is_outdated(&self, tail: WatchedTail) -> bool {
        let end = self.result.next_offset;
        self.held_back > 0 && (tail.offset > end || (tail.closed && tail.offset == end))
    }

    /// The data event and this control event. Clients share one buffer if their control events are equal, as nearly all
    /// are: a client's cursor depends only on the time, unless the client is ahead of it.
    pub(crate) fn event(&self, control: Control, compat: Compat) -> (Bytes, Option<Bytes>) {
        let event = self.event.get_or_init(|| self.encode(control, compat));
        if event.control == control {
            (event.bytes.clone(), None)
        } else {
            (event.bytes.slice(..event.data_length), Some(control.event().into()))
        }
    }

    /// Whether [`Self::event`] has its result already, or there is memory for it.
    pub(crate) fn can_share_event(&self, budget: &Pool) -> bool {
        let stored_bytes = self.result.stored_bytes();
        let fits = stored_bytes <= LIVE_READ_BYTES && stored_bytes * MAX_EVENT_GROWTH <= budget.free();
        fits || !self.is_large() || self.event.get().is_some()
    }

    /// Does the heavy part of [`Self::event`] or [`Self::event_steps`] ahead of them.
    pub(crate) async fn prepare_event(
        self: Arc<Self>,
        client: &Client,
        budget: &Arc<Pool>,
        control: Control,
        compat: Compat,
    ) {
        let has_work = if self.can_share_event(budget) {
            self.event.get().is_none()
        } else {
            compat.rewrites(&self.result.content_type) && self.event_chunks.get().is_none()
        };
        if !has_work {
            return;
        }
        let cost = Cost::encoding(self.result.stored_bytes() as usize);
        let budget = Arc::clone(budget);
        let prepare = move || {
            // Others may have taken the memory meanwhile.
            if self.can_share_event(&budget) {
                self.event(control, compat);
            } else {
                self.event_chunks(compat);
            }
        };
        compute(client, cost, prepare).await;
    }

    fn event_chunks(&self, compat: Compat) -> &[Bytes] {
        let (chunks, _) = self.event_chunks.get_or_init(|| {
            let chunks = text::without_end(compat.pieces(&self.result), self.held_back);
            let mut copy = self.reservation.another();
            if compat.rewrites(&self.result.content_type) {
                copy.force(chunks.iter().map(|chunk| chunk.len() as u64).sum());
            }
            (chunks, copy)
        });
        chunks
    }

    /// The data event, encoded as it is sent. The iterator keeps the read's memory reserved.
    pub(crate) fn event_steps(self: Arc<Self>, compat: Compat) -> impl Iterator<Item = Bytes> + Send + use<> {
        let mut steps = sse::data_event_pieces(
            &self.result.content_type,
            self.event_chunks(compat).to_vec(),
            self.event_end(),
            EVENT_STEP_BYTES,
        );
        std::iter::from_fn(move || {
            let _reserved = &self;
            steps.next()
        })
    }

    fn encode(&self, control: Control, compat: Compat) -> Event {
        metrics::counter!("weir_http_sse_events_encoded_total").increment(1);
        let chunks = text::without_end(compat.pieces(&self.result), self.held_back);
        let data = sse::data_event(&self.result.content_type, &chunks, self.event_end());
        let control_event = control.event();
        let data_length = data.len();
        let mut bytes = BytesMut::from(data);
        bytes.put_slice(control_event.as_bytes());
        // Clients may hold the event for longer than the cache holds the read.
        let mut reservation = self.reservation.another();
        reservation.force(bytes.len() as u64);
        Event {
            bytes: hold(bytes.freeze(), reservation),
            data_length,
            control,
        }
    }

    /// The memory that a cached read takes, in bytes: the stored form, and an encoding of up to 4/3 of its size.
    fn weight(&self) -> u32 {
        let stored: usize = self
            .result
            .runs
            .iter()
            .map(|run| run.payload.len() + run.lengths.len() * 4)
            .sum();
        u32::try_from(stored / 3 * 8 + 512).unwrap_or(u32::MAX)
    }
}

/// Why there is no read to return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadMiss {
    /// The stream has no data after the offset. If it is closed, it never will.
    NoData { closed: bool },
    /// The response budget has no room for a large message.
    OverBudget,
    /// Another stream has the name now.
    Replaced,
    /// The read failed.
    Failed(ReadError),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Key {
    name: StreamName,
    incarnation: Incarnation,
    from: Offset,
    /// The tail that the read must have seen. Mostly `None`: any read will do.
    tail: Option<WatchedTail>,
}

/// How often [`ReadCache::make_room`] runs the cache's housekeeping.
const EVICTION_RUNS: usize = 4;

/// The number of slots in [`RecentReads`].
const RECENT_SLOTS: usize = 64;

/// The last read of a stream, if it is still in memory.
type Slot = Option<(Key, Weak<SharedRead>)>;

/// The last reads of some streams, in front of the cache, for the many clients that ask for the same one in a row. It
/// keeps no read alive.
struct RecentReads {
    hasher: RandomState,
    slots: [Mutex<Slot>; RECENT_SLOTS],
}

impl RecentReads {
    fn slot(&self, name: &StreamName) -> MutexGuard<'_, Slot> {
        let index = usize::try_from(self.hasher.hash_one(name) % RECENT_SLOTS as u64).unwrap_or_default();
        self.slots[index].lock()
    }

    fn get(&self, wanted: &Key) -> Option<Arc<SharedRead>> {
        let slot = self.slot(&wanted.name);
        let (key, batch) = slot.as_ref()?;
        if key == wanted { batch.upgrade() } else { None }
    }

    fn put(&self, key: Key, batch: &Arc<SharedRead>) {
        let mut slot = self.slot(&key.name);
        *slot = Some((key, Arc::downgrade(batch)));
    }
}

/// The read cache of all streams.
pub(crate) struct ReadCache {
    streams: Arc<dyn StreamApi>,
    responses: Arc<Pool>,
    batches: Cache<Key, Arc<SharedRead>>,
    recent: RecentReads,
}

impl ReadCache {
    pub(crate) fn new(streams: Arc<dyn StreamApi>, responses: Arc<Pool>) -> Self {
        let batches = Cache::builder()
            .max_capacity(READ_CACHE_BYTES.min(responses.limit() / 2))
            .weigher(|_: &Key, batch: &Arc<SharedRead>| batch.weight())
            .time_to_live(READ_CACHE_RETENTION)
            .build();
        let recent = RecentReads {
            hasher: RandomState::new(),
            slots: std::array::from_fn(|_| Mutex::default()),
        };
        Self {
            streams,
            responses,
            batches,
            recent,
        }
    }

    /// Drops expired and surplus reads if `bytes` do not fit into the response budget. The cache does that by itself only
    /// while it is in use, so the last reads before a quiet time would keep their memory.
    pub(crate) async fn make_room(&self, bytes: u64) {
        // The cache drops a value some epochs after its eviction, and each run begins at most one.
        for _ in 0..EVICTION_RUNS {
            if bytes <= self.responses.free() {
                break;
            }
            Box::pin(self.batches.run_pending_tasks()).await;
        }
    }

    /// Reads what follows `from` in this incarnation of the stream, whose tail is known to be at least `known_tail`. Returns
    /// a recent read from the cache if there is one. Concurrent callers share one read.
    pub(crate) async fn after(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        from: Offset,
        known_tail: Offset,
    ) -> Result<Arc<SharedRead>, ReadMiss> {
        self.shared(client, name, incarnation, from, known_tail, None).await
    }

    /// As [`ReadCache::after`], for a caller whose read is outdated: returns one made since the stream reached `tail`,
    /// or was closed there.
    pub(crate) async fn after_up_to(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        from: Offset,
        tail: WatchedTail,
    ) -> Result<Arc<SharedRead>, ReadMiss> {
        self.shared(client, name, incarnation, from, tail.offset, Some(tail))
            .await
    }

    async fn shared(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        from: Offset,
        known_tail: Offset,
        tail: Option<WatchedTail>,
    ) -> Result<Arc<SharedRead>, ReadMiss> {
        let key = Key {
            name: name.clone(),
            incarnation,
            from,
            tail,
        };
        if let Some(batch) = self.recent.get(&key) {
            return Ok(batch);
        }
        for _ in 0..SHARED_READ_ATTEMPTS {
            let read = self.after_uncached(client, name, incarnation, from, known_tail);
            let read = read.map_err(|miss| (miss, client.clone()));
            // Boxed, so that it does not enlarge the future of every event.
            let batch = Box::pin(self.batches.try_get_with(key.clone(), read)).await;
            match batch.map_err(|missing| (*missing).clone()) {
                Ok(batch) => {
                    self.recent.put(key, &batch);
                    return Ok(batch);
                }
                Err((ReadMiss::OverBudget, reader)) if reader != *client => {}
                // The result is that of a concurrent caller, which knew only of an earlier tail.
                Err((ReadMiss::NoData { closed: false }, _)) if known_tail > from => {
                    return self.after_uncached(client, name, incarnation, from, known_tail).await;
                }
                Err((miss, _)) => return Err(miss),
            }
        }
        Err(ReadMiss::OverBudget)
    }

    /// Reads what follows `from`, without the cache. The read is charged to no connection.
    pub(crate) async fn after_uncached(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        from: Offset,
        known_tail: Offset,
    ) -> Result<Arc<SharedRead>, ReadMiss> {
        self.after_for_connection(client, name, incarnation, from, known_tail, &Extensions::new())
            .await
    }

    /// Reads what follows `from`, without the cache, and charges the connection in `extensions`. This is for a client that
    /// is far behind, and so shares its position with no other.
    pub(crate) async fn after_for_connection(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        from: Offset,
        known_tail: Offset,
        extensions: &Extensions,
    ) -> Result<Arc<SharedRead>, ReadMiss> {
        let permit = ResponsePermit::for_read(client, &self.responses, extensions, LIVE_READ_BYTES);
        let read = self.read(client, name, incarnation, from, known_tail, permit);
        read.await.map(Arc::new)
    }

    /// Reads what follows `from`. Continues while the event would be empty although the stream has more data, as with a
    /// partial character before a large message.
    async fn read(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        from: Offset,
        known_tail: Offset,
        permit: ResponsePermit,
    ) -> Result<SharedRead, ReadMiss> {
        let share = |result| SharedRead::new(result, Reservation::new(client, &self.responses));
        let mut read = Read {
            from: ReadFrom::At(from),
            max_bytes: permit.bytes(),
            consistency: Consistency::Eventual,
            renews: false,
        };
        let first = match self.read_once(client, name, incarnation, read).await {
            // Without a local replica, the watch and the read may reach different nodes, and the read's may lag.
            Err(ReadMiss::NoData { closed: false }) if known_tail > from => {
                let consistency = Consistency::Linearizable;
                self.read_once(client, name, incarnation, Read { consistency, ..read })
                    .await
            }
            result => result,
        };
        let mut batch = first?.map(share);
        while batch.is_event_empty() && !batch.result.at_tail {
            read.from = ReadFrom::At(batch.result.next_offset);
            let mut more = self.read_once(client, name, incarnation, read).await?;
            more.runs.splice(..0, std::mem::take(&mut batch.result.runs));
            more.ttl_deadline = None;
            more.start = batch.result.start;
            batch = more.map(share);
        }
        let stored_bytes = batch.result.stored_bytes();
        self.make_room(stored_bytes).await;
        batch.reservation = permit.share(stored_bytes).map_err(|_| ReadMiss::OverBudget)?;
        Ok(batch.release())
    }

    /// Reads from the local replica, if there is one. The watch that woke the client is on the same replica, and the
    /// request's first read has provided the consistency that the client asked for.
    async fn read_once(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        read: Read,
    ) -> Result<HeldRead, ReadMiss> {
        let result = self.streams.read(client, name, read).await.map_err(ReadMiss::Failed)?;
        if result.incarnation != incarnation {
            Err(ReadMiss::Replaced)
        } else if result.is_empty() {
            Err(ReadMiss::NoData { closed: result.closed })
        } else {
            Ok(result)
        }
    }
}
