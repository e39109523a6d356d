//! A follower with a stalled disk cannot respond to heartbeats. They must not fill the stream that they share with
//! votes and read indexes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use weir_journal::{Identity, Journal, MIN_SEGMENT_BYTES, Options, RealDisk};
use weir_proto::peer::Frame;
use weir_proto::raft as pb;

use super::confirmation::{CLUSTER, KEY, PATIENCE, open_calm};
use crate::peer::{
    Address, Addresses, CallError, Dispatch, Incoming, Method, Network, Peers, Reply, Status, TrafficClass, serve,
};
use crate::raft::testing::write_unless;
use crate::raft::{Appends, Replica};

/// A node with one replica.
struct Node(Arc<Replica>);

struct Stream {
    replica: Arc<Replica>,
    appends: Appends,
}

impl Dispatch for Node {
    fn accept(&self, _node: u64, class: TrafficClass) -> Box<dyn Incoming> {
        Box::new(Stream {
            replica: Arc::clone(&self.0),
            appends: Appends::by(class),
        })
    }
}

impl Incoming for Stream {
    fn take(&mut self, method: Method, frame: Frame, reply: Reply) {
        match method {
            Method::Append => self.appends.take(&self.replica.responder, frame, reply, |_| true),
            _ => drop(tokio::spawn(reply.send(Status::Done, Bytes::new()))),
        }
    }
}

/// An append request from the leader, replica 2.
fn append(entries: std::ops::Range<u64>) -> Bytes {
    let id = |term, replica, index| {
        Some(pb::LogId {
            leader: Some(pb::LeaderId { term, replica }),
            index,
        })
    };
    let before = match entries.start - 1 {
        0 => id(0, 1, 0),
        index => id(5, 2, index),
    };
    let entry = |index| pb::Entry {
        log_id: id(5, 2, index),
        // A blank entry.
        payload: Bytes::from_static(&[0]),
    };
    let request = pb::AppendRequest {
        vote: Some(pb::Vote {
            leader: Some(pb::LeaderId { term: 5, replica: 2 }),
            committed: true,
        }),
        prev_log_id: before,
        leader_commit: None,
        entries: entries.map(entry).collect(),
        wanted_after: None,
    };
    request.encode_to_vec().into()
}

/// A heartbeat after the first entry: it has no entries.
const HEARTBEAT: std::ops::Range<u64> = 1..1;

#[tokio::test(flavor = "multi_thread")]
async fn unanswered_heartbeats_leave_room_for_others() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = Options::new(Identity {
        cluster: [1; 16],
        node: [2; 16],
    });
    options.segment_bytes = MIN_SEGMENT_BYTES;
    let opened = Journal::open_stepped(&dir.path().join("journal"), options, Arc::new(RealDisk));
    let (journal, _, stepper) = opened.unwrap();
    let is_stalled = Arc::new(Mutex::new(false));
    let journal = write_unless(&is_stalled, journal, stepper);
    let replica = open_calm(journal, Addresses::default()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = Addresses::default();
    addresses.update([(1, listener.local_addr().unwrap().to_string())]);
    let (stop, stopped) = watch::channel(false);
    let ours = Arc::new(RwLock::new(CLUSTER.to_owned()));
    tokio::spawn(serve(
        listener.into(),
        ours,
        Arc::default(),
        Arc::new(Node(Arc::clone(&replica))),
        stopped,
    ));

    let leader = Peers::new(CLUSTER.to_owned(), 2, Arc::new(addresses), Network::Tcp, Arc::default());
    let address = Address {
        node: 1,
        group: KEY.group,
        from: 2,
        to: KEY.replica,
    };
    let send = |class, body| leader.start(address, class, Method::Append, body, PATIENCE * 3);
    assert!(send(TrafficClass::Control, append(HEARTBEAT)).await.is_ok());
    *is_stalled.lock() = true;
    let mut entries = tokio::spawn(send(TrafficClass::Bulk, append(1..4)));
    // They travel on another stream. A heartbeat that overtook them would get its response.
    let arrival = replica.handle.raft.wait(Some(PATIENCE));
    arrival.log_index(Some(3), "the entries arrive").await.unwrap();
    assert!(
        tokio::time::timeout(Duration::from_millis(200), &mut entries)
            .await
            .is_err()
    );
    let mut heartbeats = Vec::new();
    for _ in 0..500 {
        // Its response vouches for the entries before it.
        heartbeats.push(tokio::spawn(send(TrafficClass::Control, append(4..4))));
        // Each reaches openraft before the next one is sent, as long as openraft takes any.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let began = Instant::now();
    let pending = || heartbeats.iter().filter(|heartbeat| !heartbeat.is_finished()).count();
    while pending() > 8 {
        assert!(began.elapsed() < PATIENCE, "{} are unanswered", pending());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // These were given up, not acknowledged.
    let (ended, waiting): (Vec<_>, Vec<_>) = heartbeats.into_iter().partition(JoinHandle::is_finished);
    for heartbeat in ended {
        let refused = heartbeat.await.unwrap();
        assert!(
            matches!(
                refused,
                Err(CallError::Refused {
                    status: Status::Unknown,
                    ..
                })
            ),
            "{refused:?}"
        );
    }
    *is_stalled.lock() = false;
    assert!(tokio::time::timeout(PATIENCE, entries).await.unwrap().unwrap().is_ok());
    // The queue has no room for another heartbeat until these have left it.
    tokio::time::timeout(PATIENCE, join_all(waiting)).await.unwrap();
    assert!(send(TrafficClass::Control, append(HEARTBEAT)).await.is_ok());
    stop.send(true).unwrap();
    replica.close().await.unwrap();
}
