//! Streams that close themselves. Each is written for a while, and then left alone. None may close early, and all must close.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::Full;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use weir_protocol::headers;

use crate::client::perform::request;
use crate::history::Observation;
use crate::nemesis::Stage;
use crate::workload::Load;

const WRITERS: u32 = 6;
const TIMEOUT: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(700);
const WRITES_PER_STREAM: u32 = 10;

/// For all streams to close in a healed cluster.
const LIMIT: Duration = Duration::from_secs(60);

/// Writers that share the bulk requests of a load's clients, and stop with them.
pub(super) struct Writers {
    load: Arc<Load>,
    running: JoinSet<Writer>,
}

impl Writers {
    pub(super) fn start(load: &Arc<Load>) -> Self {
        Self {
            load: Arc::clone(load),
            running: (0..WRITERS).map(|index| Writer::run(Arc::clone(load), index)).collect(),
        }
    }

    /// Judges the streams in a healed cluster, after the load has stopped.
    pub(super) async fn check(self, stage: &Stage) {
        let mut open = Vec::new();
        let mut closed_early = Vec::new();
        for writer in self.running.join_all().await {
            open.extend(writer.created);
            closed_early.extend(writer.closed_early);
        }
        let count = open.len();
        let all_are_abandoned = async || {
            while let Some(stream) = open.last() {
                if !is_abandoned(&self.load, stream).await {
                    return false;
                }
                open.pop();
            }
            true
        };
        let have_closed = stage.until(LIMIT, all_are_abandoned).await;
        let observation = Observation::Command {
            command: format!("HEAD of {count} streams with a writer timeout"),
            passed: count > 0 && have_closed && closed_early.is_empty(),
            said: format!("open: {:?}; closed early: {closed_early:?}", open.last()),
        };
        stage.observe(1, observation);
    }
}

async fn is_abandoned(load: &Load, stream: &str) -> bool {
    let Ok(head) = request(Method::HEAD, stream, "").body(Full::default()) else {
        return false;
    };
    let response = load.http(1).send(head).await;
    response.is_ok_and(|response| response.head.headers.contains_key(headers::WEIR_ABANDONED))
}

struct Writer {
    load: Arc<Load>,
    node: u32,
    created: Vec<String>,
    closed_early: Vec<String>,
}

impl Writer {
    /// Writes one stream after the other.
    async fn run(load: Arc<Load>, index: u32) -> Self {
        let mut writer = Self {
            node: index % load.nodes() + 1,
            load,
            created: Vec::new(),
            closed_early: Vec::new(),
        };
        while !writer.load.is_stopped() {
            writer.write(format!("abandoned/{}", writer.load.number())).await;
            sleep(PAUSE).await;
        }
        writer
    }

    async fn write(&mut self, stream: String) {
        // When the last acknowledged write was sent. The timeout cannot have begun earlier.
        let mut renewed_at = Instant::now();
        let create = request(Method::PUT, &stream, "").header(headers::WEIR_WRITER_TIMEOUT, TIMEOUT.as_secs());
        if self.send(create, "").await != Some(StatusCode::CREATED) {
            return;
        }
        for number in 0..WRITES_PER_STREAM {
            sleep(PAUSE).await;
            if self.load.is_stopped() {
                break;
            }
            let sent_at = Instant::now();
            let post = request(Method::POST, &stream, "");
            // The keep-alives between two appends span more than the timeout.
            let status = match number % (WRITES_PER_STREAM - 1) {
                0 => self.send(post, "token").await,
                _ => self.send(post.header(headers::WEIR_KEEP_ALIVE, "true"), "").await,
            };
            match status {
                Some(StatusCode::NO_CONTENT) => renewed_at = sent_at,
                Some(StatusCode::CONFLICT) if renewed_at.elapsed() < TIMEOUT => self.closed_early.push(stream.clone()),
                _ => {}
            }
        }
        self.created.push(stream);
    }

    /// Sends a request to the next node.
    async fn send(&mut self, request: http::request::Builder, body: &'static str) -> Option<StatusCode> {
        self.node = self.node % self.load.nodes() + 1;
        let request = request
            .header("content-type", "text/plain")
            .body(Bytes::from(body))
            .ok()?;
        let response = self.load.http(self.node).write(request).await.ok()?;
        Some(response.head.status)
    }
}
