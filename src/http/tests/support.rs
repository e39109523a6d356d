//! Short helpers for requests and responses.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt as _;
use metrics_util::debugging::{DebugValue, Snapshotter};
use tokio::sync::mpsc;
use tower::ServiceExt as _;
use weir_http::{Compat, FrontEnd, ResponseLimit, Services, Settings, ShutdownSignal, Trigger};
use weir_protocol::sse::Parser;

use crate::fake::{Fake, StoppedClock};
use crate::logins_of_subscriptions;

/// A front end over the fake.
pub(crate) struct Front {
    pub(crate) fake: Arc<Fake>,
    pub(crate) front_end: FrontEnd,
    pub(crate) shutdown: ShutdownSignal,
    pub(crate) trigger: Trigger,
}

/// A complete response.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Front {
    /// Uses the default timeouts, which are far longer than any step takes on a busy machine. A test that waits for one
    /// stops the clock or sets its own.
    pub(crate) fn new() -> Self {
        Self::with(Settings::default())
    }

    pub(crate) fn with(settings: Settings) -> Self {
        Self::serving(settings, |_| {})
    }

    /// Serves reads as a server without `max_read_bytes` does.
    pub(crate) fn long(compat: Compat) -> Self {
        Self::with(Settings {
            response_limit: ResponseLimit::Auto,
            compat,
            ..Settings::default()
        })
    }

    pub(crate) fn with_subscriptions(settings: Settings) -> Self {
        let subscriptions = Arc::new(logins_of_subscriptions::Fake);
        Self::serving(settings, |services| services.subscriptions = Some(subscriptions))
    }

    /// Has only streams, and what `add` adds.
    pub(crate) fn serving(settings: Settings, add: impl FnOnce(&mut Services)) -> Self {
        settings.validate().unwrap();
        let fake = Arc::new(Fake::default());
        let (trigger, shutdown) = ShutdownSignal::new();
        let mut services = Services {
            streams: Arc::<Fake>::clone(&fake),
            subscriptions: None,
            token_lease: None,
            clock: Arc::new(StoppedClock),
            shutdown: shutdown.clone(),
        };
        add(&mut services);
        Self {
            fake,
            front_end: FrontEnd::new(services, settings),
            shutdown,
            trigger,
        }
    }

    /// Sends a request and receives the complete response.
    pub(crate) async fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Answer {
        let response = self.start(method, target, headers, body).await;
        let (parts, body) = response.into_parts();
        Answer {
            status: parts.status,
            headers: parts.headers,
            body: body.collect().await.unwrap().to_bytes(),
        }
    }

    /// Sends a request and receives the response's head.
    pub(crate) async fn start(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> axum::response::Response {
        let mut request = Request::builder().method(method).uri(target);
        if !headers.iter().any(|(name, _)| *name == "host") {
            request = request.header("host", "weir.test:4437");
        }
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(body.into()).unwrap();
        self.front_end.clone().oneshot(request).await.unwrap()
    }

    pub(crate) async fn get(&self, target: &str) -> Answer {
        self.send("GET", target, &[], "").await
    }

    /// Creates a stream at `/v1/stream/{name}`.
    pub(crate) async fn create(&self, name: &str, content_type: &str, body: &str) -> Answer {
        let response = self
            .send("PUT", &path(name), &[("content-type", content_type)], body.to_owned())
            .await;
        assert_eq!(response.status, 201, "{response:?}");
        response
    }

    /// Appends to a text or JSON stream.
    pub(crate) async fn append(&self, name: &str, content_type: &str, body: &str) -> Answer {
        let response = self
            .send("POST", &path(name), &[("content-type", content_type)], body.to_owned())
            .await;
        assert_eq!(response.status, 204, "{response:?}");
        response
    }

    pub(crate) async fn close(&self, name: &str) -> Answer {
        self.send("POST", &path(name), &[("stream-closed", "true")], "").await
    }
}

