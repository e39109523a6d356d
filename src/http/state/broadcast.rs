//! Broadcasts: one task serves many SSE clients at the tail of one stream.
//!
//! All clients at a tail receive the same events. Each has a task with its own watch, but to wake and poll a thousand
//! tasks costs nearly as much as to send a thousand events. So a client at the tail joins a broadcast if it shares the
//! stream with others. One task then watches the stream, encodes one chunk, and writes it to every [`SocketWriter`].
//!
//! A broadcast handles only this simple case. Anything else sends a client back to its own task: the end of the stream,
//! a slow client, a split character, the end of the response.
//!
//! With a thousand clients, events arrive in half the time, and take half the processor time.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};
use weir_protocol::sse::Control;
use weir_protocol::{Incarnation, Offset, StreamName, TailEvent, cursor};

use super::App;
use super::read_cache::{ReadMiss, SharedRead};
use crate::connection::socket_writer::{DeliveryProgress, Outcome, SocketWriter, WaitId};

/// The fewest SSE clients of one stream that share a broadcast.
const MIN_BROADCAST_CLIENTS: usize = 2;

/// How many SSE clients one broadcast task serves before another task starts, up to the number of cores. Writing to
/// that many takes about 8 ms of a core. Smaller shards only take the other cores from other work: with 64, and the
/// clients on the same two cores, the last of 1,000 clients received its event later (p99 13.5 ms instead of 11.8).
const BROADCAST_SHARD_CLIENTS: usize = 1024;

/// After how many writes in a row a broadcast task yields.
const BROADCAST_WRITES_PER_YIELD: usize = 64;

/// How often a broadcast task drops disconnected clients while nothing is appended.
const BROADCAST_PRUNE_INTERVAL: Duration = Duration::from_secs(30);

type Key = (StreamName, Incarnation);

/// The subscriber groups of all streams that have SSE clients.
pub(crate) struct SubscriberGroups {
    streams: Mutex<HashMap<Key, Arc<SubscriberGroup>>>,
    /// The most shards of a large group: as many as can run in parallel.
    shards: usize,
}

/// The SSE clients of one incarnation of a stream.
struct SubscriberGroup {
    key: Key,
    /// The number of clients, waiting or not. It changes only under the lock on all groups.
    size: AtomicUsize,
    /// The number of clients so far, which assigns them to shards.
    next_number: AtomicUsize,
    /// Created on first use, as most groups are too small for broadcasts.
    shards: OnceLock<Box<[Mutex<JoinPoint>]>>,
}

impl SubscriberGroup {
    fn join_point(&self, app: &App, shard: usize) -> MutexGuard<'_, JoinPoint> {
        let shards = self.shards.get_or_init(|| {
            let join_points = std::iter::repeat_with(Mutex::default);
            join_points.take(app.subscriber_groups.shards).collect()
        });
        shards[shard].lock()
    }
}

/// Where clients join a shard of a group.
#[derive(Default)]
struct JoinPoint {
    /// Whether a task serves this shard.
    is_open: bool,
    /// The offset that the task's members have reached. Clients behind it cannot join.
    position: Offset,
    /// Clients that have joined, and that the task has not admitted yet.
    joined: Vec<WaitingClient>,
}

/// A client that waits. It may have disconnected since.
struct WaitingClient {
    writer: Weak<SocketWriter>,
    wait_id: WaitId,
}

impl WaitingClient {
    /// Whether the client is still connected, and still in this wait.
    fn is_waiting(&self) -> bool {
        self.writer
            .upgrade()
            .is_some_and(|writer| writer.is_waiting(self.wait_id))
    }
}

impl SubscriberGroups {
    pub(crate) fn new() -> Self {
        Self {
            streams: Mutex::default(),
            shards: available_parallelism().map_or(1, usize::from),
        }
    }
}

/// A client's membership in the group of its stream, for as long as its response lasts.
pub(crate) struct GroupMembership {
    app: App,
    group: Arc<SubscriberGroup>,
    shard: usize,
    /// `None` if the connection allows no broadcasts.
    writer: Option<Arc<SocketWriter>>,
}

