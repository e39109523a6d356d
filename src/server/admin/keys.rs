//! The key that signs webhooks.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::post;
use serde_json::json;
use weir_cluster::NextKey;

use super::Admin;
use super::changes::{NoArguments, parse};
use super::cluster::{node, response};
use super::problem::Problem;

/// The route that rotates the key.
pub(super) fn routes() -> Router<Admin> {
    Router::new().route("/v1/subscriptions/rotate-key", post(rotate))
}

async fn rotate(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    let NextKey { id, signs_in_ms } = node(&admin)?.rotate_signing_key().await?;
    tracing::info!(key = id, signs_in_ms, "published a new webhook signing key");
    let signs_in_seconds = signs_in_ms.div_ceil(1000);
    Ok(response(
        StatusCode::ACCEPTED,
        &json!({ "next_key": id, "signs_in_seconds": signs_in_seconds }),
    ))
}
