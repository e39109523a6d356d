//! The clients: the workloads of the fault tests, on simulated nodes.

use std::cell::Cell;
use std::io::{self, Write};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;
use turmoil::net::TcpStream;
use weir_jepsen::client::{Connect, Connecting, Connection, read_all};
use weir_jepsen::history::{Mark, Recorder};
use weir_jepsen::sick::ProbeOptions;
use weir_jepsen::workload::{Load, LoadOptions, Workload};

use crate::jobs::Jobs;
use crate::network::{ADMIN_PORT, CLIENT_PORT, Traced, node_name};
use crate::plan::Plan;
use crate::rng::Rng;
use crate::webhook;

/// The phases of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The cluster forms.
    Form,
    /// Clients work, and faults are injected.
    Load,
    /// All faults are over, and clients continue.
    Heal,
    /// Every node accepts writes again.
    Glow,
    /// The clients are told to stop.
    Stop,
    /// The clients have stopped.
    Level,
    /// The final reads.
    End,
    /// The final reads are complete.
    Done,
}

/// The state that the clients share with the simulation.
pub struct Script {
    plan: Plan,
    phase: Cell<Phase>,
    history: History,
    /// Simulated time, in milliseconds, for the history.
    now_ms: Arc<AtomicU64>,
    /// Records all operations.
    pub recorder: Recorder,
    /// What runs in place of the workloads in a seed with a disaster, or beside them in one with a sick node or large replicas.
    pub(crate) jobs: Jobs,
}

/// The history's bytes.
#[derive(Clone, Default)]
struct History(Arc<Mutex<Vec<u8>>>);

impl Write for History {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut history = self.0.lock();
        history.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Script {
    /// Creates the script of one simulation.
    ///
    /// # Errors
    /// None in practice: the history is in memory.
    pub fn new(plan: Plan) -> io::Result<Self> {
        let history = History::default();
        let now_ms = Arc::new(AtomicU64::new(0));
        let (clock, events) = (Arc::clone(&now_ms), AtomicU64::new(0));
        // Events within one step have the same time. Their order is still correct, because everything runs on one thread.
        let clock =
            Box::new(move || clock.load(Ordering::Relaxed) * 1_000_000 + events.fetch_add(1, Ordering::Relaxed));
        let recorder = Recorder::new(Box::new(history.clone()), &plan.head(), clock)?;
        Ok(Self {
            plan,
            phase: Cell::new(Phase::Form),
            history,
            now_ms,
            recorder,
            jobs: Jobs::default(),
        })
    }

    /// The current phase.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// Moves to another phase.
    pub fn set_phase(&self, phase: Phase) {
        self.phase.set(phase);
    }

    /// Sets the simulated time of further events.
    pub fn set_now(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Ordering::Relaxed);
    }

    /// The history so far.
    #[must_use]
    pub fn history(&self) -> Vec<u8> {
        std::mem::take(&mut *self.history.0.lock())
    }

