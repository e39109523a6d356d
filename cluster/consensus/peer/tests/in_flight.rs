//! Requests that are in flight for long do not block the ones behind them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use weir_proto::peer::Frame;

use crate::limits::{MAX_FRAMES_IN_FLIGHT, MAX_READS_IN_FLIGHT};
use crate::peer::Network;
use crate::peer::link::{Introduction, Link};
use crate::peer::method::{CallError, Method, Status, TrafficClass};
use crate::peer::server::{Dispatch, Incoming, Reply, serve};

const PATIENCE: Duration = Duration::from_secs(60);

type Parked = Arc<Mutex<Vec<Reply>>>;
type Answered = oneshot::Receiver<Result<Bytes, CallError>>;

/// Responds only to requests for metadata.
#[derive(Clone, Default)]
struct Parking(Parked);

impl Dispatch for Parking {
    fn accept(&self, _node: u64, _lane: TrafficClass) -> Box<dyn Incoming> {
        Box::new(self.clone())
    }
}

impl Incoming for Parking {
    fn take(&mut self, method: Method, _frame: Frame, reply: Reply) {
        match method {
            Method::Head => drop(tokio::spawn(reply.send(Status::Done, Bytes::new()))),
            _ => self.0.lock().push(reply),
        }
    }
}

struct World {
    link: Link,
    parked: Parked,
    _stop: watch::Sender<bool>,
}

impl World {
    async fn on(class: TrafficClass) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let location = listener.local_addr().unwrap().to_string();
        let (stop, stopped) = watch::channel(false);
        let ours = Arc::new(RwLock::new("ours".to_owned()));
        let parking = Parking::default();
        tokio::spawn(serve(
            listener.into(),
            ours,
            Arc::default(),
            Arc::new(parking.clone()),
            stopped,
        ));
        let introduction = Introduction {
            filter: crate::peer::filter::no_filter(),
            cluster: "ours".to_owned(),
            node: 2,
            versions: Arc::default(),
            network: Network::Tcp,
            names: Arc::default(),
            broken: Arc::default(),
        };
        Self {
            link: Link::open(&location, class, introduction, crate::limits::MAX_WAITING_FRAME_BYTES),
            parked: parking.0,
            _stop: stop,
        }
    }

    fn ask(&self, method: Method) -> Answered {
        let frame = Frame {
            method: method as u32,
            ..Frame::default()
        };
        self.link.start(frame, Bytes::new()).unwrap()
    }

    /// Sends requests that stay in flight.
    async fn park(&self, method: Method, count: usize) -> Vec<Answered> {
        let before = self.parked.lock().len();
        let mut asked = Vec::new();
        while asked.len() < count {
            for _ in 0..(count - asked.len()).min(1000) {
                asked.push(self.ask(method));
            }
            let arrived = async {
                while self.parked.lock().len() < before + asked.len() {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            timeout(PATIENCE, arrived).await.unwrap();
        }
        asked
    }

    /// Drops all requests in flight. Their callers get an unknown outcome.
    async fn drop_all(&self, asked: Vec<Answered>) {
        self.parked.lock().clear();
        for asked in asked {
            let response = timeout(PATIENCE, asked).await.unwrap().unwrap();
            assert!(is_status(&response, Status::Unknown), "{response:?}");
        }
    }
}

fn is_status(response: &Result<Bytes, CallError>, wanted: Status) -> bool {
    matches!(response, Err(CallError::Refused { status, .. }) if *status == wanted)
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_without_free_slots_refuses_requests() {
    for (class, slots) in [
        (TrafficClass::Client, MAX_FRAMES_IN_FLIGHT),
        (TrafficClass::Read, MAX_READS_IN_FLIGHT),
    ] {
        let world = World::on(class).await;
        let mut asked = world.park(Method::Read, slots).await;
        for _ in 0..2000 {
            let refused = timeout(PATIENCE, world.ask(Method::Head)).await.unwrap().unwrap();
            assert!(is_status(&refused, Status::Unavailable), "{refused:?}");
        }
        // One finished request makes room for one more.
        let one = world.parked.lock().swap_remove(0);
        one.send(Status::Done, Bytes::new()).await;
        timeout(PATIENCE, asked.swap_remove(0)).await.unwrap().unwrap().unwrap();
        assert_eq!(
            timeout(PATIENCE, world.ask(Method::Head)).await.unwrap().unwrap(),
            Ok(Bytes::new())
        );
        // The queue has a place for all responses at once.
        world.drop_all(asked).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_stream_holds_many_requests_in_flight() {
    let world = World::on(TrafficClass::Watch).await;
    let given_up = world.park(Method::Wait, 30_000).await;
    drop(given_up);
    let asked = world.park(Method::Wait, 30_000).await;
    assert_eq!(
        timeout(PATIENCE, world.ask(Method::Head)).await.unwrap().unwrap(),
        Ok(Bytes::new())
    );
    world.drop_all(asked).await;
}