impl GroupMembership {
    pub(crate) fn new(app: App, name: StreamName, incarnation: Incarnation, writer: Option<Arc<SocketWriter>>) -> Self {
        let shards = app.subscriber_groups.shards;
        let mut streams = app.subscriber_groups.streams.lock();
        let group = streams.entry((name, incarnation)).or_insert_with_key(|key| {
            Arc::new(SubscriberGroup {
                key: key.clone(),
                size: AtomicUsize::new(0),
                next_number: AtomicUsize::new(0),
                shards: OnceLock::new(),
            })
        });
        let group = Arc::clone(group);
        group.size.fetch_add(1, Ordering::Relaxed);
        drop(streams);
        let number = group.next_number.fetch_add(1, Ordering::Relaxed);
        Self {
            app,
            shard: number / BROADCAST_SHARD_CLIENTS % shards,
            group,
            writer,
        }
    }

    /// Whether the stream has no other SSE client on this node.
    pub(crate) fn is_alone(&self) -> bool {
        self.group.size.load(Ordering::Relaxed) == 1
    }

    /// Joins the shard's broadcast at `progress`. Returns false if the group is too small or the client is behind the
    /// others: it then has to wait by itself.
    pub(crate) fn join(&self, progress: DeliveryProgress) -> bool {
        let Some(writer) = &self.writer else { return false };
        if self.group.size.load(Ordering::Relaxed) < MIN_BROADCAST_CLIENTS {
            return false;
        }
        let mut join_point = self.group.join_point(&self.app, self.shard);
        if join_point.is_open && progress.position < join_point.position {
            return false;
        }
        join_point.joined.push(WaitingClient {
            writer: Arc::downgrade(writer),
            wait_id: writer.begin_wait(progress),
        });
        if join_point.is_open {
            return true;
        }
        join_point.is_open = true;
        join_point.position = progress.position;
        // During the runtime's shutdown, `spawn` drops the broadcaster at once, and its `drop` takes this lock.
        drop(join_point);
        let broadcaster = Broadcaster {
            app: self.app.without_session(),
            group: Arc::clone(&self.group),
            shard: self.shard,
            position: progress.position,
            tail: progress.position,
            members: Vec::new(),
            started: Instant::now(),
        };
        // Its reads count for a client of this stream, as those clients may hold them for long.
        tokio::spawn(broadcaster.run());
        true
    }

    /// Waits until the client has to continue by itself.
    pub(crate) async fn released(&self) {
        if let Some(writer) = &self.writer {
            poll_fn(|cx| writer.poll_closed(cx)).await;
        }
    }

    /// Leaves the broadcast. Returns the position that the client has reached, if it had joined.
    pub(crate) fn leave(&self) -> Option<DeliveryProgress> {
        self.writer.as_ref()?.close()
    }
}

impl Drop for GroupMembership {
    fn drop(&mut self) {
        self.leave();
        let mut streams = self.app.subscriber_groups.streams.lock();
        if self.group.size.fetch_sub(1, Ordering::Relaxed) == 1 {
            streams.remove(&self.group.key);
        }
    }
}

/// The broadcast has to end. Its clients continue in their own tasks, and find out the reason there.
struct Stop;

/// The task that serves one shard of a group. It ends when the shard is empty, or at any event other than a plain
/// message.
struct Broadcaster {
    app: App,
    group: Arc<SubscriberGroup>,
    shard: usize,
    /// The offset that the members have reached.
    position: Offset,
    /// The stream's tail, as the watch last reported it.
    tail: Offset,
    members: Vec<WaitingClient>,
    started: Instant,
}

impl Broadcaster {
    async fn run(mut self) {
        let shutdown = self.app.shutdown.clone();
        tokio::select! {
            () = shutdown.fired() => {}
            _ = self.serve() => {}
        }
    }

    /// Sends new data until the task has to end.
    async fn serve(&mut self) -> Result<(), Stop> {
        let name = self.group.key.0.clone();
        // The watch starts before the first read, so that no append is missed. That read bypasses the cache, whose
        // entries may be older than the watch.
        let mut watch = self.app.streams().watch(&name).await.map_err(|_| Stop)?;
        while let Some(batch) = self.read(false).await? {
            self.send(&batch).await?;
            if batch.result.at_tail {
                break;
            }
        }
        loop {
            while self.tail <= self.position {
                tokio::select! {
                    event = watch.changed() => match event {
                        TailEvent::Tail { next_offset, closed: false } => self.tail = next_offset,
                        TailEvent::Tail { .. } | TailEvent::Gone => return Err(Stop),
                    },
                    () = sleep(BROADCAST_PRUNE_INTERVAL) => self.prune()?,
                }
            }
            // A tail that the watch reports is readable, unless the leader changed in between.
            let batch = self.read(true).await?.ok_or(Stop)?;
            self.send(&batch).await?;
        }
    }

