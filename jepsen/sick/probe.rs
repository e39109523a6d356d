//! Clients that sample the service of every node during a sickness.
//!
//! The probe has a stream in each group. On every node it appends to each, reads it and follows it, and asks whether the node
//! is ready. Requests begin at a fixed rate, so one that hangs does not hide the moment in which the service resumes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Builder;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, slot_of};
use weir_protocol::Offset;
use weir_protocol::sse::Parser;

use super::Sickness;
use crate::client::Connect;
use crate::client::http::Http;
use crate::client::live::Control;
use crate::client::perform::{position, request};
use crate::history::{Case, Leader, Observation, Recorder, Sample, Service};

/// The time between two appends, and between two reads, of one stream on one node.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);

/// The pause before a node is asked again whether it is ready, and before a live reader reconnects.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the clients work before the fault, so that it finds the live readers connected.
const WARM_UP: Duration = Duration::from_secs(1);

const CREATE_ATTEMPTS: u32 = 10;

/// More groups than this are sampled, so that the probe stays a light load.
const MAX_STREAMS: u64 = 6;

/// The size of a write that occupies a narrow link for four seconds.
const LARGE_BYTES: usize = 1 << 20;

/// The cluster that a probe samples.
pub struct ProbeOptions {
    /// Records the samples.
    pub recorder: Recorder,
    /// Connects to the client ports.
    pub network: Arc<dyn Connect>,
    /// Connects to the admin ports.
    pub admin: Arc<dyn Connect>,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of data groups.
    pub groups: u64,
    /// Distinguishes its streams from those of other probes.
    pub id: u64,
}

/// A running probe. Dropping it ends its clients.
pub struct Probe {
    recorder: Recorder,
    victim: u32,
    _clients: JoinSet<()>,
}

impl Probe {
    /// Creates the streams and starts the clients. The fault must begin when this returns.
    ///
    /// # Errors
    /// When a stream cannot be created.
    pub async fn start(options: ProbeOptions, case: Case) -> Result<Self, String> {
        let options = Arc::new(options);
        let streams = options.groups.min(MAX_STREAMS) as usize;
        let mut clients = JoinSet::new();
        for stream in 0..streams {
            let name = options.name_in(stream as u64 + 1, "small")?;
            options.create(case.victim, &name).await?;
            for node in 1..=options.nodes {
                let client = Arc::new(Client {
                    options: Arc::clone(&options),
                    node,
                    stream,
                    name: name.clone(),
                });
                clients.spawn(Arc::clone(&client).keep_requesting());
                clients.spawn(client.keep_following());
            }
        }
        for node in 1..=options.nodes {
            clients.spawn(Arc::clone(&options).poll_readiness(node));
        }
        sleep(WARM_UP).await;
        let victim = case.victim;
        if case.sickness == Sickness::NarrowLink {
            let name = options.name_in(case.group.clamp(1, options.groups), "large")?;
            clients.spawn(Arc::clone(&options).write_large(victim, name));
        }
        options.record(victim, Sample::Begin { case, streams });
        Ok(Self {
            recorder: options.recorder.clone(),
            victim,
            _clients: clients,
        })
    }

    /// Ends the clients. The fault must last until then.
    pub fn finish(self, leaders: Vec<Leader>) {
        let sample = Sample::End { leaders };
        self.recorder.observe(self.victim, Observation::Probe(sample));
    }
}

impl ProbeOptions {
    fn record(&self, node: u32, sample: Sample) {
        self.recorder.observe(node, Observation::Probe(sample));
    }

    /// The name of a stream in a group. After splits, it may be in any other.
    fn name_in(&self, group: u64, label: &str) -> Result<String, String> {
        let slots = assign_slots(self.groups).ok_or("the cluster has no groups")?;
        let mut names = (0..u16::MAX).map(|number| format!("probe/{}/{label}-{number}", self.id));
        let name = names.find(|name| slots.group(slot_of(name)) == GroupId(group));
        name.ok_or_else(|| format!("no name belongs to group {group}"))
    }

    async fn create(&self, node: u32, name: &str) -> Result<(), String> {
        let mut failure = String::new();
        for _ in 0..CREATE_ATTEMPTS {
            match send(&self.network, node, request(Method::PUT, name, ""), Bytes::new()).await {
                Ok(_) => return Ok(()),
                Err(error) => failure = error,
            }
            sleep(REQUEST_INTERVAL).await;
        }
        Err(format!("{name} cannot be created: {failure}"))
    }

