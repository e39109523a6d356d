//! One connection to one node, with one request at a time. There is no pool and no retry: each request is one attempt,
//! whose outcome is either known or unknown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, timeout, timeout_at};

use super::bulk::Bulk;
use super::connect::{Connect, Tcp};
use super::offsets::Tags;
use crate::history::Failure;

/// Upper limit for a response body. No response comes near it.
const MAX_BODY_BYTES: usize = 64 << 20;

pub(super) const STREAMS: &str = "/v1/stream/";

/// A complete response.
#[derive(Debug)]
pub(crate) struct Whole {
    pub(crate) head: http::response::Parts,
    pub(crate) body: Bytes,
}

/// A connection to one node, opened when it is needed.
pub(crate) struct Http {
    network: Arc<dyn Connect>,
    node: u32,
    timeout: Duration,
    sender: Option<SendRequest<Full<Bytes>>>,
    bulk: Option<Arc<Bulk>>,
    pub(crate) tags: Tags,
}

fn stream_of<B>(request: &Request<B>) -> &str {
    request.uri().path().trim_start_matches(STREAMS)
}

impl Http {
    /// Connects to `address`. `timeout` limits each request as a whole.
    pub(crate) fn new(address: SocketAddr, timeout: Duration) -> Self {
        Self::to(Arc::new(Tcp(vec![address])), 1, timeout)
    }

    /// Connects to a node of `network`.
    pub(crate) fn to(network: Arc<dyn Connect>, node: u32, timeout: Duration) -> Self {
        Self {
            network,
            node,
            timeout,
            sender: None,
            bulk: None,
            tags: Tags::default(),
        }
    }

    /// Lets [`Http::write`] share requests with other clients.
    pub(crate) fn with_bulk(self, bulk: Option<Arc<Bulk>>) -> Self {
        Self { bulk, ..self }
    }

    /// Sends further requests to another node.
    pub(crate) fn turn_to(&mut self, node: u32) {
        if self.node != node {
            self.node = node;
            self.sender = None;
        }
    }

    /// See [`Connect::root`].
    pub(crate) fn root(&self) -> &str {
        self.network.root()
    }

    /// The time limit of a request.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Sets the time limit of further requests.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Sends a request and waits for the complete response.
    ///
    /// # Errors
    /// `refused` if no connection was established, so nothing was sent; otherwise `timeout` or `reset`.
    pub(crate) async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Whole, Failure> {
        let deadline = Instant::now() + self.timeout;
        let response = self.start(request, deadline).await?;
        let (head, mut body) = response.into_parts();
        let mut bytes = BytesMut::new();
        loop {
            match timeout_at(deadline, body.frame()).await {
                Err(_) => return Err(self.lost("timeout")),
                Ok(None) => break,
                Ok(Some(Err(_))) => return Err(self.lost("reset")),
                Ok(Some(Ok(frame))) => bytes.extend_from_slice(frame.data_ref().unwrap_or(&Bytes::new())),
            }
            if bytes.len() > MAX_BODY_BYTES {
                return Err(self.lost("endless"));
            }
        }
        Ok(Whole {
            head,
            body: bytes.freeze(),
        })
    }

    /// Sends a write to a stream, as a single request or as an item of a bulk request.
    ///
    /// # Errors
    /// As [`Http::send`], or the refusal of a whole bulk request.
    pub(crate) async fn write(&mut self, request: Request<Bytes>) -> Result<Whole, Failure> {
        match self.bulk.as_ref().and_then(|bulk| bulk.offer(self.node, &request)) {
            Some(outcome) => {
                let whole = outcome.await.map_err(|_| Failure::transport("dropped"))??;
                self.tags
                    .note(request.method(), stream_of(&request), &whole.head.headers);
                Ok(whole)
            }
            None => self.send(request.map(Full::new)).await,
        }
    }

    /// Sends a request and returns the response with its body still to be read. The connection is not reused.
    ///
    /// # Errors
    /// As [`Http::send`].
    pub(crate) async fn open(&mut self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Failure> {
        let deadline = Instant::now() + self.timeout;
        let response = self.start(request, deadline).await;
        self.sender = None;
        response
    }

    async fn start(
        &mut self,
        mut request: Request<Full<Bytes>>,
        deadline: Instant,
    ) -> Result<Response<Incoming>, Failure> {
        let method = request.method().clone();
        let stream = stream_of(&request).to_owned();
        let below = request
            .uri()
            .to_string()
            .replacen(STREAMS, &format!("{STREAMS}{}", self.root()), 1);
        *request.uri_mut() = below.parse().map_err(|_| Failure::transport("not-a-request"))?;
        let mut sender = match self.sender.take() {
            Some(sender) if sender.is_ready() => sender,
            _ => self.connect(deadline).await?,
        };
        match timeout_at(deadline, sender.send_request(request)).await {
            Ok(Ok(response)) => {
                self.sender = Some(sender);
                self.tags.note(&method, &stream, response.headers());
                Ok(response)
            }
            Ok(Err(_)) => Err(Failure::transport("reset")),
            Err(_) => Err(Failure::transport("timeout")),
        }
    }

    async fn connect(&self, deadline: Instant) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let stream = match timeout_at(deadline, self.network.connect(self.node)).await {
            Ok(Ok(stream)) => stream,
            // Without a connection, nothing was sent.
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return Err(Failure::transport("refused"));
            }
            Ok(Err(_)) => return Err(Failure::transport("unreachable")),
            Err(_) => return Err(Failure::transport("timeout")),
        };
        let shaken = timeout(self.timeout, http1::handshake(TokioIo::new(stream))).await;
        let Ok(Ok((sender, connection))) = shaken else {
            return Err(Failure::transport("reset"));
        };
        tokio::spawn(connection);
        Ok(sender)
    }

    fn lost(&mut self, code: &str) -> Failure {
        self.sender = None;
        Failure::transport(code)
    }
}
