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

use bytes::{BufMut as _, Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};
use weir_protocol::sse::Control;
use weir_protocol::{Incarnation, Offset, StreamName, TailEvent, cursor};

use crate::app::Shared;
use crate::limits::{BROADCAST_LEAST, BROADCAST_PRUNING, BROADCAST_SHARD, BROADCAST_TURN};
use crate::live::read_cache::{Missing, SharedRead};
use crate::live::socket_writer::{Outcome, Place, SocketWriter, WaitId};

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
    numbers: AtomicUsize,
    /// Created on first use, as most groups are too small for broadcasts.
    shards: OnceLock<Box<[Mutex<JoinPoint>]>>,
}

impl SubscriberGroup {
    fn join_point(&self, app: &Shared, shard: usize) -> MutexGuard<'_, JoinPoint> {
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
    came: Vec<WaitingClient>,
}

/// A client that waits. It may have disconnected since.
struct WaitingClient {
    writer: Weak<SocketWriter>,
    turn: WaitId,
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
    app: Shared,
    group: Arc<SubscriberGroup>,
    shard: usize,
    /// `None` if the connection allows no broadcasts.
    writer: Option<Arc<SocketWriter>>,
}

impl GroupMembership {
    pub(crate) fn new(
        app: Shared,
        name: StreamName,
        incarnation: Incarnation,
        writer: Option<Arc<SocketWriter>>,
    ) -> Self {
        let shards = app.subscriber_groups.shards;
        let mut streams = app.subscriber_groups.streams.lock();
        let group = streams.entry((name, incarnation)).or_insert_with_key(|key| {
            Arc::new(SubscriberGroup {
                key: key.clone(),
                size: AtomicUsize::new(0),
                numbers: AtomicUsize::new(0),
                shards: OnceLock::new(),
            })
        });
        let group = Arc::clone(group);
        group.size.fetch_add(1, Ordering::Relaxed);
        drop(streams);
        let number = group.numbers.fetch_add(1, Ordering::Relaxed);
        Self {
            app,
            shard: number / BROADCAST_SHARD % shards,
            group,
            writer,
        }
    }

    /// Whether the stream has no other SSE client on this node.
    pub(crate) fn is_alone(&self) -> bool {
        self.group.size.load(Ordering::Relaxed) == 1
    }

    /// Joins the shard's broadcast at `place`. Returns false if the group is too small or the client is behind the
    /// others: it then has to wait by itself.
    pub(crate) fn join(&self, place: Place) -> bool {
        let Some(writer) = &self.writer else { return false };
        if self.group.size.load(Ordering::Relaxed) < BROADCAST_LEAST {
            return false;
        }
        let mut join_point = self.group.join_point(&self.app, self.shard);
        if join_point.is_open && place.position < join_point.position {
            return false;
        }
        join_point.came.push(WaitingClient {
            writer: Arc::downgrade(writer),
            turn: writer.ask(place),
        });
        if join_point.is_open {
            return true;
        }
        join_point.is_open = true;
        join_point.position = place.position;
        // During the runtime's shutdown, `spawn` drops the broadcaster at once, and its `drop` takes this lock.
        drop(join_point);
        let broadcaster = Broadcaster {
            app: self.app.for_many(),
            group: Arc::clone(&self.group),
            shard: self.shard,
            position: place.position,
            tail: place.position,
            members: Vec::new(),
            started: Instant::now(),
        };
        tokio::spawn(broadcaster.run());
        true
    }

    /// Waits until the client has to continue by itself.
    pub(crate) async fn sent_back(&self) {
        if let Some(writer) = &self.writer {
            poll_fn(|cx| writer.poll_closed(cx)).await;
        }
    }

