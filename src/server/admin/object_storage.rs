//! Orders for the cold tier, and the record of backups. `/v1/cluster` shows both.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::post;
use serde_json::json;

use super::Admin;
use super::cluster::{node, response};
use super::orders::{Nothing, parse};
use super::problem::Problem;

pub(super) fn routes() -> Router<Admin> {
    let set = |recalls| post(move |admin, headers, body| set_recalls(admin, headers, body, recalls));
    Router::new()
        .route("/v1/cluster/tier/recall", set(true))
        .route("/v1/cluster/tier/resume", set(false))
        .route("/v1/cluster/backup/complete", post(record_backup))
}

async fn set_recalls(
    State(admin): State<Admin>,
    headers: HeaderMap,
    body: Body,
    recalls: bool,
) -> Result<Response, Problem> {
    let Nothing {} = parse(&headers, body).await?;
    node(&admin)?.set_recalls(recalls).await?;
    Ok(response(StatusCode::ACCEPTED, &json!({ "recalls": recalls })))
}

async fn record_backup(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let Nothing {} = parse(&headers, body).await?;
    node(&admin)?.record_backup().await?;
    Ok(response(StatusCode::OK, &json!({})))
}
