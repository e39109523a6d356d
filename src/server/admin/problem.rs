//! Error responses of the admin API (RFC 9457), in the same format as on the client port.

use std::borrow::Cow;

use axum::extract::rejection::QueryRejection;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use weir_cluster::meta::MetaError;
use weir_cluster::{AdminError, CommandError};
use weir_http::Challenge;

/// The kinds of problems. They are stable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Code {
    /// The request has no valid credentials.
    LoginNeeded,
    /// The token lacks the administer permission.
    Forbidden,
    /// The request comes from another machine, and the node has no authentication.
    NotLocal,
    /// The request comes from a page of another origin.
    CrossSite,
    /// A browser uses a host name that another site may control.
    UnknownHost,
    /// The content type is not JSON.
    NotJson,
    /// The request's body or query is invalid.
    InvalidRequest,
    /// The path does not exist.
    UnknownPath,
    /// The path does not support this method.
    MethodNotAllowed,
    /// The node, group or replica does not exist.
    Unknown,
    /// The prefix has no policy.
    UnknownPolicy,
    /// The cluster's rules forbid this in its current state.
    Refused,
    /// The cluster is temporarily unavailable.
    Unavailable,
}

/// The value of `Retry-After`: about the time of an election.
const RETRY_AFTER_SECONDS: u32 = 2;

impl Code {
    /// All kinds, for the test that compares them with the README.
    #[cfg(test)]
    const ALL: [Self; 13] = [
        Self::LoginNeeded,
        Self::Forbidden,
        Self::NotLocal,
        Self::CrossSite,
        Self::UnknownHost,
        Self::NotJson,
        Self::InvalidRequest,
        Self::UnknownPath,
        Self::MethodNotAllowed,
        Self::Unknown,
        Self::UnknownPolicy,
        Self::Refused,
        Self::Unavailable,
    ];

    /// The status, the last part of the type's URN, and the title.
    const fn row(self) -> (StatusCode, &'static str, &'static str) {
        match self {
            Self::LoginNeeded => (StatusCode::UNAUTHORIZED, "login-needed", "Authentication is required"),
            Self::Forbidden => (StatusCode::FORBIDDEN, "forbidden", "Permission denied"),
            Self::NotLocal => (StatusCode::FORBIDDEN, "not-local", "Only local callers are served"),
            Self::CrossSite => (StatusCode::FORBIDDEN, "cross-site", "Other sites may not use this port"),
            Self::UnknownHost => (
                StatusCode::FORBIDDEN,
                "unknown-host",
                "Browsers may not use this host name",
            ),
            Self::NotJson => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "not-json",
                "The Content-Type must be application/json",
            ),
            Self::InvalidRequest => (StatusCode::BAD_REQUEST, "invalid-order", "The request is invalid"),
            Self::UnknownPath => (
                StatusCode::NOT_FOUND,
                "unknown-path",
                "Nothing is served under this path",
            ),
            Self::MethodNotAllowed => (
                StatusCode::METHOD_NOT_ALLOWED,
                "method-not-allowed",
                "The method is not supported here",
            ),
            Self::Unknown => (
                StatusCode::NOT_FOUND,
                "unknown-member",
                "There is no such node, group or replica",
            ),
            Self::UnknownPolicy => (StatusCode::NOT_FOUND, "unknown-policy", "The policy does not exist"),
            Self::Refused => (StatusCode::CONFLICT, "refused", "The cluster refuses this change"),
            Self::Unavailable => (
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                "The cluster is temporarily unavailable",
            ),
        }
    }
}

/// An error response.
#[derive(Debug)]
pub(super) struct Problem {
    code: Code,
    title: &'static str,
    detail: Cow<'static, str>,
    /// All reasons that prevent the operation, if they are known.
    reasons: Vec<String>,
    challenge: Option<Challenge>,
}

