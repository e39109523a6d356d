//! JSON Web Tokens (RFC 7519), signed with a shared secret or with a key of a JWKS.
//!
//! | file | contents |
//! |---|---|
//! | `keys` | Verification keys: shared secrets and key sets |
//! | `claims` | Validation of the claims |
//! | `template` | Configured grants with claims filled in |
//!
//! The library verifies signatures only. Its parser refuses header parameters that are not strings, and its validation uses
//! this machine's clock instead of the cluster's.

mod claims;
mod keys;
mod template;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

pub use keys::{KeyError, KeySet, Keys, MIN_SECRET_BYTES};
pub use template::{GrantTemplate, TemplateError};

use crate::encoding::decode_base64;
use crate::error::{LoginError, quote};
use crate::grant::Grants;
use crate::token::SecretHash;
use claims::Claims;

/// Which tokens are accepted.
#[derive(Debug, Clone, Default)]
pub struct Rules {
    /// The keys.
    pub keys: Keys,
    /// The audience that a token must have. `None` accepts only tokens without one.
    pub audience: Option<String>,
    /// The issuer that a token must have. `None` accepts any.
    pub issuer: Option<String>,
    /// The grants of tokens without a `weir` claim.
    pub grants: Vec<GrantTemplate>,
    /// The allowed clock skew of token issuers, in seconds.
    pub leeway: u64,
    /// Becomes true when a token names a key that is not among `keys`: there may be a new one.
    pub misses_key: Arc<AtomicBool>,
}

/// A valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(crate) subject: String,
    /// The hash of the key that verified it.
    pub(crate) key: SecretHash,
    pub(crate) grants: Grants,
    /// Why the token may have fewer grants than its issuer expects.
    pub(crate) hint: Option<String>,
    pub(crate) expires_at: u64,
}

/// Other parameters are ignored (RFC 7515 section 4).
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

impl Rules {
    /// Verifies a token at `now`, in seconds since 1970.
    pub(crate) fn accept(&self, token: &str, now: u64) -> Result<Accepted, LoginError> {
        let (key, claims) = self.verify(token)?;
        claims.check_issuer(self.issuer.as_deref())?;
        claims.check_audience(self.audience.as_deref())?;
        let expires_at = claims.check_times(now, self.leeway)?;
        let (grants, hint) = match claims.grants()? {
            Some(grants) => (grants, None),
            None => template::expand(&self.grants, &claims),
        };
        Ok(Accepted {
            subject: claims.subject()?,
            key,
            grants,
            hint,
            expires_at,
        })
    }

    /// Verifies the signature. Claims are parsed afterwards, so the error for a forged token reveals no claim rules.
    fn verify(&self, token: &str) -> Result<(SecretHash, Claims), LoginError> {
        let (message, signature) = token.rsplit_once('.').ok_or(LoginError::Unknown)?;
        let (header, payload) = message.split_once('.').ok_or(LoginError::Unknown)?;
        let header: Header = decode(header).ok_or(LoginError::Malformed("header"))?;
        if header.crit.is_some() {
            return Err(LoginError::Critical);
        }
        let algorithm = keys::algorithm(&header.alg).ok_or_else(|| LoginError::Algorithm(quote(&header.alg)))?;
        let mut keys = self.keys.matching(header.kid.as_deref(), algorithm).peekable();
        if keys.peek().is_none() {
            self.misses_key.store(true, Ordering::Relaxed);
            return Err(LoginError::UnknownKey {
                id: quote(header.kid.as_deref().unwrap_or_default()),
                algorithm: header.alg.clone(),
            });
        }
        let key = keys.find(|key| key.verifies(algorithm, message, signature));
        let key = key.ok_or(LoginError::Signature)?;
        Ok((key.hash, decode(payload).ok_or(LoginError::Malformed("payload"))?))
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&decode_base64(part)?).ok()
}
