//! Retention and quotas by prefix.

use weir_admin_api::policies::{self, Delete, Policies, PolicyChange, Set, Totals};
use weir_admin_api::routes;
use weir_cluster::{Limits, Policy, PolicyState, parent_of_pattern};
use weir_protocol::input::Input;

use super::Admin;
use super::problem::{Code, Problem};
use super::routing::{Call, Routes};
use super::usage::{self, DEFAULT_LIMIT, parse_prefix, refuse_mistake, render_prefix};

pub(super) fn add_to(router: &mut Routes) {
    router.add(list);
    router.add(set);
    router.add(delete);
}

async fn list(call: Call<routes::ListPolicies>, _: ()) -> Result<Policies, Problem> {
    let policies = call.node()?.policies.list().await?.iter().map(render).collect();
    Ok(Policies { policies })
}

fn render(state: &PolicyState) -> policies::Policy {
    let policy = &state.policy;
    let used = (policy.has_quota() && !state.each_child).then_some(state.used);
    policies::Policy {
        prefix: render_prefix(&policy.prefix),
        retain_bytes: policy.retention.and_then(|limits| limits.bytes),
        retain_seconds: policy.retention.and_then(|limits| limits.seconds),
        retain_all: policy.retention == Some(Limits::default()),
        delete_when_empty: state.delete_when_empty,
        each_child: state.each_child,
        max_bytes: policy.max_bytes,
        max_streams: policy.max_streams,
        max_subscriptions: state.max_subscriptions,
        used_bytes: used.map(|used| used.bytes),
        used_streams: used.map(|used| used.streams),
        pending: state.pending,
    }
}

fn requested_policy(request: &Set, prefix: &str) -> Result<PolicyState, Problem> {
    let invalid = |text| Err(Problem::new(Code::InvalidRequest, text));
    let limits = Limits {
        bytes: request.retain_bytes.map(u64::from),
        seconds: request.retain_seconds.map(u64::from),
    };
    let is_limited = limits != Limits::default();
    let retains_all = request.retain_all == Some(true);
    let policy = Policy {
        prefix: prefix.to_owned(),
        retention: (is_limited || retains_all).then_some(limits),
        max_bytes: request.max_bytes,
        max_streams: request.max_streams,
    };
    if is_limited && retains_all {
        invalid("retain_all cannot be combined with retain_bytes or retain_seconds")
    } else if policy.retention.is_none() && !policy.has_quota() && request.max_subscriptions.is_none() {
        invalid("give retain_bytes, retain_seconds, retain_all, max_bytes, max_streams or max_subscriptions")
    } else if request.delete_when_empty == Some(true) && limits.seconds.is_none() {
        invalid("delete_when_empty needs retain_seconds, because no other limit removes a stream's last message")
    } else {
        let mut state = PolicyState::from(policy);
        state.delete_when_empty = request.delete_when_empty == Some(true);
        state.max_subscriptions = request.max_subscriptions;
        Ok(state)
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

async fn set(call: Call<routes::SetPolicy>, request: Set) -> Result<PolicyChange, Problem> {
    let prefix = explicit_prefix(&request.prefix)?;
    let mut policy = requested_policy(&request, &prefix.value)?;
    let mut literal = prefix.clone();
    if let Some(parent) = parent_of_pattern(&prefix.value) {
        // Earlier releases took the star for a name, and their policies keep that meaning.
        let is_literal = |state: &PolicyState| state.policy.prefix == prefix.value && !state.each_child;
        let policies = call.node()?.policies.list().await?;
        policy.each_child = !policies.iter().any(is_literal);
        if policy.each_child {
            literal = parse_prefix(parent)?;
        }
    }
    if let Some(advice) = &literal.advice
        && call.node()?.policies.usage(&literal.value, 1).await?.total.streams == 0
    {
        if literal.value.contains('*') {
            let text = format!("{advice}. A policy takes * only as the last segment, as in 'users/*'");
            return Err(Problem::new(Code::InvalidRequest, text));
        }
        refuse_mistake(&prefix)?;
    }
    if request.dry_run {
        return preview(&call.admin, &prefix.value, Some(&policy)).await;
    }
    call.node()?.policies.set(&policy).await?;
    Ok(PolicyChange::Done {
        prefix: render_prefix(&prefix.value),
    })
}

async fn delete(call: Call<routes::DeletePolicy>, request: Delete) -> Result<PolicyChange, Problem> {
    // Earlier releases stored `/v1/stream/x` as `v1/stream/x`. Deleting that must not remove the policy of `x`.
    let literal = request.prefix.strip_prefix('/').unwrap_or(&request.prefix);
    let literal = literal.strip_suffix('/').unwrap_or(literal);
    let policies = call.node()?.policies.list().await?;
    let has_literal_policy = !literal.is_empty() && policies.iter().any(|state| state.policy.prefix == literal);
    let prefix = if has_literal_policy {
        literal.to_owned()
    } else {
        explicit_prefix(&request.prefix)?.value
    };
    if request.dry_run {
        return preview(&call.admin, &prefix, None).await;
    }
    call.node()?
        .policies
        .delete(&prefix)
        .await
        .map_err(Problem::of_policy)?;
    Ok(PolicyChange::Done {
        prefix: render_prefix(&prefix),
    })
}

async fn preview(admin: &Admin, prefix: &str, policy: Option<&PolicyState>) -> Result<PolicyChange, Problem> {
    let usage = admin
        .node()?
        .policies
        .preview(prefix, policy, DEFAULT_LIMIT)
        .await
        .map_err(Problem::of_policy)?;
    let mut document = usage::render(prefix, &usage, DEFAULT_LIMIT);
    document.drops = Some(Totals {
        bytes: usage.drops.bytes,
        streams: usage.drops.streams,
    });
    Ok(PolicyChange::Preview(Box::new(document)))
}
