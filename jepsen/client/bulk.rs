//! Gathers the writes of several clients into bulk requests. Each client gets its item's result in the form of a single
//! response, so the history and the checkers treat both alike.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Bytes, BytesMut};
use fastrand::Rng;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use weir_protocol::headers;

use super::connect::Connect;
use super::http::{Http, STREAMS, Whole};
use super::perform::refusal;
use crate::history::{BulkRequest, Failure, Observation, Recorder};

/// One of this many writes begins a bulk request, unless it can join one.
const BEGINS_ONE_IN: u32 = 3;

/// How long a request waits for more items. It is below the clients' usual interval, so they keep their rate.
const GATHERING: Duration = Duration::from_millis(40);

/// The failure's code if a line of the response is not the result of an item that waits for one.
const GARBAGE: &str = "garbage";

type Outcome = Result<Whole, Failure>;

#[derive(Serialize)]
struct Item {
    stream: String,
    headers: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    json: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

impl Item {
    /// The item for an append, a close or a keep-alive, with its body in any form that can hold it.
    fn of(request: &Request<Bytes>, root: &str, rng: &mut Rng) -> Option<Self> {
        if request.method() != Method::POST || request.headers().contains_key(headers::WEIR_TRIM_BEFORE) {
            return None;
        }
        let mut item = Self {
            stream: format!("{root}{}", request.uri().path().strip_prefix(STREAMS)?),
            headers: BTreeMap::new(),
            json: None,
            text: None,
            base64: None,
        };
        for (name, value) in request.headers().iter().filter(|(name, _)| *name != "host") {
            item.headers.insert(name.to_string(), value.to_str().ok()?.to_owned());
        }
        match str::from_utf8(request.body()) {
            Ok("") => {}
            Ok(text) if rng.u32(..4) > 0 => match RawValue::from_string(text.to_owned()) {
                Ok(json) if json.get() == text => item.json = Some(json),
                _ => item.text = Some(text.to_owned()),
            },
            _ => item.base64 = Some(BASE64_STANDARD.encode(request.body())),
        }
        Some(item)
    }
}

/// One line of a response.
#[derive(Deserialize)]
struct ItemResult {
    item: usize,
    status: u16,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    problem: Option<serde_json::Value>,
}

impl ItemResult {
    fn response(&self) -> Option<Whole> {
        let mut response = Response::builder().status(self.status);
        for (name, value) in &self.headers {
            response = response.header(name, value);
        }
        let problem = self.problem.as_ref().map(ToString::to_string).unwrap_or_default();
        let (head, body) = response.body(Bytes::from(problem)).ok()?.into_parts();
        Some(Whole { head, body })
    }
}

/// The items of one request, and the clients that wait for their results.
#[derive(Default)]
struct Exchange {
    items: Vec<Item>,
    waiting: BTreeMap<usize, oneshot::Sender<Outcome>>,
    succeeded: Vec<usize>,
    partial_line: BytesMut,
}

impl Exchange {
    fn add(&mut self, item: Item) -> oneshot::Receiver<Outcome> {
        let (client, outcome) = oneshot::channel();
        self.waiting.insert(self.items.len(), client);
        self.items.push(item);
        outcome
    }

    async fn perform(&mut self, mut http: Http) -> Result<(), Failure> {
        let body = serde_json::to_vec(&self.items).map_err(|_| Failure::transport("not-a-request"))?;
        let request = Request::post("/v1/bulk")
            .header("host", "weir")
            .header("content-type", "application/json")
            .body(Full::from(body))
            .map_err(|_| Failure::transport("not-a-request"))?;
        let (head, mut body) = http.open(request).await?.into_parts();
        if head.status != StatusCode::OK {
            let problem = body.collect().await.map_err(|_| Failure::transport("reset"))?;
            return Err(refusal(head.status.as_u16(), &head.headers, &problem.to_bytes()));
        }
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| Failure::transport("reset"))?;
            self.receive(&frame.into_data().unwrap_or_default())?;
        }
        Ok(())
    }

    /// Takes the next bytes of the response. A client goes on as soon as its own line is complete.
    fn receive(&mut self, data: &[u8]) -> Result<(), Failure> {
        self.partial_line.extend_from_slice(data);
        while let Some(end) = memchr::memchr(b'\n', &self.partial_line) {
            let line = self.partial_line.split_to(end + 1);
            self.deliver(&line).ok_or_else(|| Failure::transport(GARBAGE))?;
        }
        Ok(())
    }

    fn deliver(&mut self, line: &[u8]) -> Option<()> {
        let result: ItemResult = serde_json::from_slice(line).ok()?;
        let response = result.response()?;
        let client = self.waiting.remove(&result.item)?;
        if response.head.status.is_success() {
            self.succeeded.push(result.item);
        }
        // The client is gone if the run was stopped.
        let _ = client.send(Ok(response));
        Some(())
    }

    /// Fails the items without a result. Their outcome is unknown, unless the whole request was refused.
    fn finish(self, ended: Result<(), Failure>) -> BulkRequest {
        let failure = ended.err().unwrap_or_else(|| Failure::transport("no-result"));
        let succeeded = || self.succeeded.iter().map(|index| &self.items[*index]);
        let count_with = |name: &str| succeeded().filter(|item| item.headers.contains_key(name)).count() as u64;
        let request = BulkRequest {
            items: self.items.len() as u64,
            without_result: self.waiting.len() as u64,
            succeeded: self.succeeded.len() as u64,
            streams: succeeded().map(|item| &item.stream).collect::<BTreeSet<_>>().len() as u64,
            closes: count_with(headers::STREAM_CLOSED),
            keep_alives: count_with(headers::WEIR_KEEP_ALIVE),
            is_malformed: failure.code == GARBAGE,
        };
        for client in self.waiting.into_values() {
            let _ = client.send(Err(failure.clone()));
        }
        request
    }
}

