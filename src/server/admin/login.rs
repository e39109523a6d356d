//! Authentication on the admin port.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use weir_admin_api::Permission;
use weir_auth::{Credentials, Login, Principal, Right};
use weir_http::{Challenge, bearer_token, note_login};
use weir_protocol::Fault;

use super::problem::{Code, Problem};
use super::{Phase, Readiness, routing};
use crate::logins::Logins;

const UNVERIFIED: &str =
    "the node is starting, and cannot verify these credentials yet; try again, or use the operator's token";

/// Marks a request with the administer permission. `/metrics` is open to other tokens as well.
#[derive(Debug, Clone, Copy)]
pub(super) struct Administrator;

/// Refuses all but the probes on a node that lacks its cluster's authentication.
pub(super) async fn require_cluster_auth(
    State(readiness): State<Readiness>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    match readiness.node().and_then(|node| node.settings.auth_refusal()) {
        Some(reason) if routing::permission(&request) != Permission::Probe => {
            Err(Problem::new(Code::Unavailable, reason))
        }
        _ => Ok(next.run(request).await),
    }
}

/// Passes a request on if its credentials allow it. With `None`, authentication is off.
pub(super) async fn check(
    State((logins, readiness)): State<(Option<Arc<Logins>>, Readiness)>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let permission = routing::permission(&request);
    let (mut parts, body) = request.into_parts();
    let administers = match logins {
        None => true,
        Some(_) if matches!(permission, Permission::Probe | Permission::Public) => false,
        Some(logins) => {
            let login = authorize(&logins, readiness.phase(), permission, &parts).await?;
            let administers = login.grants.allow_administration();
            parts.extensions.insert(login);
            administers
        }
    };
    if administers {
        parts.extensions.insert(Administrator);
    }
    Ok(next.run(Request::from_parts(parts, body)).await)
}

fn out_of_sync(fault: Fault) -> Problem {
    let reason = match fault {
        // The problem's title says the rest.
        Fault::Unavailable(reason) => reason.to_string(),
        other => other.to_string(),
    };
    Problem::new(
        Code::Unavailable,
        format!("{reason}. The operator's token works meanwhile"),
    )
}

async fn authorize(logins: &Logins, phase: Phase, permission: Permission, request: &Parts) -> Result<Login, Problem> {
    let authenticate = || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let credentials = Credentials {
            bearer: bearer_token(&request.headers),
            link: None,
        };
        let login = logins.policies().borrow().authenticate(credentials, now.as_secs());
        login.map_err(|error| match phase {
            // This port opens before the node has the cluster's tokens and the JWKS, and clients do not retry after 401.
            Phase::Starting => Problem::new(Code::Unavailable, UNVERIFIED),
            Phase::Ready | Phase::Draining => Problem::challenge(Challenge::InvalidToken, error.to_string()),
        })
    };
    let attempt = authenticate();
    if attempt.is_err()
        && phase != Phase::Starting
        && let Some(lease) = logins.token_lease()
    {
        let confirmed = lease.check_failed_login(request, || authenticate().is_ok()).await;
        confirmed.map_err(out_of_sync)?;
    }
    let mut login = attempt?;
    note_login(&request.extensions, &login);
    // Anonymous grants do not apply: this port may face a different network than the client port.
    if !login.is_known() {
        if permission == Permission::OptionalLogin {
            return Ok(Login::of_nobody());
        }
        return Err(Problem::challenge(
            Challenge::Missing,
            "send a token as Authorization: Bearer TOKEN",
        ));
    }
    let reads_all = login.grants.allow_below(Right::Read, "") || login.grants.allow_administration();
    if permission == Permission::Monitor && matches!(login.principal, Principal::Subject(..)) && !reads_all {
        return Err(Problem::challenge(
            Challenge::InsufficientScope,
            "a JWT needs read:/ or administer:/ for the metrics",
        ));
    }
    // Metrics need no lease: they matter most while a node is cut off. The front end checks the lease itself.
    let is_sufficient = match permission {
        Permission::Monitor | Permission::OptionalLogin | Permission::Client => true,
        Permission::AdministerOrClient => !login.grants.allow_administration(),
        _ => false,
    };
    if is_sufficient {
        return Ok(login);
    }
    if let Some(lease) = logins.token_lease()
        && login.grants.allow_administration()
    {
        lease.check(&login).await.map_err(out_of_sync)?;
        login = authenticate()?;
    }
    if !login.grants.allow_administration() {
        return Err(Problem::challenge(
            Challenge::InsufficientScope,
            "the token lacks the permission to administer",
        ));
    }
    Ok(login)
}