    /// Leaves the broadcast. Returns the position that the client has reached, if it had joined.
    pub(crate) fn leave(&self) -> Option<Place> {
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

/// The task that serves one shard of a group. It ends when the shard is empty, or at anything that is not simply a
/// message.
struct Broadcaster {
    app: Shared,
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

    /// Sends new data until the task has to end. Nobody needs the reason.
    async fn serve(&mut self) -> Option<()> {
        let name = self.group.key.0.clone();
        // The watch starts before the first read, so that no append is missed. That read bypasses the cache, whose
        // entries may be older than the watch.
        let mut watch = self.app.streams.watch(&name).await.ok()?;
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
                        TailEvent::Tail { .. } | TailEvent::Gone => return None,
                    },
                    () = sleep(BROADCAST_PRUNING) => self.prune()?,
                }
            }
            // A tail that the watch reports is readable, unless the leader changed in between.
            let batch = self.read(true).await??;
            self.send(&batch).await?;
        }
    }

    /// Reads what follows the members' position, if anything. The outer `None` means that each client has to look for
    /// itself.
    async fn read(&self, shared: bool) -> Option<Option<Arc<SharedRead>>> {
        let (name, incarnation) = &self.group.key;
        let read = if shared {
            self.app
                .read_cache
                .after(name, *incarnation, self.position, self.tail)
                .await
        } else {
            self.app
                .read_cache
                .after_uncached(name, *incarnation, self.position, self.tail)
                .await
        };
        match read {
            Ok(batch) if batch.result.closed || !batch.is_whole() || batch.is_large() => None,
            Ok(batch) => Some(Some(batch)),
            Err(Missing::Nothing { closed: false }) => Some(None),
            Err(Missing::Nothing { closed: true } | Missing::NoRoom | Missing::Replaced | Missing::Failed(_)) => None,
        }
    }

    async fn send(&mut self, batch: &SharedRead) -> Option<()> {
        // After a gap in the lease, each client has to confirm its own login.
        let lease = self.app.token_lease.get();
        if lease.is_some_and(|lease| !lease.has_held_since(self.started)) {
            return None;
        }
        let from = self.position;
        let end = batch.event_end();
        let up_to_date = batch.result.at_tail && self.tail <= end;
        let compat = self.app.compat();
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
        let chunk = |own| if own == cursor { common.clone() } else { chunk_with(own) };
        self.position = end;
        self.let_in();
        let to = Place {
            position: end,
            cursor,
            sent_at: Instant::now(),
        };
        let mut index = 0;
        let mut sent = 0_usize;
        while let Some(member) = self.members.get(index) {
            let writer = member.writer.upgrade();
            let outcome = writer.map_or(Outcome::Leaves, |writer| writer.send(member.turn, from, to, chunk));
            match outcome {
                Outcome::Stays => index += 1,
                Outcome::Leaves => drop(self.members.swap_remove(index)),
            }
            sent += 1;
            if sent.is_multiple_of(BROADCAST_TURN) {
                tokio::task::yield_now().await;
            }
        }
        metrics::counter!("weir_http_sse_broadcasts_total").increment(1);
        self.unless_empty()
    }

    /// Admits the clients that have joined. From now on, only clients at the members' position can join.
    fn let_in(&mut self) {
        let mut join_point = self.group.join_point(&self.app, self.shard);
        join_point.position = self.position;
        self.members.append(&mut join_point.came);
    }

    /// Drops disconnected clients.
    fn prune(&mut self) -> Option<()> {
        self.let_in();
        let waits = |member: &WaitingClient| {
            member
                .writer
                .upgrade()
                .is_some_and(|writer| writer.is_waiting(member.turn))
        };
        self.members.retain(waits);
        self.unless_empty()
    }

    fn unless_empty(&self) -> Option<()> {
        (!self.members.is_empty()).then_some(())
    }
}

impl Drop for Broadcaster {
    /// However the task ends, it releases its clients, so that none waits for it in vain.
    fn drop(&mut self) {
        let mut join_point = self.group.join_point(&self.app, self.shard);
        join_point.is_open = false;
        self.members.append(&mut join_point.came);
        drop(join_point);
        for member in &self.members {
            if let Some(writer) = member.writer.upgrade() {
                writer.release(member.turn);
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
