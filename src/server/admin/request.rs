//! Receives the kinds of requests that routes declare.
//!
//! A body needs a content type that a web page cannot send to other origins without a preflight request. That backs up the
//! checks in `browser`.

use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use weir_admin_api::{Binary, Json, Query};

use super::problem::{Code, Problem};

/// A body of JSON consists of a few numbers.
const MAX_BODY_BYTES: usize = 16 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// A query, or why it is invalid.
pub(super) type Parsed<T> = Result<T, QueryRejection>;

/// A kind of request.
pub(super) trait Receive {
    /// What the handler gets.
    type Value: Send;

    fn receive(parts: &Parts, body: Body) -> impl Future<Output = Result<Self::Value, Problem>> + Send;
}

impl Receive for () {
    type Value = ();

    async fn receive(_: &Parts, _: Body) -> Result<(), Problem> {
        Ok(())
    }
}

impl<T: DeserializeOwned + Send> Receive for Query<T> {
    type Value = Parsed<T>;

    async fn receive(parts: &Parts, _: Body) -> Result<Parsed<T>, Problem> {
        Ok(axum::extract::Query::try_from_uri(&parts.uri).map(|query| query.0))
    }
}

impl Receive for Binary {
    /// `None` if the body has another content type. The handler reads it, within its own limits.
    type Value = Option<Body>;

    async fn receive(parts: &Parts, body: Body) -> Result<Option<Body>, Problem> {
        let content_type = parts.headers.get(CONTENT_TYPE);
        let is_binary = content_type.is_some_and(|given| given == "application/octet-stream");
        Ok(is_binary.then_some(body))
    }
}

impl<T: DeserializeOwned + Send> Receive for Json<T> {
    type Value = T;

    async fn receive(parts: &Parts, body: Body) -> Result<T, Problem> {
        parse(&parts.headers, body).await
    }
}

/// Changes ignore their query, and so would be made for a caller who asks there for a preview.
pub(super) fn refuse_dry_run_in_query(parts: &Parts) -> Result<(), Problem> {
    let pairs = axum::extract::Query::<Vec<(String, String)>>::try_from_uri(&parts.uri);
    let asks = |(name, value): &(String, String)| {
        let is_off = value == "0" || value.eq_ignore_ascii_case("false");
        name.replace(['_', '-'], "").eq_ignore_ascii_case("dryrun") && !is_off
    };
    if !parts.method.is_safe() && pairs.is_ok_and(|pairs| pairs.iter().any(asks)) {
        let text = "dry_run belongs in the JSON body, on the routes that have a dry run; nothing was changed";
        return Err(Problem::new(Code::InvalidRequest, text));
    }
    Ok(())
}

/// Checks and parses a request's body. An empty body counts as an empty object.
async fn parse<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, Problem> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let essence = content_type.and_then(|text| text.split(';').next()).unwrap_or_default();
    if !essence.trim().eq_ignore_ascii_case("application/json") {
        return Err(Problem::new(Code::NotJson, "send Content-Type: application/json"));
    }
    let received = receive(body).await?;
    let text: &[u8] = if received.is_empty() { b"{}" } else { &received };
    // Serde would take an array for the fields in their order.
    if text.trim_ascii_start().starts_with(b"[") {
        return Err(Problem::new(Code::InvalidRequest, "the body must be a JSON object"));
    }
    serde_json::from_slice(text).map_err(|error| Problem::new(Code::InvalidRequest, error.to_string()))
}

/// Reads the complete body, within the limits of time and size.
pub(super) async fn receive(body: Body) -> Result<axum::body::Bytes, Problem> {
    let invalid = |text: String| Problem::new(Code::InvalidRequest, text);
    let received = timeout(BODY_TIMEOUT, axum::body::to_bytes(body, MAX_BODY_BYTES)).await;
    let received = received.map_err(|_| invalid(format!("the body took longer than {BODY_TIMEOUT:?} to arrive")))?;
    received.map_err(|_| {
        invalid(format!(
            "the body is incomplete, or has more than {MAX_BODY_BYTES} bytes"
        ))
    })
}
