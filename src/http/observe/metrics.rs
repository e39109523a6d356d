//! Metrics of every request. The metric handles are cached, as a lookup hashes the labels and copies the status, which
//! is too expensive for every append.

use std::sync::OnceLock;

use http::request::Parts;
use http::{Method, StatusCode};
use metrics::{Counter, Histogram};
use tokio::time::Instant;

use weir_protocol::headers;

use crate::request::route::{QueueOperation, Resource, Route, SUBSCRIPTIONS_PATH};

/// Describes the metrics to the recorder.
pub(crate) fn describe() {
    metrics::describe_counter!(
        "weir_http_refusals_total",
        "Requests that were refused because of a limit, a quota or a memory budget."
    );
    metrics::describe_counter!("weir_http_requests_total", "Requests, by operation and status.");
    metrics::describe_histogram!(
        "weir_http_request_duration_seconds",
        metrics::Unit::Seconds,
        "Time from receiving a request's headers to sending the response's headers."
    );
    metrics::describe_gauge!(
        "weir_http_live_subscribers",
        "Live readers that are waiting for messages, by live mode."
    );
    metrics::describe_counter!(
        "weir_http_sse_events_encoded_total",
        "SSE data events that were encoded."
    );
    metrics::describe_counter!(
        "weir_http_sse_broadcasts_total",
        "SSE data events that were written to many clients at once."
    );
}

/// The label of a request. It never contains the client's input, so the number of labels is bounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Append,
    Bulk,
    Trim,
    Delete,
    Head,
    Read,
    LongPoll,
    Sse,
    List,
    Preflight,
    Other,
}

/// The number of operations.
const OPERATIONS: usize = Operation::Other as usize + 1;

impl Operation {
    pub(crate) fn of(route: &Route, request: &Parts) -> Self {
        match (route, &request.method) {
            (_, &Method::OPTIONS) => Self::Preflight,
            (Route::Read, _) => Self::of_read(request.uri.query().unwrap_or_default()),
            (Route::Head, _) => Self::Head,
            (Route::Create, _) => Self::Create,
            (Route::Append, _) if has_trim_header(request) => Self::Trim,
            (Route::Append, _) => Self::Append,
            // It waits like one, and must not count as a slow request.
            (Route::Control(Resource::Queue(_, QueueOperation::Take), _), _) => Self::LongPoll,
            (Route::Bulk, _) => Self::Bulk,
            (Route::Delete, _) => Self::Delete,
            (Route::List, &Method::GET) => Self::List,
            (_, &Method::GET) if request.uri.path() == SUBSCRIPTIONS_PATH => Self::List,
            _ => Self::Other,
        }
    }

    fn of_read(query: &str) -> Self {
        match query.split('&').find_map(|pair| pair.strip_prefix("live=")) {
            Some("sse") => Self::Sse,
            Some("long-poll") => Self::LongPoll,
            _ => Self::Read,
        }
    }

    /// The value of the label `operation`.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Append => "append",
            Self::Bulk => "bulk",
            Self::Trim => "trim",
            Self::Delete => "delete",
            Self::Head => "head",
            Self::Read => "read",
            Self::LongPoll => "long-poll",
            Self::Sse => "sse",
            Self::List => "list",
            Self::Preflight => "preflight",
            Self::Other => "other",
        }
    }
}

fn has_trim_header(request: &Parts) -> bool {
    request
        .headers
        .keys()
        .any(|name| name.as_str() == headers::WEIR_TRIM_BEFORE)
}

/// The statuses of responses, in ascending order. Any other status is counted as well, by a lookup.
const STATUSES: [u16; 22] = [
    200, 201, 204, 304, 400, 401, 403, 404, 405, 408, 409, 410, 412, 413, 414, 415, 417, 429, 500, 501, 503, 507,
];

/// The status of a request whose client left before the response's head, as in nginx. It is never sent.
const ABANDONED: u16 = 499;

#[derive(Debug, Default)]
struct OperationMetrics {
    duration: OnceLock<Histogram>,
    responses: [OnceLock<Counter>; STATUSES.len()],
}

/// The metrics of one front end. They report to the recorder that was installed at their first use.
#[derive(Debug, Default)]
pub(crate) struct RequestMetrics([OperationMetrics; OPERATIONS]);

impl RequestMetrics {
    /// Begins to measure a request.
    pub(crate) fn begin(&self, operation: Operation, started: Instant) -> PendingRequest<'_> {
        PendingRequest {
            metrics: self,
            operation,
            started,
            status: ABANDONED,
        }
    }
}

/// Records a request when it is dropped, because the server drops the future of a request whose client has left.
pub(crate) struct PendingRequest<'a> {
    metrics: &'a RequestMetrics,
    operation: Operation,
    started: Instant,
    status: u16,
}

impl PendingRequest<'_> {
    /// Records the response.
    pub(crate) fn finish(mut self, status: StatusCode) {
        self.status = status.as_u16();
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        let Self { operation, status, .. } = *self;
        let meter = &self.metrics.0[operation as usize];
        match STATUSES.binary_search(&status) {
            Ok(at) => meter.responses[at]
                .get_or_init(|| counter(operation, status))
                .increment(1),
            Err(_) => counter(operation, status).increment(1),
        }
        meter
            .duration
            .get_or_init(|| metrics::histogram!("weir_http_request_duration_seconds", "operation" => operation.label()))
            .record(self.started.elapsed());
    }
}

fn counter(operation: Operation, status: u16) -> Counter {
    metrics::counter!("weir_http_requests_total", "operation" => operation.label(), "status" => status.to_string())
}

#[cfg(test)]
mod tests {
    use super::STATUSES;
    use crate::response::problem::Code;

    #[test]
    fn statuses_are_sorted_and_cover_all_problems() {
        assert!(STATUSES.is_sorted());
        for code in Code::ALL {
            let status = code.row().0.as_u16();
            assert!(STATUSES.contains(&status), "{code:?}");
        }
    }
}
