//! The admin port. Health and metrics respond in every state of the node, and the admin API once the node is open.
//!
//! | file | contents |
//! |---|---|
//! | `routing`, `request` | from the routes of `weir_admin_api` to their handlers; bodies and queries |
//! | `cluster` | reading the state of the cluster |
//! | `changes` | changing the cluster |
//! | `recovery` | continuing with the surviving nodes |
//! | `audit` | a line in the log for every change |
//! | `history` | the last hour of the cluster's load |
//! | `credentials` | warnings about unusable certificates and keys |
//! | `refusals` | who is being refused, on all nodes |
//! | `tokens` | tokens of clients and operators |
//! | `subscriptions` | the list of subscriptions |
//! | `policies`, `usage` | retention and quotas; bytes and streams by prefix |
//! | `object_storage` | operations on the cold tier; the record of backups |
//! | `downloads` | the groups' files for a backup |
//! | `keys` | the key that signs webhooks |
//! | `console` | the files of the web console |
//! | `streams` | the client API, for the console |
//! | `guard` | protection from other machines and other sites |
//! | `login`, `whoami` | authentication on this port; the caller's permissions |
//! | `node` | the version and the settings of this process |
//! | `metrics` | `/metrics` |
//! | `problem` | error responses of the admin API |

pub(crate) mod audit;
mod changes;
mod cluster;
mod console;
mod credentials;
mod downloads;
mod guard;
pub(crate) mod history;
mod keys;
mod login;
mod metrics;
mod node;
mod object_storage;
mod policies;
mod problem;
mod recovery;
pub(crate) mod refusals;
mod request;
mod routing;
mod streams;
mod subscriptions;
mod tokens;
mod usage;
mod whoami;

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use weir_admin_api::{OPENAPI, Route as _, routes};
use weir_http::FrontEnd;

use crate::config::ShownSettings;
use crate::logins::Logins;
use crate::telemetry::Metrics;
pub(crate) use guard::Guard;
use problem::{Code, Problem};

/// Paths that monitoring polls.
pub(crate) const POLLED_PATHS: &[&str] = &["/livez", "/readyz", "/metrics"];

/// The phase of the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Phase {
    /// The node is recovering, or waits for others.
    Starting,
    /// The node serves requests.
    Ready,
    /// The process is shutting down: it finishes requests in flight.
    Draining,
}

/// The phase and the node, shared between the server and the admin port.
#[derive(Clone, Default)]
pub(crate) struct Readiness {
    phase: Arc<AtomicU8>,
    node: Arc<OnceLock<weir_cluster::Admin>>,
    front_end: Arc<OnceLock<FrontEnd>>,
}

impl Readiness {
    /// Sets the phase.
    pub(crate) fn set(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::Release);
        if let Some(node) = self.node() {
            node.local.set_client_port_open(phase == Phase::Ready);
        }
    }

    /// Makes the node available.
    pub(crate) fn opened(&self, node: weir_cluster::Admin) {
        node.local.set_client_port_open(false);
        // Only called once.
        let _ = self.node.set(node);
    }

    /// Makes the client API available.
    pub(crate) fn serve_streams(&self, front_end: FrontEnd) {
        self.front_end.get_or_init(|| front_end);
    }

    /// The node, once it is open.
    fn node(&self) -> Option<&weir_cluster::Admin> {
        self.node.get()
    }

    fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Starting,
            1 => Phase::Ready,
            _ => Phase::Draining,
        }
    }
}

#[derive(Clone)]
struct Admin {
    readiness: Readiness,
    metrics: Metrics,
    /// Where clients reach this node.
    client_url: Arc<str>,
    settings: Arc<ShownSettings>,
    downloads: downloads::Downloads,
}

impl Admin {
    /// The node, once it is open.
    fn node(&self) -> Result<&weir_cluster::Admin, Problem> {
        self.readiness.node().ok_or_else(Problem::starting)
    }

    /// Whether this node should receive requests.
    fn is_ready(&self) -> bool {
        let node = self.readiness.node();
        self.readiness.phase() == Phase::Ready && node.is_some_and(|node| node.local.is_ready())
    }
}

/// The routes of the admin port.
pub(crate) fn router(
    readiness: Readiness,
    metrics: Metrics,
    logins: Option<Arc<Logins>>,
    guard: Guard,
    client_url: &str,
    settings: ShownSettings,
) -> Router {
    let admin = Admin {
        readiness,
        metrics,
        client_url: client_url.into(),
        settings: settings.into(),
        downloads: downloads::Downloads::default(),
    };
    let known_paths = match logins {
        Some(_) => {
            "this is the admin port; its routes include /livez, /readyz, /metrics, /v1/cluster, /v1/subscriptions \
             and /v1/tokens"
        }
        None => {
            "this is the admin port; its routes include /livez, /readyz, /metrics, /v1/cluster and /v1/subscriptions"
        }
    };
    let mut router = routing::Routes::new(logins.is_some());
    router.add_raw(routes::GetLiveness::ENDPOINT, livez);
    router.add_raw(routes::GetReadiness::ENDPOINT, readyz);
    router.add_raw(routes::GetOpenApi::ENDPOINT, openapi);
    router.add_raw(routes::GetMetrics::ENDPOINT, metrics::render);
    cluster::add_to(&mut router);
    history::add_to(&mut router);
    node::add_to(&mut router);
    downloads::add_to(&mut router);
    changes::add_to(&mut router);
    recovery::add_to(&mut router);
    object_storage::add_to(&mut router);
    subscriptions::add_to(&mut router);
    keys::add_to(&mut router);
    policies::add_to(&mut router);
    usage::add_to(&mut router);
    tokens::add_to(&mut router);
    console::add_to(&mut router);
    whoami::add_to(&mut router);
    router
        .finish()
        .method_not_allowed_fallback(async || {
            Problem::new(
                Code::MethodNotAllowed,
                "use GET to read and POST to change; /openapi.json lists all routes",
            )
        })
        .fallback(async move || Problem::new(Code::UnknownPath, known_paths))
        .route_layer(from_fn_with_state(audit::Erasures::default(), audit::record))
        .layer(from_fn_with_state(admin.clone(), streams::route_client_api))
        .layer(from_fn_with_state((logins, admin.readiness.clone()), login::check))
        .layer(from_fn_with_state(admin.readiness.clone(), login::require_cluster_auth))
        .layer(from_fn_with_state(guard, guard::pass))
        .with_state(admin)
}

async fn openapi() -> Response {
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
    (headers, OPENAPI).into_response()
}

/// Responds if the process works at all.
async fn livez() -> Response {
    text(StatusCode::OK, "alive\n")
}

/// Whether this node should receive requests.
async fn readyz(State(admin): State<Admin>) -> Response {
    match (admin.readiness.phase(), admin.readiness.node()) {
        (Phase::Ready, Some(node)) => match node.local.why_not_ready() {
            None => text(StatusCode::OK, "ready\n"),
            Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        (Phase::Starting | Phase::Ready, _) => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "starting: the node is recovering, or waiting for other nodes\n",
        ),
        (Phase::Draining, _) => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "draining: the process is shutting down\n",
        ),
    }
}

fn text(status: StatusCode, text: impl IntoResponse) -> Response {
    let headers = [(CONTENT_TYPE, "text/plain; charset=utf-8"), (CACHE_CONTROL, "no-store")];
    (status, headers, text).into_response()
}
