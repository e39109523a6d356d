//! A node that receives its responses slowly does not fill the memory of the node that sends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use weir_proto::peer::peer_client::PeerClient;
use weir_proto::peer::{Frame, Frames};

use crate::limits::MAX_RESPONSE_BYTES;
use crate::peer::link::{CLUSTER_HEADER, RUNNING_HEADER, TRAFFIC_CLASS_HEADER, VERSIONS_HEADER};
use crate::peer::memory_permit::{Budgets, MemoryPermit};
use crate::peer::method::{Method, Status, TrafficClass};
use crate::peer::server::{Dispatch, Incoming, Reply, serve};
use crate::version::Versions;

const PATIENCE: Duration = Duration::from_secs(60);

const ANSWER_BYTES: usize = 4 << 20;

/// Sends a large response to each request, as soon as there is memory for it.
#[derive(Clone, Default)]
struct Generous {
    made: Arc<AtomicUsize>,
    /// How often a request has waited for memory in vain.
    timeouts: Arc<AtomicUsize>,
}

impl Dispatch for Generous {
    fn accept(&self, _node: u64, _lane: TrafficClass) -> Box<dyn Incoming> {
        Box::new(self.clone())
    }
}

impl Incoming for Generous {
    fn take(&mut self, _method: Method, _frame: Frame, mut reply: Reply) {
        let made = Arc::clone(&self.made);
        let timeouts = Arc::clone(&self.timeouts);
        tokio::spawn(async move {
            while reply.permit().acquire(ANSWER_BYTES as u64).await.is_err() {
                timeouts.fetch_add(1, Ordering::SeqCst);
            }
            made.fetch_add(1, Ordering::SeqCst);
            let response = Bytes::from(vec![0; ANSWER_BYTES]);
            assert!(reply.permit().resize(response.len() as u64));
            reply.send(Status::Done, response).await;
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_are_bounded() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let location = listener.local_addr().unwrap();
    let (_stop, stopped) = watch::channel(false);
    let ours = Arc::new(RwLock::new("ours".to_owned()));
    let generous = Generous::default();
    tokio::spawn(serve(
        listener.into(),
        ours,
        Arc::default(),
        Arc::new(generous.clone()),
        stopped,
    ));

    let client = PeerClient::connect(format!("http://{location}")).await.unwrap();
    let mut client = client.max_decoding_message_size(usize::MAX);
    let (frames, sent) = mpsc::channel(1);
    let mut request = Request::new(ReceiverStream::new(sent));
    for (header, value) in [
        (CLUSTER_HEADER, "ours".to_owned()),
        (TRAFFIC_CLASS_HEADER, TrafficClass::Read.name().to_owned()),
        (RUNNING_HEADER, Versions::KNOWN.newest.to_string()),
        (VERSIONS_HEADER, Versions::KNOWN.to_string()),
    ] {
        request.metadata_mut().insert(header, value.parse().unwrap());
    }
    let mut responses = client.exchange(request).await.unwrap().into_inner();
    let count = 100;
    let read = |id| Frame {
        id,
        method: Method::Read as u32,
        ..Frame::default()
    };
    let all = Frames {
        frames: (1..=count).map(read).collect(),
        ..Frames::default()
    };
    frames.send(all).await.unwrap();

    let made = || generous.made.load(Ordering::SeqCst);
    // What the connection has buffered does not count against this limit.
    let fit = MAX_RESPONSE_BYTES as usize / ANSWER_BYTES + 3;
    let is_stuck = || made() >= 2 && generous.timeouts.load(Ordering::SeqCst) > 0;
    let decided = async {
        while !is_stuck() && made() <= fit {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, decided).await.unwrap();
    assert!(made() <= fit, "{} were made", made());
    let mut taken = 0;
    while taken < count {
        let message = timeout(PATIENCE, responses.message()).await.unwrap().unwrap().unwrap();
        taken += message.frames.len() as u64;
    }
    assert_eq!(made(), 100);
}

/// Whether a future is still pending after a moment.
async fn is_waiting<T>(future: impl Future<Output = T>) -> bool {
    timeout(Duration::from_millis(50), future).await.is_err()
}

#[tokio::test]
async fn permit_waits_for_memory_and_releases_on_drop() {
    let budgets = Budgets::new(MAX_RESPONSE_BYTES);
    let most = u64::from(MAX_RESPONSE_BYTES);
    let (mut first, mut second) = (budgets.permit(Method::Read), budgets.permit(Method::Read));
    first.acquire(most / 2).await.unwrap();
    assert!(is_waiting(second.acquire(most)).await);
    assert!(!second.is_taken());
    // Fetches do not wait for reads, and small responses do not wait at all.
    budgets.permit(Method::Fetch).acquire(most).await.unwrap();
    budgets.permit(Method::Head).acquire(most).await.unwrap();
    assert!(first.resize(1000));
    assert!(second.acquire(most / 2).await.is_ok());
    // The response turns out to need more memory than is free, until the other one is dropped.
    assert!(!second.resize(most));
    drop(first);
    assert!(second.resize(2 * most));
    assert!(is_waiting(budgets.permit(Method::List).acquire(1)).await);
    drop(second);
    assert!(budgets.permit(Method::List).acquire(1).await.is_ok());
    assert!(MemoryPermit::default().acquire(u64::MAX / 2).await.is_ok());
}

#[tokio::test]
async fn tiered_reads_use_separate_budget() {
    let most = u64::from(MAX_RESPONSE_BYTES);
    for method in [Method::Read, Method::Fetch] {
        let budgets = Budgets::new(MAX_RESPONSE_BYTES);
        let mut tiered = budgets.permit(method);
        tiered.acquire(most).await.unwrap();
        tiered.acquire_for_tier(most).await.unwrap();
        budgets.permit(method).acquire(most).await.unwrap();
        assert!(is_waiting(budgets.permit(method).acquire_for_tier(1)).await);
    }
}