impl Answer {
    /// A header's value, or an empty string.
    pub(crate) fn header(&self, name: &str) -> &str {
        assert!(self.headers.get_all(name).iter().count() <= 1, "{name} is there twice");
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    /// Asserts that this is the problem `code` with `status`.
    pub(crate) fn is_problem(&self, status: u16, code: &str) {
        assert_eq!(self.status, status, "{self:?}");
        assert_eq!(self.header("content-type"), "application/problem+json");
        assert_eq!(self.header("cache-control"), "no-store");
        let document: serde_json::Value = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(document["type"], format!("urn:weir:problem:{code}"), "{document}");
        assert_eq!(document["status"], status);
        assert!(document["title"].as_str().is_some_and(|title| !title.is_empty()));
        assert!(document["detail"].as_str().is_some_and(|detail| !detail.is_empty()));
    }
}

/// A counter's increase since the last call.
pub(crate) fn counted(snapshotter: &Snapshotter, name: &str) -> u64 {
    let all = snapshotter.snapshot().into_vec();
    let count = all.into_iter().find_map(|(key, _, _, value)| match value {
        DebugValue::Counter(count) if key.key().name() == name => Some(count),
        _ => None,
    });
    count.unwrap_or(0)
}

/// A body that the test sends chunk by chunk.
pub(crate) fn fed() -> (mpsc::Sender<Bytes>, Body) {
    let (sender, receiver) = mpsc::channel(1);
    let pieces = stream::unfold(receiver, |mut receiver: mpsc::Receiver<Bytes>| async move {
        let piece = receiver.recv().await?;
        Some((Ok::<_, Infallible>(piece), receiver))
    });
    (sender, Body::from_stream(pieces))
}

/// The path of a stream.
pub(crate) fn path(name: &str) -> String {
    format!("/v1/stream/{name}")
}

/// An offset as text.
pub(crate) fn offset(position: u64) -> String {
    format!("0000000000000000_{position:016}")
}

/// An event as a browser's `EventSource` sees it, or a comment.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) kind: String,
    pub(crate) data: String,
    /// What `EventSource` would send as `Last-Event-ID` if this were its last event.
    pub(crate) id: String,
}

/// The events and comments of a response.
pub(crate) struct Events {
    body: Body,
    buffer: Vec<u8>,
    parser: Parser,
    /// The value of the `retry` field, once it has arrived.
    pub(crate) retry: Option<String>,
}

impl Events {
    pub(crate) fn of(response: axum::response::Response) -> Self {
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Self {
            body: response.into_body(),
            buffer: Vec::new(),
            parser: Parser::default(),
            retry: None,
        }
    }

    /// The next event, or `None` if the response has ended.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(end) = self.buffer.windows(2).position(|pair| pair == b"\n\n") {
                let block: Vec<u8> = self.buffer.drain(..end + 2).collect();
                assert_eq!(self.retry, None, "the response goes on after its retry field");
                if let Some(value) = block.strip_prefix(b"retry:") {
                    self.retry = Some(String::from_utf8(value.trim_ascii_end().to_vec()).unwrap());
                    continue;
                }
                if block.starts_with(b":") {
                    let kind = "comment".to_owned();
                    return Some(Event {
                        kind,
                        data: String::new(),
                        id: String::new(),
                    });
                }
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let mut event = None;
                self.parser.read(&block, |found| {
                    let (kind, data, id) = (text(found.kind), text(found.data), text(found.id));
                    assert_eq!(event.replace(Event { kind, data, id }), None, "{block:?}");
                });
                assert!(event.is_some(), "{block:?}");
                return event;
            }
            match self.body.frame().await {
                Some(frame) => self.buffer.extend_from_slice(&frame.unwrap().into_data().unwrap()),
                None => {
                    assert!(self.buffer.is_empty(), "an event is cut");
                    return None;
                }
            }
        }
    }

    /// The next event that is not a comment: comments keep the connection alive when the machine is slow.
    async fn event(&mut self) -> Event {
        loop {
            let event = self.next().await.unwrap();
            if event.kind != "comment" {
                return event;
            }
        }
    }

    /// The next event, which must be data.
    pub(crate) async fn data(&mut self) -> String {
        let event = self.event().await;
        assert_eq!(event.kind, "data", "{event:?}");
        event.data
    }

    /// The next event, which must be control.
    pub(crate) async fn control(&mut self) -> serde_json::Value {
        let event = self.event().await;
        assert_eq!(event.kind, "control", "{event:?}");
        serde_json::from_str(&event.data).unwrap()
    }
}

/// A random generator. A failed test prints its seed, which `WEIR_TEST_SEED` sets.
pub(crate) fn seeded() -> fastrand::Rng {
    let seed = std::env::var("WEIR_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("WEIR_TEST_SEED={seed}");
    fastrand::Rng::with_seed(seed)
}
