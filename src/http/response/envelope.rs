//! Responses of the control paths: JSON, with errors in the protocol's envelope instead of RFC 9457.

use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Serialize;
use weir_protocol::Fault;
use weir_subscription::{Code, Refusal, Root, SubscriptionFailure, refused};

use super::bearer::Challenge;
use super::problem::{Problem, RETRY_AFTER_SECONDS};
use super::reason::Reason;

/// An error response of a control path.
pub(crate) struct ControlError {
    refusal: Refusal,
    headers: Vec<(HeaderName, HeaderValue)>,
    reason: Option<Reason>,
}

impl ControlError {
    /// See [`Root::advise`].
    pub(crate) fn below(mut self, root: Option<&Root>) -> Self {
        if let Some(root) = root {
            self.refusal = root.advise(self.refusal);
        }
        self
    }
}

impl From<Refusal> for ControlError {
    fn from(refusal: Refusal) -> Self {
        let challenge = |challenge: Challenge| vec![(WWW_AUTHENTICATE, challenge.issue(&refusal.message))];
        let headers = match refusal.code.status() {
            401 if refusal.code == Code::LoginNeeded => challenge(Challenge::Missing),
            401 => challenge(Challenge::InvalidToken),
            429 | 503 => vec![(RETRY_AFTER, RETRY_AFTER_SECONDS.into())],
            _ => Vec::new(),
        };
        let reason = match refusal.code {
            Code::LimitReached => Some(Reason::Requests),
            Code::Overloaded => Some(Reason::Queue),
            Code::TooMany => Some(Reason::Quota),
            _ => None,
        };
        Self {
            refusal,
            headers,
            reason,
        }
    }
}

/// For the checks that control paths share with streams.
impl From<Problem> for ControlError {
    fn from(problem: Problem) -> Self {
        let code = match problem.status() {
            StatusCode::UNAUTHORIZED => Code::LoginNeeded,
            StatusCode::FORBIDDEN => Code::Forbidden,
            StatusCode::METHOD_NOT_ALLOWED => Code::MethodNotAllowed,
            StatusCode::PAYLOAD_TOO_LARGE => Code::TooLarge,
            StatusCode::TOO_MANY_REQUESTS if problem.is(crate::response::problem::Code::LimitReached) => {
                Code::LimitReached
            }
            StatusCode::TOO_MANY_REQUESTS => Code::Overloaded,
            StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            status if status.is_server_error() => Code::Internal,
            _ => Code::InvalidRequest,
        };
        Self {
            refusal: Refusal::new(code, problem.message()),
            reason: problem.reason,
            headers: problem.into_headers(),
        }
    }
}

impl From<Fault> for ControlError {
    fn from(fault: Fault) -> Self {
        Problem::from(fault).into()
    }
}

impl From<SubscriptionFailure> for ControlError {
    fn from(failure: SubscriptionFailure) -> Self {
        match failure {
            // These need their challenge.
            SubscriptionFailure::Fault(fault @ (Fault::LoginEnded | Fault::Forbidden { .. })) => fault.into(),
            other => Refusal::from(other).into(),
        }
    }
}

impl IntoResponse for ControlError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.refusal.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = response(status, &refused(&self.refusal));
        response.headers_mut().extend(self.headers);
        if let Some(reason) = self.reason {
            response.extensions_mut().insert(reason);
        }
        response
    }
}

/// A JSON response that no cache may keep.
pub(crate) fn response(status: StatusCode, body: &impl Serialize) -> Response {
    // Serialising plain structs to memory cannot fail.
    let mut response = (status, serde_json::to_vec(body).unwrap_or_default()).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
