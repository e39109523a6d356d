//! Operations on the cold tier, and the record of backups. `/v1/cluster` shows both.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use axum::routing::{get, post};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::timeout;
use weir_protocol::StreamName;

use super::Admin;
use super::changes::{NoArguments, parse};
use super::cluster::{node, number, response};
use super::problem::{Code, Problem};

/// Blocks to restore arrive as one object: 8 MiB, one more block, and its index.
const MAX_BLOCKS_BYTES: usize = 12 << 20;
const BLOCKS_TIMEOUT: Duration = Duration::from_secs(120);
const BLOCKS_TYPE: &str = "application/octet-stream";

pub(super) fn routes() -> Router<Admin> {
    let set = |recalls| post(move |admin, headers, body| set_recalls(admin, headers, body, recalls));
    Router::new()
        .route("/v1/cluster/tier/recall", set(true))
        .route("/v1/cluster/tier/resume", set(false))
        .route("/v1/cluster/tier/claim", post(claim))
        .route("/v1/cluster/tier/relocate", post(relocate))
        .route("/v1/cluster/groups/{group}/tier/check", post(check))
        .route("/v1/cluster/groups/{group}/tier/sweep", post(sweep))
        .route("/v1/cluster/groups/{group}/tier/prune", post(prune))
        .route("/v1/cluster/groups/{group}/tier/lost", get(lost_streams))
        .route(
            "/v1/cluster/groups/{group}/tier/blocks",
            get(lost_blocks).post(restore_blocks),
        )
        .route("/v1/cluster/backup/complete", post(record_backup))
}

async fn set_recalls(
    State(admin): State<Admin>,
    headers: HeaderMap,
    body: Body,
    recalls: bool,
) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    node(&admin)?.set_recalls(recalls).await?;
    Ok(response(StatusCode::ACCEPTED, &json!({ "recalls": recalls })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordBackup {
    point: Option<RecordPoint>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordPoint {
    interval_seconds: u64,
    full_due_in_seconds: i64,
}

async fn record_backup(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let RecordBackup { point } = parse(&headers, body).await?;
    let node = node(&admin)?;
    match point {
        Some(point) => {
            node.record_point(point.interval_seconds, point.full_due_in_seconds)
                .await?
        }
        None => node.record_backup().await?,
    }
    Ok(response(StatusCode::OK, &json!({})))
}

async fn relocate(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    let url = node(&admin)?.relocate_tier().await?;
    Ok(response(StatusCode::OK, &json!({ "url": url })))
}

async fn claim(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    node(&admin)?.claim_tier().await?;
    Ok(response(StatusCode::ACCEPTED, &json!({})))
}

async fn check(
    State(admin): State<Admin>,
    Path(group): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    let checked = node(&admin)?.check_tier(number("group", &group)?).await?;
    Ok(response(StatusCode::OK, &checked))
}

async fn sweep(
    State(admin): State<Admin>,
    Path(group): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    node(&admin)?.sweep_tier(number("group", &group)?).await?;
    Ok(response(StatusCode::OK, &json!({})))
}

async fn prune(
    State(admin): State<Admin>,
    Path(group): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let NoArguments {} = parse(&headers, body).await?;
    let deleted = node(&admin)?.prune_tier(number("group", &group)?).await?;
    Ok(response(StatusCode::OK, &json!({ "deleted_objects": deleted })))
}

fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Problem> {
    match Query::<T>::try_from_uri(uri) {
        Ok(Query(parameters)) => Ok(parameters),
        Err(error) => Err(Problem::new(Code::InvalidRequest, error.body_text())),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AfterStream {
    after: Option<String>,
}

async fn lost_streams(State(admin): State<Admin>, Path(group): Path<String>, uri: Uri) -> Result<Response, Problem> {
    let AfterStream { after } = query(&uri)?;
    let after = after.as_deref().map(StreamName::new).transpose();
    let after = after.map_err(|error| Problem::new(Code::InvalidRequest, format!("after: {error}")))?;
    let page = node(&admin)?.lost_streams(number("group", &group)?, after).await?;
    Ok(response(StatusCode::OK, &page))
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AfterBlock {
    stream_id: u64,
    end: u64,
}

async fn lost_blocks(State(admin): State<Admin>, Path(group): Path<String>, uri: Uri) -> Result<Response, Problem> {
    let AfterBlock { stream_id, end } = query(&uri)?;
    let blocks = node(&admin)?
        .lost_blocks(number("group", &group)?, (stream_id, end))
        .await?;
    Ok(response(StatusCode::OK, &json!({ "blocks": blocks })))
}

async fn restore_blocks(
    State(admin): State<Admin>,
    Path(group): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let group = number("group", &group)?;
    let invalid = || {
        let text = format!("the body must be {BLOCKS_TYPE} with the blocks that `weir cluster tier repair` sends");
        Problem::new(Code::InvalidRequest, text)
    };
    // A page of another site cannot send this type.
    if headers.get(CONTENT_TYPE).is_none_or(|given| given != BLOCKS_TYPE) {
        return Err(invalid());
    }
    let blocks = timeout(BLOCKS_TIMEOUT, to_bytes(body, MAX_BLOCKS_BYTES)).await;
    let blocks = blocks.ok().and_then(Result::ok).ok_or_else(invalid)?;
    let restored = node(&admin)?.restore_blocks(group, blocks).await?.ok_or_else(invalid)?;
    Ok(response(StatusCode::OK, &json!({ "restored_bytes": restored })))
}