    async fn write_large(self: Arc<Self>, node: u32, name: String) {
        sleep(REQUEST_INTERVAL).await;
        // Random bytes cannot be compressed.
        let mut body = vec![0; LARGE_BYTES];
        fastrand::Rng::with_seed(self.id).fill(&mut body);
        // This write is a part of the fault. What counts is its effect on the others.
        let _ = send(&self.network, node, request(Method::PUT, &name, ""), body.into()).await;
    }

    async fn poll_readiness(self: Arc<Self>, node: u32) {
        loop {
            let head = Request::get("/readyz").header("host", "weir");
            let is_ready = send(&self.admin, node, head, Bytes::new()).await.is_ok();
            self.record(node, Sample::Readiness { is_ready });
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The client of one stream on one node.
struct Client {
    options: Arc<ProbeOptions>,
    node: u32,
    stream: usize,
    name: String,
}

impl Client {
    async fn keep_requesting(self: Arc<Self>) {
        // The nodes take turns.
        sleep(REQUEST_INTERVAL * (self.node - 1) / self.options.nodes).await;
        let mut requests = JoinSet::new();
        for service in [Service::Append, Service::Read].into_iter().cycle() {
            let client = Arc::clone(&self);
            requests.spawn(async move { drop(client.request(service, Offset::ZERO).await) });
            sleep(REQUEST_INTERVAL / 2).await;
        }
    }

    /// Sends and records one request. Reads begin at `offset`. Returns the body of a successful response.
    async fn request(&self, service: Service, offset: Offset) -> Option<Incoming> {
        let (method, query, body) = match service {
            Service::Append => (Method::POST, String::new(), "x"),
            Service::Read => (Method::GET, format!("?offset={offset}"), ""),
            Service::Live => (Method::GET, format!("?offset={offset}&live=sse&heartbeat=1"), ""),
        };
        let began = Instant::now();
        let head = request(method, &self.name, &query);
        let response = send(&self.options.network, self.node, head, Bytes::from(body)).await;
        let outcome = match &response {
            Ok(response) => Ok(position(response.headers()).unwrap_or_default()),
            Err(failure) => Err(failure.clone()),
        };
        self.record(Sample::Request {
            service,
            stream: self.stream,
            took_ms: began.elapsed().as_millis() as u64,
            outcome,
        });
        response.ok().map(Response::into_body)
    }

    /// Never gives up a response or its node, so it is the node that must deliver, or end the response.
    async fn keep_following(self: Arc<Self>) {
        let mut next = Offset::ZERO;
        loop {
            if let Some(body) = self.request(Service::Live, next).await {
                next = self.follow(body, next).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Records the events of one response. Returns the offset at which it has ended.
    async fn follow(&self, mut body: Incoming, mut next: Offset) -> Offset {
        let stream = self.stream;
        let mut parser = Parser::default();
        while let Some(Ok(frame)) = body.frame().await {
            let bytes = frame.into_data().unwrap_or_default();
            parser.read(&bytes, |event| match event.kind {
                b"heartbeat" => self.record(Sample::Heartbeat {
                    stream,
                    next: next.position(),
                }),
                b"control" => {
                    if let Some(offset) = next_offset(event.data).filter(|offset| *offset > next) {
                        next = offset;
                        self.record(Sample::Delivery {
                            stream,
                            next: next.position(),
                        });
                    }
                }
                _ => {}
            });
        }
        next
    }

    fn record(&self, sample: Sample) {
        self.options.record(self.node, sample);
    }
}

fn next_offset(control: &[u8]) -> Option<Offset> {
    let control: Control = serde_json::from_slice(control).ok()?;
    Offset::parse(&control.stream_next_offset).ok()
}

/// Sends a request on a connection of its own, and waits for the head of a successful response.
async fn send(network: &Arc<dyn Connect>, node: u32, head: Builder, body: Bytes) -> Result<Response<Incoming>, String> {
    let head = head.header("content-type", "application/octet-stream");
    let request = head.body(Full::new(body)).map_err(|error| error.to_string())?;
    let mut http = Http::to(Arc::clone(network), node, REQUEST_TIMEOUT);
    let response = http.open(request).await.map_err(|failure| failure.code)?;
    match response.status().is_success() {
        true => Ok(response),
        false => Err(response.status().to_string()),
    }
}
