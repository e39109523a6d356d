//! A client: a process of the history, a connection to one node, and a rate.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::client::Connect;
use crate::client::bulk::Bulk;
use crate::client::http::Http;
use crate::client::live::{self, Cut};
use crate::client::perform::perform;
use crate::history::{Answer, Client, Failure, MessageId, Op, Recorder};

/// Pause after a failed connection.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// The settings of all clients.
pub struct LoadOptions {
    /// Records the operations.
    pub recorder: Recorder,
    /// Connects to the nodes.
    pub network: Arc<dyn Connect>,
    /// Connects to the nodes' admin ports.
    pub admin: Arc<dyn Connect>,
    /// Number of nodes.
    pub nodes: u32,
    /// The time of day when the recorder began, in milliseconds since 1970; none where clients cannot name instants.
    pub began_ms: Option<u64>,
    /// The URL below which the clients receive webhooks, if they do.
    pub receiver: Option<String>,
    /// What clients draw from.
    pub seed: u64,
    /// Time between two operations of one client.
    pub interval: Duration,
    /// How long a client waits for a response. The server may try for longer, so some outcomes that it knows stay unknown
    /// here.
    pub request_timeout: Duration,
    /// Becomes true when the clients are to stop.
    pub stop: watch::Receiver<bool>,
}

/// The state that all clients of a run share.
pub struct Load {
    options: LoadOptions,
    bulk: Option<Arc<Bulk>>,
    streams: Mutex<BTreeSet<String>>,
    /// Streams that clients created and others may use.
    pool: Mutex<Vec<String>>,
    /// Makes names unique.
    counter: AtomicU64,
    began: Instant,
}

impl Load {
    /// A load without clients.
    #[must_use]
    pub fn new(options: LoadOptions) -> Arc<Self> {
        Self::build(options, None)
    }

    /// A load whose clients send some of their writes together, in bulk requests.
    pub(crate) fn with_bulk(options: LoadOptions) -> Arc<Self> {
        let network = Arc::clone(&options.network);
        let bulk = Bulk::new(network, options.recorder.clone(), options.request_timeout, options.seed);
        Self::build(options, Some(bulk))
    }

    fn build(options: LoadOptions, bulk: Option<Arc<Bulk>>) -> Arc<Self> {
        Arc::new(Self {
            options,
            bulk,
            streams: Mutex::default(),
            pool: Mutex::default(),
            counter: AtomicU64::new(0),
            began: Instant::now(),
        })
    }

    /// Every stream that a client ever used.
    #[must_use]
    pub fn streams(&self) -> Vec<String> {
        let streams = self.streams.lock();
        streams.iter().cloned().collect()
    }

    /// A client's connection to a node.
    pub(crate) fn http(&self, node: u32) -> Http {
        Http::to(Arc::clone(&self.options.network), node, self.options.request_timeout).with_bulk(self.bulk.clone())
    }

    /// How many nodes there are.
    pub(crate) fn nodes(&self) -> u32 {
        self.options.nodes
    }

    /// Whether the clients are to stop.
    pub(crate) fn is_stopped(&self) -> bool {
        *self.options.stop.borrow()
    }

    /// A new process of the history.
    pub(crate) fn client(&self) -> Client {
        self.options.recorder.client()
    }

    /// A number that nobody else has.
    pub(crate) fn number(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed)
    }

    fn note(&self, stream: &str) {
        let mut streams = self.streams.lock();
        if !streams.contains(stream) {
            streams.insert(stream.to_owned());
        }
    }
}

/// A client.
pub(crate) struct Worker {
    pub(crate) rng: Rng,
    load: Arc<Load>,
    client: Client,
    http: Http,
    /// Its current node, counted from 1.
    node: u32,
    next_at: Instant,
}

impl Worker {
    /// Creates client number `index`. Clients are spread over the nodes.
    pub(crate) fn new(load: &Arc<Load>, index: u32) -> Self {
        let options = &load.options;
        let node = 1 + index % options.nodes;
        let mut rng = Rng::with_seed(options.seed ^ (u64::from(index) << 32));
        Self {
            client: options.recorder.client(),
            http: load.http(node),
            node,
            next_at: Instant::now() + options.interval.mul_f64(rng.f64()),
            rng,
            load: Arc::clone(load),
        }
    }

    /// Creates another client on a random node, for operations that overlap with this one's.
    pub(crate) fn rival(&mut self) -> Self {
        Self::new(&self.load, self.rng.u32(..))
    }