    async fn until(&self, phase: Phase) {
        while self.phase() < phase {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// The cluster, for a probe on the clients' host.
    pub(crate) fn probe_options(&self) -> ProbeOptions {
        ProbeOptions {
            recorder: self.recorder.clone(),
            network: Arc::new(Clients(CLIENT_PORT)),
            admin: Arc::new(Clients(ADMIN_PORT)),
            nodes: self.nodes(),
            groups: self.plan.cluster.groups,
            id: self.plan.seed,
        }
    }

    pub(crate) fn nodes(&self) -> u32 {
        u32::try_from(self.plan.cluster.nodes).unwrap_or(u32::MAX)
    }
}

/// Runs on the clients' host.
///
/// # Errors
/// None.
pub async fn run(script: Rc<Script>) -> turmoil::Result {
    form(&script).await;
    if script.plan.variant.disaster.is_some() {
        script.set_phase(Phase::Load);
        script.jobs.serve().await;
        return Ok(());
    }
    if script.plan.variant.sick.is_some() || script.plan.variant.large.is_some() {
        let script = Rc::clone(&script);
        tokio::task::spawn_local(async move { script.jobs.serve().await });
    }
    let (end_load, load_ended) = watch::channel(false);
    let workloads = script.plan.workloads.clone();
    let loads: Vec<(Workload, u32, Arc<Load>)> = workloads
        .iter()
        .enumerate()
        .map(|(at, (workload, clients))| {
            // Clients share stream names within a workload, so each workload has its own load.
            let load = Load::new(LoadOptions {
                recorder: script.recorder.clone(),
                network: Arc::new(Clients(CLIENT_PORT)),
                admin: Arc::new(Clients(ADMIN_PORT)),
                nodes: script.nodes(),
                began_ms: script.plan.began_ms(),
                receiver: (*workload == Workload::Subscriptions).then(webhook::receiver),
                seed: Rng::of(script.plan.seed ^ at as u64, "script").draw(),
                interval: script.plan.think,
                request_timeout: script.plan.request_timeout,
                stop: load_ended.clone(),
            });
            (*workload, *clients, load)
        })
        .collect();
    for (workload, _, load) in &loads {
        if *workload == Workload::Subscriptions {
            tokio::spawn(webhook::listen(Arc::clone(load)));
        }
        workload.prepare(load).await;
    }
    script.recorder.mark(Mark::Started);
    script.set_phase(Phase::Load);
    let mut clients = Vec::new();
    for (workload, count, load) in &loads {
        clients.push(workload.start(load, *count));
    }
    script.until(Phase::Heal).await;
    for node in 1..=script.plan.cluster.nodes {
        takes_writes(|| node).await;
    }
    script.set_phase(Phase::Glow);
    script.until(Phase::Stop).await;
    // A connection that a partition has left dead shows only now. The clients go on until it is replaced.
    for node in 1..=script.plan.cluster.nodes {
        takes_writes(|| node).await;
    }
    // Sending fails if all clients have already ended.
    let _ = end_load.send(true);
    for mut clients in clients {
        while clients.join_next().await.is_some() {}
    }
    script.set_phase(Phase::Level);
    script.until(Phase::End).await;
    for (workload, _, load) in &loads {
        workload.settle(load).await;
    }
    let streams: Vec<String> = loads.iter().flat_map(|(_, _, load)| load.streams()).collect();
    let nodes = (1..=script.nodes()).collect();
    read_all(Arc::new(Clients(CLIENT_PORT)), nodes, &script.recorder, &streams).await;
    script.set_phase(Phase::Done);
    std::future::pending().await
}

/// Connects the clients to a port of the nodes, over the simulated network.
struct Clients(u16);

impl Connect for Clients {
    fn connect(&self, node: u32) -> Connecting {
        let port = self.0;
        Box::pin(async move {
            let stream = TcpStream::connect((node_name(node as usize), port)).await?;
            Ok(Box::new(Traced(stream)) as Box<dyn Connection>)
        })
    }
}

/// Number of streams created to test the cluster. With these, every group gets some.
const FORM_STREAMS: u64 = 6;

/// Waits until the cluster accepts writes.
async fn form(script: &Script) {
    let mut rng = Rng::of(script.plan.seed, "form");
    takes_writes(|| 1 + rng.below(script.plan.cluster.nodes as u64) as usize).await;
}

/// Waits until all groups accept writes. `node` picks a node for each attempt. These requests are not in the history.
pub(crate) async fn takes_writes(mut node: impl FnMut() -> usize) {
    for stream in 0..FORM_STREAMS {
        loop {
            let node = node();
            let path = format!("/v1/stream/form/{stream}");
            let put = send(node, http::Request::put(&path), Bytes::new());
            let status = async { put.await.map(|response| response.status().as_u16()) };
            match timeout(Duration::from_secs(3), status).await {
                Ok(Ok(200 | 201)) => break,
                other => {
                    crate::trace::line(&format!("{path} on n{node}: {other:?}"));
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }
}

/// Sends a request for a text stream, on a connection of its own.
pub(crate) async fn send(
    node: usize,
    request: http::request::Builder,
    body: Bytes,
) -> Result<http::Response<Bytes>, String> {
    let stream = TcpStream::connect((node_name(node), CLIENT_PORT))
        .await
        .map_err(|error| error.to_string())?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(Traced(stream))).await;
    let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
    tokio::spawn(connection);
    let request = request
        .header("host", "weir")
        .header("content-type", "text/plain")
        .body(Full::new(body))
        .map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
    let (head, body) = response.into_parts();
    let body = body.collect().await.map_err(|error| error.to_string())?;
    Ok(http::Response::from_parts(head, body.to_bytes()))
}