/// Sends the bulk requests of a load's clients.
pub(crate) struct Bulk {
    network: Arc<dyn Connect>,
    recorder: Recorder,
    timeout: Duration,
    rng: Mutex<Rng>,
    /// The request that still takes items, by node.
    gathering: Mutex<BTreeMap<u32, Exchange>>,
}

impl Bulk {
    /// `timeout` limits each request as a whole.
    pub(crate) fn new(network: Arc<dyn Connect>, recorder: Recorder, timeout: Duration, seed: u64) -> Arc<Self> {
        Arc::new(Self {
            network,
            recorder,
            timeout,
            rng: Mutex::new(Rng::with_seed(seed)),
            gathering: Mutex::default(),
        })
    }

    /// May take a write as an item for `node`. Otherwise the caller sends it as a single request.
    pub(super) fn offer(self: &Arc<Self>, node: u32, request: &Request<Bytes>) -> Option<oneshot::Receiver<Outcome>> {
        let mut rng = self.rng.lock();
        let item = Item::of(request, self.network.root(), &mut rng)?;
        match self.gathering.lock().entry(node) {
            Entry::Occupied(exchange) => Some(exchange.into_mut().add(item)),
            Entry::Vacant(place) if rng.u32(..BEGINS_ONE_IN) == 0 => {
                tokio::spawn(Arc::clone(self).gather_and_send(node));
                Some(place.insert(Exchange::default()).add(item))
            }
            Entry::Vacant(_) => None,
        }
    }

    async fn gather_and_send(self: Arc<Self>, node: u32) {
        sleep(GATHERING).await;
        let Some(mut exchange) = self.gathering.lock().remove(&node) else {
            return;
        };
        let http = Http::to(Arc::clone(&self.network), node, self.timeout);
        let ended = timeout(self.timeout, exchange.perform(http)).await;
        let request = exchange.finish(ended.unwrap_or_else(|_| Err(Failure::transport("timeout"))));
        self.recorder.observe(node, Observation::Bulk(request));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn close(stream: &str) -> Item {
        let request = Request::post(format!("{STREAMS}{stream}")).header(headers::STREAM_CLOSED, "true");
        Item::of(&request.body(Bytes::new()).unwrap(), "", &mut Rng::with_seed(1)).unwrap()
    }

    #[test]
    fn item_without_complete_line_is_unknown() {
        let mut exchange = Exchange::default();
        let [mut cut_off, mut closed, mut refused] = ["a", "b", "c"].map(|stream| exchange.add(close(stream)));
        let response = r#"{"item":2,"status":404}
            {"item":1,"status":204}
            {"item":0,"status":204}"#;
        for piece in response.as_bytes().chunks(7) {
            exchange.receive(piece).unwrap();
        }
        assert_eq!(closed.try_recv().unwrap().unwrap().head.status, 204);
        assert_eq!(refused.try_recv().unwrap().unwrap().head.status, 404);
        let request = exchange.finish(Ok(()));
        assert!(!cut_off.try_recv().unwrap().unwrap_err().is_definite());
        assert_eq!(
            [request.items, request.without_result, request.streams, request.closes],
            [3, 1, 1, 1]
        );
        assert!(!request.is_malformed);
    }

    #[test]
    fn second_result_of_item_is_malformed() {
        let mut exchange = Exchange::default();
        let _outcome = exchange.add(close("a"));
        let line = b"{\"item\":0,\"status\":204}\n";
        exchange.receive(line).unwrap();
        let ended = exchange.receive(line);
        assert!(exchange.finish(ended).is_malformed);
    }
}
