//! The cluster's simple tokens. The client generates a token's secret, and sends only its hash.

use std::sync::Arc;

use hex::FromHex as _;
use weir_admin_api::backup::BackupTokens;
use weir_admin_api::tokens::{self, Create, Revoked, Token, Tokens};
use weir_admin_api::{NoArguments, routes};
use weir_auth::token::{PREFIX, SecretHash};
use weir_auth::{Grant, Grants, OwnLimits, check_expiry};
use weir_cluster::meta::{Command, MetaState, TokenInfo};
use weir_http::bearer_token;

use super::Admin;
use super::problem::{Code, Problem};
use super::routing::{Call, Routes};

/// Attempts to confirm the state with a majority. An attempt fails if the voters change meanwhile.
const CONFIRM_ATTEMPTS: u32 = 3;

pub(super) fn add_to(router: &mut Routes) {
    router.add(list);
    router.add(create);
    router.add(revoke);
    router.add(limit);
    router.add(backup);
}

/// A node that lags would show revoked tokens, and miss new ones.
async fn current_state(admin: &Admin) -> Result<Arc<MetaState>, Problem> {
    let node = admin.node()?;
    for _ in 0..CONFIRM_ATTEMPTS {
        if node.control.confirm_state().await {
            return Ok(node.control.states().borrow().clone());
        }
    }
    let detail = "this node cannot confirm its tokens with a majority of the meta group";
    Err(Problem::new(Code::Unavailable, detail))
}

/// The tokens, for a backup. Links are signed with these hashes, so the route requires authentication.
async fn backup(call: Call<routes::BackUpTokens>, _: ()) -> Result<BackupTokens, Problem> {
    let state = current_state(&call.admin).await?;
    Ok(BackupTokens {
        tokens: weir_cluster::tokens_of(&state),
        revoked: state.revoked_tokens().to_vec(),
    })
}

async fn list(call: Call<routes::ListTokens>, _: ()) -> Result<Tokens, Problem> {
    let state = current_state(&call.admin).await?;
    let tokens = Vec::from_iter(state.tokens().iter().map(|(name, token)| render(name, token)));
    Ok(Tokens { tokens })
}

/// A token's grants, without the limits that are stored among them.
fn grants_of(token: &TokenInfo) -> Vec<String> {
    let grants = token.grants.iter().filter(|text| !OwnLimits::is_stored_as(text));
    grants.cloned().collect()
}

fn render(name: &str, token: &TokenInfo) -> Token {
    let limits = OwnLimits::of_stored(token.grants.iter().map(String::as_str));
    Token {
        name: name.to_owned(),
        grants: grants_of(token),
        expires_at: token.expires_at,
        limits: (limits != OwnLimits::default()).then_some(tokens::OwnLimits {
            max_requests: limits.max_requests,
            max_bytes: limits.max_bytes,
            max_live_reads: limits.max_live_reads,
            max_creates: limits.max_creates,
        }),
    }
}

/// Limits as they are stored among a token's grants.
fn stored_limits(requested: tokens::OwnLimits) -> Vec<String> {
    let mut limits = OwnLimits::default();
    limits.max_requests = requested.max_requests;
    limits.max_bytes = requested.max_bytes;
    limits.max_live_reads = requested.max_live_reads;
    limits.max_creates = requested.max_creates;
    limits.to_texts()
}

async fn create(call: Call<routes::CreateToken>, request: Create) -> Result<Token, Problem> {
    let invalid = |text: String| Problem::new(Code::InvalidRequest, text);
    let grants =
        Grants::parse(request.grants.iter().map(String::as_str)).map_err(|error| invalid(error.to_string()))?;
    for text in &request.grants {
        if let Some(advice) = text.parse().ok().as_ref().and_then(Grant::advice) {
            return Err(invalid(format!("the grant '{text}': {advice}")));
        }
    }
    if bearer_token(&call.parts.headers) == Some(&request.name) {
        return Err(invalid(
            "the name equals the token that authenticates this request; choose another name, because names are \
             not secret"
                .to_owned(),
        ));
    }
    // Clients would resolve these in the path that revokes the token.
    if matches!(request.name.as_str(), "." | "..") {
        return Err(invalid("a token cannot be named '.' or '..'".to_owned()));
    }
    let hash =
        <[u8; 32]>::from_hex(&request.hash).map_err(|_| invalid("hash must have 64 hexadecimal digits".to_owned()))?;
    if lacks_secret(&request.name, hash) {
        return Err(invalid(
            "hash belongs to a token with an empty or undefined secret".to_owned(),
        ));
    }
    check_expiry(request.expires_at.unwrap_or(0)).map_err(|error| invalid(error.to_string()))?;
    let token = TokenInfo {
        hash,
        grants: [grants.to_texts(), stored_limits(request.limits)].concat(),
        expires_at: request.expires_at,
    };
    let created = render(&request.name, &token);
    let command = Command::CreateToken {
        name: request.name.clone(),
        token,
    };
    call.node()?.control.execute(command).await?;
    tracing::info!(name = request.name, grants = ?grants.to_texts(), "token created");
    Ok(created)
}

/// Whether this is the hash that a script sends if its variable for the token or the secret is unset.
///
/// The hash also signs links, so one that anybody can guess gives access even if no valid token has it.
fn lacks_secret(name: &str, hash: [u8; 32]) -> bool {
    let hash = SecretHash::from_bytes(hash);
    let is_hash_of = |text: &str| SecretHash::of(text) == hash || SecretHash::of(&format!("{text}\n")) == hash;
    let unset = ["", "undefined", "null", "None"];
    unset
        .into_iter()
        .any(|text| is_hash_of(text) || is_hash_of(&format!("{PREFIX}{name}_{text}")))
}

/// Replaces all limits of a token.
async fn limit(call: Call<routes::LimitToken>, request: tokens::OwnLimits) -> Result<Token, Problem> {
    let state = current_state(&call.admin).await?;
    let name = call.parameter.clone();
    let mut token = state.tokens().get(&name).cloned().ok_or_else(Problem::unknown_token)?;
    token.grants = [grants_of(&token), stored_limits(request)].concat();
    let changed = render(&name, &token);
    call.node()?.control.update_token(&name, token).await?;
    tracing::info!(name, limits = ?stored_limits(request), "token's limits changed");
    Ok(changed)
}

async fn revoke(call: Call<routes::RevokeToken>, _: NoArguments) -> Result<Revoked, Problem> {
    let node = call.node()?;
    let name = call.parameter.clone();
    if !node.control.states().borrow().tokens().contains_key(&name) {
        return Err(Problem::unknown_token());
    }
    node.control.execute(Command::RevokeToken(name.clone())).await?;
    tracing::info!(name, "token revoked");
    Ok(Revoked { name })
}
