//! Continuing with the surviving nodes. Both routes work without a majority.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::get;
use serde_json::json;
use weir_cluster::RecoveryRequest;

use super::Admin;
use super::changes::parse;
use super::cluster::{node, response};
use super::problem::Problem;

pub(super) fn routes() -> Router<Admin> {
    Router::new().route("/v1/cluster/recover", get(progress).post(recover))
}

async fn recover(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let request: RecoveryRequest = parse(&headers, body).await?;
    let report = node(&admin)?.recover(request).await?;
    let status = if report.is_applied {
        StatusCode::ACCEPTED
    } else {
        StatusCode::OK
    };
    Ok(response(status, &report))
}

async fn progress(State(admin): State<Admin>) -> Result<Response, Problem> {
    let node = node(&admin)?;
    let body = json!({ "recovery": node.recovery_status(), "refusal": node.refusal() });
    Ok(response(StatusCode::OK, &body))
}
