//! The copies that other nodes are making of this group: the log that stays for each, and the view of the local store if it is
//! the source. `cluster/operations/copy` is the other side.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout};
use weir_consensus::blocking::blocking;
use weir_consensus::peer::Status;
use weir_consensus::raft::{LogHold, SnapshotSource};
use weir_proto::control as pb;

use crate::base::limits::{COPY_CHUNK_BYTES, COPY_SESSION_TIMEOUT, MAX_COPY_WINDOW};

/// How long a request waits for the chunks before it.
const AHEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The copies in progress, by session id.
#[derive(Default)]
pub(crate) struct CopySessions(Mutex<BTreeMap<u64, Session>>);

struct Session {
    /// The receiver, and the log that is kept for it.
    hold: Option<(u64, LogHold)>,
    /// Only the source of the copy gets one.
    view: Arc<OnceCell<StoreView>>,
    used_at: Instant,
}

impl Session {
    fn new() -> Self {
        Self {
            hold: None,
            view: Arc::default(),
            used_at: Instant::now(),
        }
    }

    fn is_for(&self, receiver: u64) -> bool {
        self.hold.as_ref().is_some_and(|(holder, _)| *holder == receiver)
    }

    fn has_timed_out(&self) -> bool {
        self.used_at.elapsed() >= COPY_SESSION_TIMEOUT
    }
}

impl CopySessions {
    /// Ends the sessions whose receivers have vanished, as a view keeps the store from reusing space.
    pub(super) fn end_idle(&self) {
        self.0.lock().retain(|_, session| !session.has_timed_out());
    }

    pub(super) fn end(&self, session: u64) {
        self.0.lock().remove(&session);
    }

    /// Begins or renews a session.
    pub(super) fn hold(&self, request: pb::CopyHold, hold_log: impl FnOnce() -> LogHold) {
        let mut sessions = self.0.lock();
        sessions.retain(|id, session| *id == request.session || !session.is_for(request.receiver));
        let session = sessions.entry(request.session).or_insert_with(Session::new);
        session.used_at = Instant::now();
        let (_, hold) = session.hold.get_or_insert_with(|| (request.receiver, hold_log()));
        hold.advance(request.after);
    }

    /// Responds with a chunk. `snapshot` is awaited if the session needs a view. Any request can be repeated.
    pub(crate) async fn chunk(
        &self,
        request: pb::CopyChunk,
        snapshot: impl Future<Output = io::Result<Arc<dyn SnapshotSource>>>,
    ) -> io::Result<(Status, Bytes)> {
        let cell = self.view_of(request.session);
        let is_first = request.cursor.is_empty() && request.ahead == 0;
        let view = match cell.get() {
            Some(view) => view,
            None if is_first => cell.get_or_try_init(|| StoreView::open(snapshot)).await?,
            None => {
                let cause = "it has restarted, or has heard nothing of the copy for too long";
                return Err(io::Error::other(cause));
            }
        };
        let Ok(cursor) = timeout(AHEAD_TIMEOUT, view.cursor_for(&request)).await else {
            return Ok((Status::Unavailable, Bytes::new()));
        };
        Ok((Status::Done, view.read(cursor).await?))
    }

    fn view_of(&self, session: u64) -> Arc<OnceCell<StoreView>> {
        let mut sessions = self.0.lock();
        let session = sessions.entry(session).or_insert_with(Session::new);
        session.used_at = Instant::now();
        Arc::clone(&session.view)
    }
}

/// The cursor of a chunk, and that of the next one, if there is one.
type Link = (Bytes, Option<Bytes>);

/// The state that all chunks of a session come from.
struct StoreView {
    id: u64,
    source: Arc<dyn SnapshotSource>,
    /// Of the latest chunks. A receiver asks for a chunk before it knows the cursor, so that the round trips overlap.
    links: watch::Sender<VecDeque<Link>>,
}

impl StoreView {
    async fn open(snapshot: impl Future<Output = io::Result<Arc<dyn SnapshotSource>>>) -> io::Result<Self> {
        Ok(Self {
            // Never 0, for which the last release would ask for one chunk at a time.
            id: uuid::Uuid::new_v4().as_u64_pair().0 | 1,
            source: snapshot.await?,
            links: watch::Sender::default(),
        })
    }

    /// Waits until the chunks before the requested one are read. `None` if the store ends before it.
    async fn cursor_for(&self, request: &pb::CopyChunk) -> Option<Bytes> {
        let mut links = self.links.subscribe();
        let mut cursor = request.cursor.clone();
        for _ in 0..request.ahead {
            let known = links.wait_for(|links| find(links, &cursor).is_some()).await.ok()?;
            let (_, next) = find(&known, &cursor)?;
            cursor = next.clone()?;
        }
        Some(cursor)
    }

    /// Returns the encoded reply.
    async fn read(&self, cursor: Option<Bytes>) -> io::Result<Bytes> {
        let mut reply = pb::CopyReply {
            view: self.id,
            ..pb::CopyReply::default()
        };
        let Some(cursor) = cursor else {
            return Ok(reply.encode_to_vec().into());
        };
        let source = Arc::clone(&self.source);
        let at = cursor.clone();
        let read = blocking(move || {
            (reply.data, reply.next_cursor) = source.chunk(&at, COPY_CHUNK_BYTES)?;
            reply.crc32c = crc32c::crc32c(&reply.data);
            io::Result::Ok((reply.encode_to_vec(), reply.next_cursor))
        });
        let (body, next) = read.await??;
        self.links.send_modify(|links| {
            // Requests that a receiver has given up may still be read, beside their repetitions.
            if links.len() == 4 * MAX_COPY_WINDOW {
                links.pop_front();
            }
            links.push_back((cursor, next));
        });
        Ok(body.into())
    }
}

fn find<'a>(links: &'a VecDeque<Link>, cursor: &Bytes) -> Option<&'a Link> {
    links.iter().find(|(from, _)| from == cursor)
}
