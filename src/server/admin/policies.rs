//! Retention and quotas by prefix.

use std::num::NonZeroU64;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use serde::Deserialize;
use serde_json::{Value, json};
use weir_cluster::{Limits, Policy, PolicyState, parent_of_pattern};
use weir_protocol::input::Input;

use super::Admin;
use super::changes::parse;
use super::cluster::{node, response};
use super::problem::{Code, Problem};
use super::usage::{self, DEFAULT_LIMIT, parse_prefix, refuse_mistake, render_prefix};

pub(super) fn routes() -> Router<Admin> {
    Router::new()
        .route("/v1/policies", get(list).post(set))
        .route("/v1/policies/delete", post(delete))
}

async fn list(State(admin): State<Admin>) -> Result<Response, Problem> {
    let policies: Value = node(&admin)?.policies().await?.iter().map(render).collect();
    Ok(response(StatusCode::OK, &json!({ "policies": policies })))
}

fn render(state: &PolicyState) -> Value {
    let policy = &state.policy;
    let used = (policy.has_quota() && !state.each_child).then_some(state.used);
    json!({
        "prefix": render_prefix(&policy.prefix),
        "retain_bytes": policy.retention.and_then(|limits| limits.bytes),
        "retain_seconds": policy.retention.and_then(|limits| limits.seconds),
        "retain_all": policy.retention == Some(Limits::default()),
        "delete_when_empty": state.delete_when_empty,
        "each_child": state.each_child,
        "max_bytes": policy.max_bytes,
        "max_streams": policy.max_streams,
        "max_subscriptions": state.max_subscriptions,
        "used_bytes": used.map(|used| used.bytes),
        "used_streams": used.map(|used| used.streams),
        "pending": state.pending,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Set {
    prefix: String,
    retain_bytes: Option<NonZeroU64>,
    retain_seconds: Option<NonZeroU64>,
    retain_all: Option<bool>,
    delete_when_empty: Option<bool>,
    max_bytes: Option<u64>,
    max_streams: Option<u64>,
    max_subscriptions: Option<u64>,
    #[serde(default)]
    dry_run: bool,
}

impl Set {
    fn policy(&self, prefix: &str) -> Result<PolicyState, Problem> {
        let invalid = |text| Err(Problem::new(Code::InvalidRequest, text));
        let limits = Limits {
            bytes: self.retain_bytes.map(u64::from),
            seconds: self.retain_seconds.map(u64::from),
        };
        let is_limited = limits != Limits::default();
        let retains_all = self.retain_all == Some(true);
        let policy = Policy {
            prefix: prefix.to_owned(),
            retention: (is_limited || retains_all).then_some(limits),
            max_bytes: self.max_bytes,
            max_streams: self.max_streams,
        };
        if is_limited && retains_all {
            invalid("retain_all cannot be combined with retain_bytes or retain_seconds")
        } else if policy.retention.is_none() && !policy.has_quota() && self.max_subscriptions.is_none() {
            invalid("give retain_bytes, retain_seconds, retain_all, max_bytes, max_streams or max_subscriptions")
        } else if self.delete_when_empty == Some(true) && limits.seconds.is_none() {
            invalid("delete_when_empty needs retain_seconds, because no other limit removes a stream's last message")
        } else {
            let mut state = PolicyState::from(policy);
            state.delete_when_empty = self.delete_when_empty == Some(true);
            state.max_subscriptions = self.max_subscriptions;
            Ok(state)
        }
    }
}

/// An unset variable in a script must not select all streams.
fn explicit_prefix(text: &str) -> Result<Input<String>, Problem> {
    let prefix = parse_prefix(text)?;
    if prefix.value.is_empty() && text != "/" {
        return Err(Problem::new(
            Code::InvalidRequest,
            "the prefix is empty; '/' covers all streams",
        ));
    }
    Ok(prefix)
}

async fn set(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let request: Set = parse(&headers, body).await?;
    let prefix = explicit_prefix(&request.prefix)?;
    let mut policy = request.policy(&prefix.value)?;
    let mut literal = prefix.clone();
    if let Some(parent) = parent_of_pattern(&prefix.value) {
        // Earlier releases took the star for a name, and their policies keep that meaning.
        let is_literal = |state: &PolicyState| state.policy.prefix == prefix.value && !state.each_child;
        let policies = node(&admin)?.policies().await?;
        policy.each_child = !policies.iter().any(is_literal);
        if policy.each_child {
            literal = parse_prefix(parent)?;
        }
    }
    if literal.advice.is_some() && node(&admin)?.usage(&literal.value, 1).await?.total.streams == 0 {
        if literal.value.contains('*') {
            let before = literal.value.split('*').next().unwrap_or_default();
            let text = format!(
                "a policy takes * only as the last segment, as in 'users/*'; for all names that begin with \
                 '{before}', omit the *"
            );
            return Err(Problem::new(Code::InvalidRequest, text));
        }
        refuse_mistake(&prefix)?;
    }
    if request.dry_run {
        return preview(&admin, &prefix.value, Some(&policy)).await;
    }
    node(&admin)?.set_policy_with_options(&policy).await?;
    Ok(response(
        StatusCode::OK,
        &json!({ "prefix": render_prefix(&prefix.value) }),
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Delete {
    prefix: String,
    #[serde(default)]
    dry_run: bool,
}

async fn delete(State(admin): State<Admin>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let request: Delete = parse(&headers, body).await?;
    // Earlier releases stored `/v1/stream/x` as `v1/stream/x`. Deleting that must not remove the policy of `x`.
    let literal = request.prefix.trim_matches('/');
    let policies = node(&admin)?.policies().await?;
    let has_literal_policy = !literal.is_empty() && policies.iter().any(|state| state.policy.prefix == literal);
    let prefix = if has_literal_policy {
        literal.to_owned()
    } else {
        explicit_prefix(&request.prefix)?.value
    };
    if request.dry_run {
        return preview(&admin, &prefix, None).await;
    }
    node(&admin)?.delete_policy(&prefix).await.map_err(Problem::of_policy)?;
    Ok(response(StatusCode::OK, &json!({ "prefix": render_prefix(&prefix) })))
}

async fn preview(admin: &Admin, prefix: &str, policy: Option<&PolicyState>) -> Result<Response, Problem> {
    let usage = node(admin)?
        .preview_policy_with_options(prefix, policy, DEFAULT_LIMIT)
        .await
        .map_err(Problem::of_policy)?;
    let mut document = usage::render(prefix, &usage, DEFAULT_LIMIT);
    document["drops"] = json!({"bytes": usage.drops.bytes, "streams": usage.drops.streams});
    Ok(response(StatusCode::OK, &document))
}
