//! Serves the items of a bulk request concurrently, and those of one stream in order.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use http::request::Parts;
use http::{Method, StatusCode, Uri};
use tokio::task::coop::consume_budget;
use tokio::time::Instant;
use weir_auth::Login;
use weir_budget::{Client, OverBudget, Reservation};
use weir_protocol::StreamName;
use weir_protocol::name::{NameError, STREAM_ROOT};

use super::parse::Item;
use crate::admission::body::Incoming;
use crate::handlers::write::receipt::Receipt;
use crate::observe::ItemLog;
use crate::observe::metrics::Operation;
use crate::request::Fields;
use crate::request::route::Route;
use crate::service::front_end::FrontEnd;
use crate::service::pipeline::Call;
use crate::state::App;

/// The memory of an item in progress, besides its name, headers and body.
const ITEM_BYTES: u64 = 6 * 1024;

/// The items of one request that have no result yet.
pub(super) struct Run {
    origin: Arc<Origin>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    /// The items that have not begun, with their indexes, by the index of the item that they wait for.
    waiting: HashMap<usize, (usize, Item)>,
    /// The memory of all these items.
    bytes: u64,
    reservation: Reservation,
}

/// An item that has its result.
pub(super) struct Finished {
    /// Its position in the request.
    pub(super) index: usize,
    pub(super) outcome: Outcome,
    bytes: u64,
}

pub(super) enum Outcome {
    Appended(Receipt),
    /// That of a read or a refusal.
    Response(Box<Response>),
}

impl Outcome {
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::Appended(receipt) => receipt.status(),
            Self::Response(response) => response.status(),
        }
    }
}

/// What the items take over from their request.
struct Origin {
    front_end: FrontEnd,
    client: Client,
    /// `None` without logins and limits.
    login: Option<Arc<Login>>,
    log: Option<ItemLog>,
}

impl Run {
    /// Takes over the body's reservation for the items, which take more memory than their text.
    pub(super) fn begin(
        front_end: &FrontEnd,
        app: &App,
        request: &Parts,
        items: Vec<Item>,
        mut reservation: Reservation,
    ) -> Result<Self, OverBudget> {
        let bytes: u64 = items.iter().map(memory_bytes).sum();
        // The handlers reserve the items' bodies again, for which even a small budget must have room.
        reservation.resize(bytes.min(app.gate.bodies.limit() / 2))?;
        let origin = Origin {
            front_end: front_end.clone(),
            client: app.client.clone(),
            login: app.session().map(|session| session.shared_login()),
            log: ItemLog::of(&request.extensions),
        };
        let mut run = Self {
            origin: Arc::new(origin),
            running: FuturesUnordered::new(),
            waiting: HashMap::new(),
            bytes,
            reservation,
        };
        let mut last_of_stream = HashMap::with_capacity(items.len());
        for (index, item) in items.into_iter().enumerate() {
            let name = item.name.clone().ok();
            if let Some(previous) = name.and_then(|name| last_of_stream.insert(name, index)) {
                run.waiting.insert(previous, (index, item));
            } else {
                run.start(index, item);
            }
        }
        Ok(run)
    }

    fn start(&self, index: usize, mut item: Item) {
        let origin = Arc::clone(&self.origin);
        let bytes = memory_bytes(&item);
        self.running.push(Box::pin(async move {
            // Items that never wait, such as checks, would keep the worker until the last one has its result.
            consume_budget().await;
            let outcome = origin.serve(&mut item).await;
            Finished { index, outcome, bytes }
        }));
    }

    pub(super) fn is_done(&self) -> bool {
        self.running.is_empty()
    }

    /// Serves the items until one has its result. Returns `None` after the last one. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Finished> {
        let finished = self.running.next().await?;
        if let Some((index, item)) = self.waiting.remove(&finished.index) {
            self.start(index, item);
        }
        self.bytes -= finished.bytes;
        self.reservation.force(self.bytes.min(self.reservation.amount()));
        Some(finished)
    }
}

fn memory_bytes(item: &Item) -> u64 {
    let name_bytes = item.name.as_ref().map_or(0, |name| name.as_str().len());
    ITEM_BYTES + (name_bytes + item.headers.bytes() + item.query.len() + item.body.len()) as u64
}

impl Origin {
    /// Serves an item with the metrics and the line in the access log of the request that it stands for.
    async fn serve(&self, item: &mut Item) -> Outcome {
        let common = &self.front_end.common;
        let operation = match item.method {
            Method::HEAD => Operation::Head,
            Method::GET => Operation::Read,
            _ => Operation::Append,
        };
        let pending = common.request_metrics.begin(operation, Instant::now());
        let record = self
            .log
            .as_ref()
            .map(|log| log.begin(operation, item.name.clone().ok()));
        let roots = &common.settings.roots;
        if item.name.as_ref().is_ok_and(|name| roots.is_reserved(name)) {
            item.name = Err(NameError::Reserved);
        }
        let login = self.login.as_ref();
        let outcome = match (&item.name, operation) {
            (Ok(name), Operation::Append) => {
                let mut body = Incoming::of_item(std::mem::take(&mut item.body));
                let fields = Fields::Item(&item.headers);
                let appended = self.front_end.append_item(&self.client, login, name, fields, &mut body);
                appended.await.map_or_else(Outcome::Response, Outcome::Appended)
            }
            // Boxed, so that it does not enlarge the future of every append.
            _ => Box::pin(self.serve_as_request(operation, item)).await,
        };
        pending.finish(outcome.status());
        if let Some(record) = record {
            record.finish(outcome.status());
        }
        outcome
    }

    /// Serves a read, or refuses an invalid name.
    async fn serve_as_request(&self, operation: Operation, item: &Item) -> Outcome {
        let (mut parts, body) = Request::new(Body::empty()).into_parts();
        parts.method = item.method.clone();
        parts.headers = item.headers.to_map();
        let route = match item.name.clone().and_then(|name| uri_of(&name, &item.query)) {
            Ok(uri) => {
                parts.uri = uri;
                if operation == Operation::Head {
                    Route::Head
                } else {
                    Route::ReadItem
                }
            }
            Err(error) => Route::InvalidName(error),
        };
        let mut call = Call {
            route,
            operation,
            parts,
            body,
        };
        let response = self.front_end.serve_item(&self.client, self.login.as_ref(), &mut call);
        Outcome::Response(Box::new(response.await))
    }
}

fn uri_of(name: &StreamName, query: &str) -> Result<Uri, NameError> {
    let separator = if query.is_empty() { "" } else { "?" };
    let path = [STREAM_ROOT, "/", &name.to_url_path(), separator, query].concat();
    Uri::try_from(path).map_err(|_| NameError::Encoding)
}
