//! What is logged and exported of one request. That never includes its query, which may have a link's signature, or a
//! token in its path.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use http::request::Parts;
use http::{Extensions, HeaderValue, Method, Request, StatusCode};
use opentelemetry::trace::{SpanBuilder, SpanKind, Status, TraceContextExt as _};
use opentelemetry::{Context, ContextGuard, KeyValue, global};
use tracing::span::Entered;
use weir_auth::secret::{redact, redact_path};
use weir_auth::{Login, link};
use weir_protocol::StreamName;

use super::metrics::Operation;
use super::{Observer, trace_parent};
use crate::connection::peer::Peer;
use crate::request;

/// The `tracing` target of the access log.
pub const ACCESS_LOG_TARGET: &str = "weir_http::access";

/// Recorded paths are cut to this length.
const MAX_PATH_CHARS: usize = 1024;

/// Details that only the handlers can supply. A request has this extension if it is recorded.
#[derive(Default)]
struct Notes {
    login: OnceLock<String>,
    operation: OnceLock<Operation>,
    stream: OnceLock<StreamName>,
}

/// Names the sender of a request in the access log and in its span.
pub fn note_login(request: &Extensions, login: &Login) {
    if let (Some(notes), Some(name)) = (request.get::<Arc<Notes>>(), login.name()) {
        notes.login.get_or_init(|| name.to_owned());
    }
}

/// Notes the operation and its stream. Aliases in the path must be resolved.
pub(crate) fn note_operation(request: &Parts, operation: Operation) {
    if let Some(notes) = request.extensions.get::<Arc<Notes>>()
        && operation != Operation::Other
    {
        notes.operation.get_or_init(|| operation);
        if operation != Operation::List
            && let Ok(stream) = request::stream_name(&request.uri)
        {
            notes.stream.get_or_init(|| stream);
        }
    }
}

/// Gives each item of a bulk request a line in the access log, with the id of that request. Every request that is logged has
/// this extension.
#[derive(Clone)]
pub(crate) struct ItemLog {
    head: Arc<Head>,
    notes: Arc<Notes>,
}

impl ItemLog {
    pub(crate) fn of(request: &Extensions) -> Option<Self> {
        request.get().cloned()
    }

    /// Begins the record of an item. It has no span of its own.
    pub(crate) fn begin(&self, operation: Operation, stream: Option<StreamName>) -> Box<Record> {
        let notes = Notes {
            login: self.notes.login.clone(),
            operation: operation.into(),
            stream: stream.map(OnceLock::from).unwrap_or_default(),
        };
        Box::new(Record {
            head: Arc::clone(&self.head),
            started: Instant::now(),
            notes: Arc::new(notes),
            trace: Context::new(),
            log_span: tracing::Span::none(),
            status: None,
        })
    }
}

/// What is known of a request when it arrives.
struct Head {
    observer: Observer,
    id: String,
    method: Method,
    path: String,
    client: Option<IpAddr>,
}

/// A request in progress. It is written when it is dropped, so that cancelled requests are recorded as well.
pub(crate) struct Record {
    head: Arc<Head>,
    started: Instant,
    notes: Arc<Notes>,
    trace: Context,
    log_span: tracing::Span,
    status: Option<StatusCode>,
}

impl Record {
    #[cold]
    pub(super) fn begin<B>(observer: Observer, id: &HeaderValue, request: &mut Request<B>) -> Box<Self> {
        let id = id.to_str().unwrap_or_default();
        let method = request.method().clone();
        let notes = Arc::<Notes>::default();
        request.extensions_mut().insert(Arc::clone(&notes));
        let mut trace = trace_parent::extract(request.headers());
        if observer.traces {
            let span = SpanBuilder::from_name(method.to_string()).with_kind(SpanKind::Server);
            trace = trace.with_span(span.start_with_context(&global::tracer("weir"), &trace));
        }
        // At this level, lines of every level carry the id.
        let log_span = tracing::error_span!("request", request_id = id, %method);
        let head = Arc::new(Head {
            observer,
            id: id.to_owned(),
            method,
            path: redact_path(without_link(request.uri().path()))
                .chars()
                .take(MAX_PATH_CHARS)
                .collect(),
            client: Peer::of(request.extensions()).and_then(|peer| Some(peer.address?.to_canonical())),
        });
        if observer.access_log {
            request.extensions_mut().insert(ItemLog {
                head: Arc::clone(&head),
                notes: Arc::clone(&notes),
            });
        }
        Box::new(Self {
            head,
            log_span,
            started: Instant::now(),
            notes,
            trace,
            status: None,
        })
    }

    /// Writes the record, with the response's status.
    pub(crate) fn finish(mut self, status: StatusCode) {
        self.status = Some(status);
    }

    /// Attributes this thread's log lines and spans to the request, until the result is dropped.
    pub(super) fn enter(&self) -> (Entered<'_>, ContextGuard) {
        (self.log_span.enter(), self.trace.clone().attach())
    }

    fn stream(&self) -> Option<Cow<'_, str>> {
        self.notes.stream.get().map(|name| redact(without_link(name.as_str())))
    }

    fn log(&self) {
        let span = self.trace.span();
        let context = span.span_context();
        let trace = context.is_valid().then_some(context);
        tracing::info!(
            target: ACCESS_LOG_TARGET,
            request_id = self.head.id,
            port = self.head.observer.port,
            method = self.head.method.as_str(),
            path = self.head.path,
            operation = self.notes.operation.get().map(|operation| operation.label()),
            stream = self.stream().as_deref(),
            login = self.notes.login.get(),
            client = self.head.client.map(tracing::field::display),
            status = self.status.map(|status| status.as_u16()),
            duration_ms = self.started.elapsed().as_micros() as f64 / 1000.0,
            trace_id = trace.map(|trace| tracing::field::display(trace.trace_id())),
            "request"
        );
    }

    fn end_span(&self) {
        let span = self.trace.span();
        if let Some(operation) = self.notes.operation.get() {
            span.update_name(operation.label());
        }
        let stream = self.stream();
        let texts = [
            ("http.request.method", Some(self.head.method.as_str())),
            ("url.path", Some(&*self.head.path)),
            ("user.name", self.notes.login.get().map(String::as_str)),
            ("weir.port", Some(self.head.observer.port)),
            ("weir.request_id", Some(&*self.head.id)),
            ("weir.stream", stream.as_deref()),
        ];
        span.set_attributes(
            texts
                .into_iter()
                .filter_map(|(key, text)| Some(KeyValue::new(key, text?.to_owned()))),
        );
        if let Some(status) = self.status {
            span.set_attribute(KeyValue::new("http.response.status_code", i64::from(status.as_u16())));
            if status.is_server_error() {
                span.set_status(Status::error(status.to_string()));
            }
        }
        span.end();
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if self.head.observer.access_log {
            self.log();
        }
        if self.trace.span().is_recording() {
            self.end_span();
        }
    }
}

/// Cuts off a link that became part of the path, because a client escaped the `?` or wrote `&` for it.
fn without_link(path: &str) -> &str {
    let mut ends = path.match_indices(link::PARAMETER).map(|(at, name)| at + name.len());
    let end = ends.find(|end| ["=", "%3D", "%3d"].iter().any(|sign| path[*end..].starts_with(sign)));
    end.map_or(path, |end| &path[..end])
}
