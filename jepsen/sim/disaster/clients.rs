//! The clients that keep a ledger, and the final reads. Each client has its own streams, and repeats no request.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, Response, StatusCode};
use tokio::time::{Instant, sleep, timeout};
use weir_protocol::Offset;

use super::audit::Served;
use super::ledger::{Kind, Ledger, message, name};
use crate::rng::Rng;
use crate::script::send;
use crate::trace::{self, now_ms};

const CLIENTS: u64 = 4;
const PAUSE: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a stream may be unreadable at the end.
const READ_LIMIT: Duration = Duration::from_secs(30);
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The clients of one cluster.
#[derive(Default)]
pub(crate) struct Clients {
    pub(crate) ledger: RefCell<Ledger>,
    /// The nodes that they use. They pause while there are none.
    pub(crate) nodes: RefCell<Vec<usize>>,
    /// How many of them wait for a response.
    pub(crate) busy: Cell<u64>,
}

impl Clients {
    /// Writes for ever.
    pub(crate) async fn run(self: Rc<Self>, seed: u64) {
        let mut rng = Rng::of(seed, "ledger");
        join_all((0..CLIENTS).map(|_| self.client(Rng::new(rng.draw())))).await;
    }

    async fn client(&self, mut rng: Rng) {
        let mut streams = Vec::new();
        loop {
            sleep(PAUSE).await;
            let nodes = self.nodes.borrow().clone();
            if !nodes.is_empty() {
                self.busy.update(|busy| busy + 1);
                self.act(*rng.pick(&nodes), &mut streams, &mut rng).await;
                self.busy.update(|busy| busy - 1);
            }
        }
    }

    async fn act(&self, node: usize, streams: &mut Vec<usize>, rng: &mut Rng) {
        if streams.len() < 2 || rng.chance(4) {
            let created = self.write(node, None, Kind::Create, None).await;
            streams.extend(created.map(|(id, _)| id));
            return;
        }
        let stream = *rng.pick(streams);
        if rng.chance(6) {
            streams.retain(|other| *other != stream);
            self.write(node, Some(stream), Kind::Delete, None).await;
            return;
        }
        // A fork follows an append through the same node, so that its boundary means the same to both.
        if let Some((_, tail)) = self.write(node, Some(stream), Kind::Append, None).await
            && rng.chance(12)
        {
            let source = stream;
            let boundary = tail.position();
            let forked = self
                .write(node, None, Kind::Fork { source, boundary }, tail.tag())
                .await;
            streams.extend(forked.map(|(id, _)| id));
        }
    }

    /// Returns the write's id and the stream's tail if it is acknowledged. `tag` is that of a fork's boundary.
    async fn write(&self, node: usize, stream: Option<usize>, kind: Kind, tag: Option<u64>) -> Option<(usize, Offset)> {
        let id = self.ledger.borrow_mut().send(stream, kind, node, now_ms());
        let path = path(stream.unwrap_or(id));
        let (request, body) = match kind {
            Kind::Create => (Request::put(&path), Vec::new()),
            Kind::Fork { source, boundary } => {
                let request = Request::put(&path)
                    .header("stream-forked-from", self::path(source))
                    .header("stream-fork-offset", Offset::new(boundary)?.with_tag(tag).to_string());
                (request, Vec::new())
            }
            Kind::Append => (Request::post(&path), message(id)),
            Kind::Delete => (Request::delete(&path), Vec::new()),
        };
        let response = timeout(REQUEST_TIMEOUT, send(node, request, body.into())).await;
        let response = response.ok()?.ok()?;
        let status = response.status();
        let offset = next_offset(&response).unwrap_or_default();
        let tail = offset.position();
        trace::line(&format!("write {id} {kind:?} {path} on n{node}: {status} {tail}"));
        status.is_success().then(|| {
            self.ledger.borrow_mut().acknowledge(id, tail, now_ms());
            (id, offset)
        })
    }
}

fn path(stream: usize) -> String {
    format!("/v1/stream/{}", name(stream))
}

fn next_offset(response: &Response<Bytes>) -> Option<Offset> {
    Offset::parse(response.headers().get("stream-next-offset")?.to_str().ok()?).ok()
}

/// The detail of the problem `data-damaged` ends with it.
fn next_intact(body: &[u8]) -> Option<u64> {
    let problem: serde_json::Value = serde_json::from_slice(body).ok()?;
    let last_word = problem["detail"].as_str()?.rsplit(' ').next()?;
    Offset::parse(last_word).ok().map(Offset::position)
}

/// Reads a stream through a node. Fails with the last error if it stays unreadable.
pub(crate) async fn read(node: usize, stream: usize) -> Result<Served, String> {
    let began = Instant::now();
    loop {
        let read = timeout(READ_TIMEOUT, try_read(node, stream)).await;
        match read.map_err(|error| error.to_string()).flatten() {
            Err(_) if began.elapsed() < READ_LIMIT => sleep(PAUSE * 2).await,
            read => return read,
        }
    }
}

async fn try_read(node: usize, stream: usize) -> Result<Served, String> {
    let mut bytes = Vec::new();
    let mut offset = "-1".to_owned();
    loop {
        let request = Request::get(format!("{}?offset={offset}", path(stream)));
        let response = send(node, request, Bytes::new()).await?;
        let text = || String::from_utf8_lossy(response.body());
        let next = match (response.status(), next_offset(&response)) {
            (StatusCode::OK, Some(next)) => next,
            (StatusCode::NOT_FOUND | StatusCode::GONE, _) if bytes.is_empty() => return Ok(Served::Absent),
            _ if text().contains("data-damaged") => return Ok(Served::Damaged(next_intact(response.body()))),
            (status, _) => return Err(format!("{status} {}", text())),
        };
        bytes.extend_from_slice(response.body());
        if response.headers().contains_key("stream-up-to-date") {
            let earliest = next.position().saturating_sub(bytes.len() as u64);
            return Ok(Served::Bytes { earliest, bytes });
        }
        offset = next.to_string();
    }
}
