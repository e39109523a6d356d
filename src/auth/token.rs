//! Simple tokens: a name and a secret. The server keeps a hash of the secret.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use subtle::ConstantTimeEq as _;

use crate::grant::Grants;

/// What every simple token begins with, so that scanners for leaked secrets find them.
pub const PREFIX: &str = "weir_";

/// The longest name of a token, in bytes.
pub const MAX_NAME_BYTES: usize = 64;

/// Random bytes of a secret.
const SECRET_BYTES: usize = 32;

/// SHA-256 of a token's secret. A secret is random and long, so a slow hash would add nothing.
#[derive(Clone, Copy)]
pub struct SecretHash([u8; 32]);

/// A token as the server keeps it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The hash of the token's secret.
    pub hash: SecretHash,
    /// What the token allows.
    pub grants: Grants,
    /// When the token expires, in seconds since 1970.
    pub expires_at: Option<u64>,
}

/// Whether this can be the name of a token: letters, digits, `-` and `.`, at most [`MAX_NAME_BYTES`].
#[must_use]
pub fn is_name(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(allowed)
}

/// Creates a token: the text that its owner sends. The server keeps only its [`SecretHash`].
///
/// # Errors
/// When the system has no randomness.
pub fn create(name: &str) -> Result<String, ring::error::Unspecified> {
    let mut secret = [0; SECRET_BYTES];
    SystemRandom::new().fill(&mut secret)?;
    Ok(format!("{PREFIX}{name}_{}", BASE64.encode(secret)))
}

/// The name in a token. `None` if the text is not a simple token.
#[must_use]
pub fn name_of(token: &str) -> Option<&str> {
    let (name, _) = token.strip_prefix(PREFIX)?.split_once('_')?;
    is_name(name).then_some(name)
}

impl SecretHash {
    /// The hash of a token's full text.
    #[must_use]
    pub fn of(token: &str) -> Self {
        Self::of_bytes(token.as_bytes())
    }

    pub(crate) fn of_bytes(secret: &[u8]) -> Self {
        let hash = digest(&SHA256, secret);
        let mut bytes = [0; 32];
        bytes.copy_from_slice(hash.as_ref());
        Self(bytes)
    }

    /// A hash that was stored.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes to store.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Compares in constant time.
impl PartialEq for SecretHash {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for SecretHash {}

impl fmt::Debug for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hash)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn create_embeds_name_and_unique_secret() {
        let one = create("web-1").unwrap();
        let other = create("web-1").unwrap();
        assert_ne!(one, other);
        assert_eq!(name_of(&one), Some("web-1"));
        assert_eq!(SecretHash::of(&one), SecretHash::of(&one));
        assert_ne!(SecretHash::of(&one), SecretHash::of(&other));
        for text in ["", "weir_", "weir_a", "weir__x", "a_b_c", "weir_a b_c"] {
            assert_eq!(name_of(text), None, "{text}");
        }
    }
}