impl Problem {
    /// A problem with a human-readable explanation.
    pub(super) fn new(code: Code, detail: impl Into<Cow<'static, str>>) -> Self {
        let (_, _, title) = code.row();
        Self {
            code,
            title,
            detail: detail.into(),
            reasons: Vec::new(),
            challenge: None,
        }
    }

    /// The node cannot serve requests yet.
    pub(super) fn starting() -> Self {
        Self::new(
            Code::Unavailable,
            "this node is recovering, or waiting for other nodes; its log says why",
        )
    }

    /// The token does not exist. Clients expect the same problem type as for an unknown node. The detail leaves out
    /// the name, which may be a token's value.
    pub(super) fn unknown_token() -> Self {
        let detail = "give a token's name, as listed by /v1/tokens; the token weir_NAME_SECRET has the name NAME";
        Self {
            title: "There is no such token",
            ..Self::new(Code::Unknown, detail)
        }
    }

    /// The problem of a request that names a policy.
    pub(super) fn of_policy(error: AdminError) -> Self {
        match error {
            AdminError::Unknown(detail) => Self::new(Code::UnknownPolicy, detail),
            error => error.into(),
        }
    }

    /// 401 or 403, with the reason also in `WWW-Authenticate`.
    pub(super) fn challenge(challenge: Challenge, detail: impl Into<Cow<'static, str>>) -> Self {
        let code = match challenge {
            Challenge::Missing | Challenge::InvalidToken => Code::LoginNeeded,
            Challenge::InsufficientScope => Code::Forbidden,
        };
        Self {
            challenge: Some(challenge),
            ..Self::new(code, detail)
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, slug, _) = self.code.row();
        let document = weir_admin_api::Problem {
            r#type: format!("urn:weir:problem:{slug}"),
            title: self.title.to_owned(),
            status: status.as_u16(),
            detail: self.detail.to_string(),
            reasons: self.reasons,
        };
        let mut response = (status, json!(document).to_string()).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(challenge) = self.challenge {
            headers.insert(WWW_AUTHENTICATE, challenge.issue(&self.detail));
        }
        if self.code == Code::Unavailable {
            headers.insert(RETRY_AFTER, HeaderValue::from(RETRY_AFTER_SECONDS));
        }
        response
    }
}

impl From<QueryRejection> for Problem {
    fn from(error: QueryRejection) -> Self {
        Self::new(Code::InvalidRequest, error.body_text())
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        let code = match &error {
            AdminError::Command(CommandError::Refused(refusal)) => return refusal.into(),
            AdminError::Command(CommandError::NoLeader) | AdminError::Unavailable(_) => Code::Unavailable,
            AdminError::Unknown(_) => Code::Unknown,
            AdminError::Impossible(_) => Code::Refused,
        };
        Self::new(code, error.to_string())
    }
}

impl From<&MetaError> for Problem {
    fn from(refusal: &MetaError) -> Self {
        let code = match refusal {
            MetaError::UnknownNode(_) | MetaError::UnknownGroup(_) | MetaError::UnknownReplica { .. } => Code::Unknown,
            MetaError::NotBootstrapped => Code::Unavailable,
            _ => Code::Refused,
        };
        let reasons = match refusal {
            MetaError::NotRemovable { reasons, .. } => reasons.iter().map(ToString::to_string).collect(),
            _ => Vec::new(),
        };
        Self {
            reasons,
            ..Self::new(code, refusal.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_lists_exactly_these_codes() {
        let reference = include_str!("../../docs/reference/admin.md");
        let listed: Vec<&str> = reference
            .lines()
            .filter(|line| line.starts_with("| `urn:weir:problem:"))
            .collect();
        let known: Vec<String> = Code::ALL
            .map(Code::row)
            .map(|(status, slug, title)| format!("| `urn:weir:problem:{slug}` | {} | {title} |", status.as_u16()))
            .into();
        assert_eq!(listed, known, "admin.md should have:\n{}", known.join("\n"));
    }
}
