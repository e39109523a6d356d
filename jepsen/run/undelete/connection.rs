//! One client's requests for one stream. It stays with a node until that fails.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use weir_protocol::headers;

use super::Context;
use super::shape::Shape;
use crate::client::Tcp;
use crate::client::http::{Http, Whole};
use crate::client::perform::{position, request, text};

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Headers<'a> = [(&'a str, &'a str)];

pub(super) struct Connection {
    http: Http,
    node: u32,
    nodes: u32,
    stream: String,
    content_type: &'static str,
}

impl Connection {
    pub(super) fn new(context: &Context, stream: &str, shape: Shape) -> Self {
        let cluster = &context.cluster;
        let network = Tcp(cluster.members().map(|node| node.addresses.client).collect());
        let node = context.random_node();
        Self {
            http: Http::to(Arc::new(network), node, REQUEST_TIMEOUT),
            node,
            nodes: cluster.size(),
            stream: stream.to_owned(),
            content_type: shape.content_type(),
        }
    }

    pub(super) const fn node(&self) -> u32 {
        self.node
    }

    /// Returns the response if it is a success or a lasting refusal.
    pub(super) async fn send(
        &mut self,
        method: Method,
        query: &str,
        headers: &Headers<'_>,
        body: Bytes,
    ) -> Option<Whole> {
        let request = self.request(method, query, headers, body)?;
        match self.http.send(request).await {
            Ok(response) if is_definite(response.head.status) => return Some(response),
            _ => self.change_node(),
        }
        None
    }

    /// Like [`Connection::send`], for a GET whose body is still to be read.
    pub(super) async fn open(&mut self, query: &str, headers: &Headers<'_>) -> Option<Response<Incoming>> {
        let request = self.request(Method::GET, query, headers, Bytes::new())?;
        match self.http.open(request).await {
            Ok(response) if is_definite(response.status()) => return Some(response),
            _ => self.change_node(),
        }
        None
    }

    fn request(&self, method: Method, query: &str, headers: &Headers<'_>, body: Bytes) -> Option<Request<Full<Bytes>>> {
        let mut request = request(method, &self.stream, query).header("content-type", self.content_type);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(Full::new(body)).ok()
    }

    fn change_node(&mut self) {
        self.node = self.node % self.nodes + 1;
        self.http.turn_to(self.node);
    }
}

fn is_definite(status: StatusCode) -> bool {
    status < StatusCode::TOO_MANY_REQUESTS && status != StatusCode::REQUEST_TIMEOUT
}

/// Empty if the response has none, which the checker takes for a further incarnation.
pub(super) fn incarnation(response: &HeaderMap) -> String {
    text(response, headers::STREAM_INCARNATION)
        .unwrap_or_default()
        .to_owned()
}

/// 0 if the response has none, which the checker rejects for a stream with messages.
pub(super) fn next_offset(response: &HeaderMap) -> u64 {
    position(response).ok().flatten().unwrap_or(0)
}
