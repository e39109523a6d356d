//! Why credentials are refused.

use thiserror::Error;

use crate::grant::GrantError;

/// The latest expiry, in seconds since 1970: the end of the year 9999. Any time after 1978 in milliseconds is larger.
pub const MAX_EXPIRY: u64 = 253_402_300_800;

/// The maximum length of a token's text that an error message quotes.
const MAX_QUOTED_CHARS: usize = 120;

/// Why credentials are refused. The text is for the client: it has no secret and no configured value.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LoginError {
    /// A token or link is unknown, wrong or revoked. Separate errors would reveal the names of tokens.
    #[error("the credentials are invalid or no longer valid")]
    Unknown,
    /// `Authorization` has another scheme, or no token.
    #[error("send the token as Authorization: Bearer TOKEN")]
    Scheme,
    /// The credentials expired this many seconds ago.
    #[error("the credentials expired {0} s ago")]
    Expired(u64),
    /// The expiry is after [`MAX_EXPIRY`].
    #[error("the expiry {0} is after the year 9999: give it in seconds since 1970, not in milliseconds")]
    ExpiryUnit(u64),
    /// `nbf` is this many seconds ahead.
    #[error("the JWT is not valid yet: its nbf is {0} s ahead of the server's clock")]
    NotYetValid(u64),
    /// This part of a JWT cannot be parsed.
    #[error("the JWT's {0} is malformed")]
    Malformed(&'static str),
    /// The header marks an unsupported extension as critical (RFC 7515 section 4.1.11).
    #[error("the JWT's header has crit (critical extensions), which the server does not support")]
    Critical,
    /// The algorithm is not supported. This includes encrypted tokens.
    #[error("the JWT's alg {0} is not a supported signature algorithm")]
    Algorithm(String),
    /// No key matches the header.
    #[error("the server has no key for the JWT's kid {id} and alg {algorithm}")]
    UnknownKey {
        /// The header's `kid`.
        id: String,
        /// The header's `alg`.
        algorithm: String,
    },
    /// No key verifies the signature.
    #[error("the JWT's signature is wrong")]
    Signature,
    /// A required claim is absent.
    #[error("the JWT lacks the claim {0}")]
    MissingClaim(&'static str),
    /// A claim, and the type that it should have.
    #[error("the JWT's claim {0} must be {1}")]
    ClaimType(&'static str, &'static str),
    /// The token is from this other issuer.
    #[error("the JWT's issuer (iss) {0} is not the server's auth_jwt_issuer")]
    Issuer(String),
    /// The token is for this other audience.
    #[error("the JWT's audience (aud) {0} is not the server's auth_jwt_audience")]
    Audience(String),
    /// The claim `weir` has something other than grants.
    #[error("the JWT's claim 'weir' has an invalid grant: {0}")]
    Grant(#[from] GrantError),
}

/// Checks that an expiry is in seconds since 1970.
///
/// # Errors
/// [`LoginError::ExpiryUnit`].
pub fn check_expiry(expires_at: u64) -> Result<(), LoginError> {
    if expires_at > MAX_EXPIRY {
        return Err(LoginError::ExpiryUnit(expires_at));
    }
    Ok(())
}

/// Quotes untrusted text for a message: bounded, and on one line.
pub(crate) fn quote(text: &str) -> String {
    let shown: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    format!("'{}'", shown.escape_debug())
}
