//! `/v1/node`: the version, platform and settings of this process, for bug reports.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use serde_json::json;

use super::Admin;
use super::cluster::response;
use crate::config::shared;

pub(super) fn routes() -> Router<Admin> {
    Router::new().route("/v1/node", get(node))
}

async fn node(State(admin): State<Admin>) -> Response {
    let body = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "os": std::env::consts::OS,
        "arch": std::env::consts::ARCH,
        "cpus": std::thread::available_parallelism().map_or(1, usize::from),
        "settings": &*admin.settings,
        "shared_settings": shared::for_new_node(&admin.settings),
    });
    response(StatusCode::OK, &body)
}