    /// Waits until the next operation is due. Returns `false` when the client is to stop.
    pub(crate) async fn turn(&mut self) -> bool {
        let mut stop = self.load.options.stop.clone();
        tokio::select! {
            // An error means that the sender is gone, so the load is over.
            _ = stop.wait_for(|stop| *stop) => return false,
            () = sleep_until(self.next_at) => {}
        }
        let pause = self.load.options.interval.mul_f64(0.5 + self.rng.f64());
        // Operations missed during a fault are not made up for: that would cause a burst when it ends.
        self.next_at = (self.next_at + pause).max(Instant::now());
        // For a late client both branches are ready, and `select!` takes either.
        !self.is_stopped()
    }

    /// Whether the clients are to stop.
    pub(crate) fn is_stopped(&self) -> bool {
        self.load.is_stopped()
    }

    /// How many nodes there are.
    pub(crate) fn nodes(&self) -> u32 {
        self.load.nodes()
    }

    /// The URL below which the clients receive webhooks, if they do.
    pub(crate) fn receiver(&self) -> Option<&str> {
        self.load.options.receiver.as_deref()
    }

    /// A number that no other client has.
    pub(crate) fn number(&self) -> u64 {
        self.load.number()
    }

    /// Time since the load began.
    pub(crate) fn elapsed(&self) -> Duration {
        self.load.began.elapsed()
    }

    /// The time of day, in milliseconds since 1970, where clients may name instants.
    pub(crate) fn time_of_day_ms(&self) -> Option<u64> {
        let options = &self.load.options;
        options.began_ms.map(|ms| ms + options.recorder.now_ns() / 1_000_000)
    }

    /// All shared streams.
    pub(crate) fn all_shared(&self) -> Vec<String> {
        self.load.pool.lock().clone()
    }

    /// Lets all clients use a stream.
    pub(crate) fn share(&self, stream: String) {
        self.load.pool.lock().push(stream);
    }

    /// Picks one of the newest `count` shared streams.
    pub(crate) fn shared(&mut self, count: usize) -> Option<String> {
        let pool = self.load.pool.lock();
        let newest = &pool[pool.len().saturating_sub(count)..];
        self.rng.choice(newest).cloned()
    }

    /// Sends further requests to another node.
    pub(crate) fn turn_to(&mut self, node: u32) {
        self.node = node;
        self.http.turn_to(node);
    }

    /// Sends further requests to a random node.
    pub(crate) fn turn_somewhere(&mut self) {
        let node = self.rng.u32(1..=self.nodes());
        self.turn_to(node);
    }

    /// `count` new message ids.
    pub(crate) fn messages(&mut self, count: usize) -> Vec<MessageId> {
        (0..count).map(|_| self.client.message()).collect()
    }

    /// Performs an operation, and records it. The recorder decides whether the outcome is known.
    pub(crate) async fn perform(&mut self, op: Op) -> Result<Answer, Failure> {
        if op.subscription().is_none() && !op.is_admin() {
            self.load.note(op.stream());
        }
        let pending = self.client.invoke(Some(self.node), op.clone());
        let result = if op.is_admin() {
            let mut admin = Http::to(Arc::clone(&self.load.options.admin), self.node, self.http.timeout());
            perform(&mut admin, &op).await
        } else {
            perform(&mut self.http, &op).await
        };
        match &result {
            Ok(answer) => pending.ok(answer.clone()),
            Err(failure) => pending.fail(failure.clone()),
        }
        if result.as_ref().is_err_and(|failure| failure.status.is_none()) {
            sleep(FAILURE_PAUSE).await;
        }
        result
    }

    /// Performs a live read, which the client ends at `cut`.
    pub(crate) async fn listen(&mut self, op: Op, cut: Cut) -> Result<Answer, Failure> {
        let Op::Live { stream, from, mode, .. } = op.clone() else {
            return Err(Failure::transport("not-a-live-read"));
        };
        let pending = self.client.invoke(Some(self.node), op);
        let request_timeout = self.load.options.request_timeout;
        self.http.set_timeout(request_timeout.max(cut.after));
        let result = live::perform(&mut self.http, &stream, from, mode, cut).await;
        self.http.set_timeout(request_timeout);
        match &result {
            Ok(answer) => pending.ok(answer.clone()),
            Err(failure) => pending.fail(failure.clone()),
        }
        if result.as_ref().is_err_and(|failure| failure.status.is_none()) {
            sleep(FAILURE_PAUSE).await;
        }
        result
    }
}
