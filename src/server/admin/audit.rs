//! A line in the log for every request whose route is audited, with its login. No filter turns it off.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use serde_json::Value;
use weir_admin_api::Audit;
use weir_auth::Login;
use weir_auth::secret::{HIDDEN, redact_path};
use weir_http::bearer_token;

use super::problem::Problem;
use super::request::{receive, refuse_dry_run_in_query};
use super::routing;

/// The log target of audit lines.
pub(crate) const TARGET: &str = "weir::audit";

/// Fields that would let a reader of the log act as somebody else.
const SECRETS: [&str; 2] = ["hash", "token"];

/// An audit line. It is logged on drop, as a change may take effect although its client has disconnected.
struct Line {
    login: String,
    method: String,
    path: String,
    arguments: String,
    status: Option<u16>,
}

impl Drop for Line {
    fn drop(&mut self) {
        let Self {
            login,
            method,
            path,
            arguments,
            status,
        } = self;
        // Only a success shows that a long name in the path was a token's name, and not the token itself.
        let path = match status {
            Some(200) => Cow::Borrowed(path.as_str()),
            _ => redact_path(path),
        };
        let path = path.as_ref();
        tracing::info!(target: TARGET, login, method, path, arguments, status, "administrative request");
    }
}

/// The ids of recently requested erasures. A request with an id either begins that erasure or polls it.
#[derive(Clone, Default)]
pub(super) struct Erasures(Arc<Mutex<VecDeque<u64>>>);

impl Erasures {
    const MAX_IDS: usize = 16;

    fn remember(&self, id: u64) {
        let mut ids = self.0.lock();
        if !ids.contains(&id) {
            ids.push_front(id);
            ids.truncate(Self::MAX_IDS);
        }
    }
}

pub(super) async fn record(
    State(erasures): State<Erasures>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let audit = routing::audit(&request);
    if audit == Audit::Never {
        return Ok(next.run(request).await);
    }
    let path = request.uri().path().to_owned();
    let (parts, mut body) = request.into_parts();
    let mut arguments = serde_json::Map::new();
    if audit != Audit::WithoutBody {
        let received = receive(body).await?;
        arguments = serde_json::from_slice(&received).unwrap_or_default();
        body = Body::from(received);
    }
    let erasure = if audit == Audit::UnlessPoll {
        arguments.get("id").and_then(Value::as_u64)
    } else {
        None
    };
    let is_poll = erasure.is_some_and(|id| erasures.0.lock().contains(&id));
    let is_dry_run = audit == Audit::UnlessDryRun && arguments.get("dry_run") == Some(&Value::Bool(true));
    arguments.retain(|name, _| !SECRETS.contains(&name.as_str()));
    // The operator's token has no form by which the log could recognize it.
    if let Some(token) = bearer_token(&parts.headers) {
        for value in arguments.values_mut() {
            if value.as_str() == Some(token) {
                *value = HIDDEN.into();
            }
        }
    }
    let mut line = if is_poll || is_dry_run {
        None
    } else {
        let login = parts.extensions.get::<Login>().and_then(Login::name);
        Some(Line {
            login: login.unwrap_or("anonymous").to_owned(),
            method: parts.method.to_string(),
            path,
            arguments: Value::Object(arguments).to_string(),
            status: None,
        })
    };
    let response = match refuse_dry_run_in_query(&parts) {
        Err(refusal) if !is_dry_run => refusal.into_response(),
        _ => next.run(Request::from_parts(parts, body)).await,
    };
    if let Some(id) = erasure
        && response.status().is_success()
    {
        erasures.remember(id);
    }
    if let Some(line) = &mut line {
        line.status = Some(response.status().as_u16());
    }
    Ok(response)
}