    /// Reads what follows the members' position, if anything.
    async fn read(&self, use_cache: bool) -> Result<Option<Arc<SharedRead>>, Stop> {
        let (name, incarnation) = &self.group.key;
        let read = if use_cache {
            self.app
                .read_cache
                .after(&self.app.client, name, *incarnation, self.position, self.tail)
                .await
        } else {
            self.app
                .read_cache
                .after_uncached(&self.app.client, name, *incarnation, self.position, self.tail)
                .await
        };
        match read {
            Ok(batch) if batch.result.closed || !batch.is_complete() || batch.is_large() => Err(Stop),
            Ok(batch) => Ok(Some(batch)),
            Err(ReadMiss::NoData { closed: false }) => Ok(None),
            Err(
                ReadMiss::NoData { closed: true } | ReadMiss::OverBudget | ReadMiss::Replaced | ReadMiss::Failed(_),
            ) => Err(Stop),
        }
    }

    async fn send(&mut self, batch: &SharedRead) -> Result<(), Stop> {
        // After a gap in the lease, each client has to confirm its own login.
        let lease = self.app.token_lease.as_ref();
        if lease.is_some_and(|lease| !lease.has_held_since(self.started)) {
            return Err(Stop);
        }
        let from = self.position;
        let end = batch.event_end();
        let up_to_date = batch.result.at_tail && self.tail <= end;
        let compat = self.app.settings.compat;
        let chunk_with = |cursor| {
            let control = Control {
                stream_next_offset: end,
                stream_cursor: Some(cursor),
                up_to_date,
                stream_closed: false,
            };
            chunk(&batch.event(control, compat))
        };
        let cursor = cursor::interval(self.app.clock.now());
        let common = chunk_with(cursor);
        // Cursors never go backwards: a client whose cursor is ahead of the clock keeps it.
        let chunk = |client_cursor| {
            if client_cursor == cursor {
                common.clone()
            } else {
                chunk_with(client_cursor)
            }
        };
        self.position = end;
        self.admit_joined();
        let to = DeliveryProgress {
            position: end,
            cursor,
            sent_at: Instant::now(),
        };
        let mut index = 0;
        let mut sent = 0_usize;
        while let Some(member) = self.members.get(index) {
            let outcome = match member.writer.upgrade() {
                Some(writer) => writer.send(member.wait_id, from, to, chunk),
                None => Outcome::Leaves,
            };
            match outcome {
                Outcome::Stays => index += 1,
                Outcome::Leaves => {
                    self.members.swap_remove(index);
                }
            }
            sent += 1;
            if sent.is_multiple_of(BROADCAST_WRITES_PER_YIELD) {
                tokio::task::yield_now().await;
            }
        }
        metrics::counter!("weir_http_sse_broadcasts_total").increment(1);
        self.stop_if_empty()
    }

    /// Admits the clients that have joined. From now on, only clients at the members' position can join.
    fn admit_joined(&mut self) {
        let mut join_point = self.group.join_point(&self.app, self.shard);
        join_point.position = self.position;
        self.members.append(&mut join_point.joined);
    }

    /// Drops disconnected clients.
    fn prune(&mut self) -> Result<(), Stop> {
        self.admit_joined();
        self.members.retain(WaitingClient::is_waiting);
        self.stop_if_empty()
    }

    fn stop_if_empty(&self) -> Result<(), Stop> {
        if self.members.is_empty() { Err(Stop) } else { Ok(()) }
    }
}

impl Drop for Broadcaster {
    /// However the task ends, it releases its clients, so that none waits for it in vain.
    fn drop(&mut self) {
        let mut join_point = self.group.join_point(&self.app, self.shard);
        join_point.is_open = false;
        self.members.append(&mut join_point.joined);
        drop(join_point);
        for member in &self.members {
            if let Some(writer) = member.writer.upgrade() {
                writer.release(member.wait_id);
            }
        }
    }
}

/// Encodes an event as a chunk of an HTTP/1.1 body (RFC 9112 section 7.1).
fn chunk((event, own_control): &(Bytes, Option<Bytes>)) -> Bytes {
    let own_control = own_control.as_deref().unwrap_or_default();
    let size = format!("{:X}\r\n", event.len() + own_control.len());
    let mut chunk = BytesMut::with_capacity(size.len() + event.len() + own_control.len() + 2);
    chunk.put_slice(size.as_bytes());
    chunk.put_slice(event);
    chunk.put_slice(own_control);
    chunk.put_slice(b"\r\n");
    chunk.freeze()
}
