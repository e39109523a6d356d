//! The clients that fill the stores, and then write at a steady rate. Their data does not compress, and is not in the history.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Method, Request, StatusCode};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use weir_cluster::meta::{GroupId, MetaState};

use super::LOAD_BYTES_PER_S;
use crate::rng::Rng;
use crate::script::send;
use crate::trace;

const STREAMS_PER_GROUP: usize = 3;
const FILL_APPEND_BYTES: u64 = 32 << 10;
const STEADY_APPEND_BYTES: u64 = 8 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A stream that exists only to be deleted, so that an erasure has work.
const DOOMED: &str = "ballast/doomed";

struct Stream {
    name: String,
    /// Includes appends without a response, as they may have been stored.
    sent_bytes: Cell<u64>,
}

/// The streams, and what has become of their appends.
pub(crate) struct Ballast {
    streams: Vec<Stream>,
    rng: RefCell<Rng>,
    /// The nodes that get requests, as from a load balancer. There is always one.
    nodes: RefCell<Vec<usize>>,
    acknowledged_bytes: Cell<u64>,
    /// The first append that got 507.
    refusal: RefCell<Option<String>>,
    is_stopped: Cell<bool>,
}

impl Ballast {
    /// Chooses equally many streams in each group.
    pub(crate) fn new(state: &MetaState, nodes: Vec<usize>, rng: Rng) -> Self {
        let mut streams = Vec::new();
        for group in state.groups().keys() {
            let names = (0..).map(|number| format!("ballast/{number}"));
            let names = names.filter(|name| state.group_of(name) == Some(*group));
            streams.extend(names.take(STREAMS_PER_GROUP).map(|name| Stream {
                name,
                sent_bytes: Cell::new(0),
            }));
        }
        Self {
            streams,
            rng: RefCell::new(rng),
            nodes: RefCell::new(nodes),
            acknowledged_bytes: Cell::new(0),
            refusal: RefCell::new(None),
            is_stopped: Cell::new(false),
        }
    }

    /// Sends further requests to these nodes, unless there are none.
    pub(crate) fn direct(&self, nodes: Vec<usize>) {
        if !nodes.is_empty() {
            self.nodes.replace(nodes);
        }
    }

    /// The payload that was sent so far.
    pub(crate) fn sent_bytes(&self) -> u64 {
        self.streams.iter().map(|stream| stream.sent_bytes.get()).sum()
    }

    /// The same, for the streams that are in one group now.
    pub(crate) fn group_bytes(&self, state: &MetaState, group: GroupId) -> u64 {
        let streams = self.streams.iter();
        let streams = streams.filter(|stream| state.group_of(&stream.name) == Some(group));
        streams.map(|stream| stream.sent_bytes.get()).sum()
    }

    pub(crate) fn acknowledged_bytes(&self) -> u64 {
        self.acknowledged_bytes.get()
    }

    /// The first append that was refused for lack of space.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.refusal.borrow().clone()
    }

    /// Writes as fast as it can, until all streams together have `bytes`.
    pub(crate) async fn fill(self: Rc<Self>, bytes: u64) {
        self.insist(Method::PUT, DOOMED, self.payload(STEADY_APPEND_BYTES))
            .await;
        let stream_bytes = bytes / self.streams.len() as u64;
        let fill_stream = async |stream: &Stream| {
            self.insist(Method::PUT, &stream.name, Bytes::new()).await;
            while stream.sent_bytes.get() < stream_bytes {
                if !self.append(stream, FILL_APPEND_BYTES).await {
                    sleep(RETRY_PAUSE).await;
                }
            }
        };
        join_all(self.streams.iter().map(fill_stream)).await;
    }

    /// Writes [`LOAD_BYTES_PER_S`] until [`Self::stop`].
    pub(crate) async fn run(self: Rc<Self>) {
        let gap = Duration::from_millis(STEADY_APPEND_BYTES * 1000 / LOAD_BYTES_PER_S);
        let period = gap * self.streams.len() as u32;
        let write_stream = async |(number, stream): (u32, &Stream)| {
            sleep(gap * number).await;
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !self.is_stopped.get() {
                ticks.tick().await;
                self.append(stream, STEADY_APPEND_BYTES).await;
            }
        };
        join_all((0..).zip(&self.streams).map(write_stream)).await;
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.set(true);
    }

    /// Deletes one small stream.
    pub(crate) async fn delete_one(self: Rc<Self>) {
        self.insist(Method::DELETE, DOOMED, Bytes::new()).await;
    }

    /// Returns whether it was acknowledged.
    async fn append(&self, stream: &Stream, bytes: u64) -> bool {
        stream.sent_bytes.update(|sent| sent + bytes);
        let status = self.request(Method::POST, &stream.name, self.payload(bytes)).await;
        let is_acknowledged = status.is_some_and(|status| status.is_success());
        if is_acknowledged {
            self.acknowledged_bytes.update(|acknowledged| acknowledged + bytes);
        }
        is_acknowledged
    }

    /// Repeats a request until the cluster has a final response to it.
    async fn insist(&self, method: Method, name: &str, body: Bytes) {
        loop {
            match self.request(method.clone(), name, body.clone()).await {
                Some(status) if !status.is_server_error() => return,
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn request(&self, method: Method, name: &str, body: Bytes) -> Option<StatusCode> {
        let node = *self.rng.borrow_mut().pick(&self.nodes.borrow());
        let what = format!("{method} {name} on n{node}");
        let request = Request::builder().method(method).uri(format!("/v1/stream/{name}"));
        let response = timeout(REQUEST_TIMEOUT, send(node, request, body)).await;
        let response = response.map_err(|error| error.to_string()).flatten();
        let status = response.map(|response| response.status());
        if !status.as_ref().is_ok_and(StatusCode::is_success) {
            trace::line(&format!("{what}: {status:?}"));
        }
        if status == Ok(StatusCode::INSUFFICIENT_STORAGE) {
            self.refusal.borrow_mut().get_or_insert(what);
        }
        status.ok()
    }

    fn payload(&self, bytes: u64) -> Bytes {
        let mut rng = self.rng.borrow_mut();
        (0..bytes / 8).flat_map(|_| rng.draw().to_le_bytes()).collect()
    }
}
