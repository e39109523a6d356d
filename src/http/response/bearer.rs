//! The Bearer scheme (RFC 6750), for the clients' port and the admin port.

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};

/// The manual names it for `log_filter`, so it does not follow the module's path.
const LOG_TARGET: &str = "weir_http::bearer";

/// Proxies refuse responses with large headers.
const MAX_DESCRIPTION_CHARS: usize = 300;

/// The token in `Authorization`. It is empty, which no valid token is, if the header has another scheme or is repeated.
#[must_use]
pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = values.next()?.to_str().unwrap_or_default();
    Some(match value.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") && values.next().is_none() => token.trim(),
        _ => "",
    })
}

/// The reason that `WWW-Authenticate` gives a refused client (RFC 6750 section 3.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Challenge {
    /// The request has no credentials.
    Missing,
    /// The credentials are not valid.
    InvalidToken,
    /// The credentials are valid, but do not allow the request.
    InsufficientScope,
}

impl Challenge {
    /// Logs a refusal at debug level, and returns the header's value.
    #[must_use]
    pub fn issue(self, reason: &str) -> HeaderValue {
        tracing::debug!(target: LOG_TARGET, challenge = ?self, reason, "authentication failed");
        let bare = HeaderValue::from_static("Bearer");
        let error = match self {
            Self::Missing => return bare,
            Self::InvalidToken => "invalid_token",
            Self::InsufficientScope => "insufficient_scope",
        };
        // The grammar has no escapes.
        let sanitize = |char| {
            if matches!(char, ' ' | '!' | '#'..='[' | ']'..='~') {
                char
            } else {
                '?'
            }
        };
        let description: String = reason.chars().take(MAX_DESCRIPTION_CHARS).map(sanitize).collect();
        HeaderValue::try_from(format!(r#"Bearer error="{error}", error_description="{description}""#)).unwrap_or(bare)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenge_sanitizes_and_truncates_reason() {
        let header = Challenge::InvalidToken.issue("a\", x=\\\r\nä");
        assert_eq!(
            header,
            r#"Bearer error="invalid_token", error_description="a?, x=????""#
        );
        assert!(Challenge::InvalidToken.issue(&"x".repeat(10_000)).len() < 400);
    }
}
