//! Simple tokens: names, hashes of secrets, and grants. What a grant means is up to the nodes.

use crate::limits::{MAX_GRANT_BYTES, MAX_TOKEN_GRANTS, MAX_TOKEN_NAME_BYTES};

/// A token of clients or operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenInfo {
    /// SHA-256 of the token.
    pub hash: [u8; 32],
    /// What it allows, as text.
    pub grants: Vec<String>,
    /// When it expires, in seconds since 1970.
    pub expires_at: Option<u64>,
}

/// Whether the state may contain such a token.
pub(crate) fn is_valid(name: &str, token: &TokenInfo) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    (1..=MAX_TOKEN_NAME_BYTES).contains(&name.len())
        && name.bytes().all(allowed)
        && token.grants.len() <= MAX_TOKEN_GRANTS
        && token.grants.iter().all(|grant| grant.len() <= MAX_GRANT_BYTES)
}
