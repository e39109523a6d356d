//! Links: URLs that let their bearer read one stream for a short time, for clients that cannot send headers.
//!
//! A link is signed with the hash of a simple token. So the holder of a token can make links without asking the server, and
//! the links become invalid with the token.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac;

use crate::secret::Secret;
use crate::token::{SecretHash, is_name};

/// The query parameter with a link's signature.
pub const PARAMETER: &str = "link";

/// The parsed value of [`PARAMETER`]: `NAME_EXPIRY_SIGNATURE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link<'a> {
    /// The name of the token that signed it.
    pub token: &'a str,
    /// When the link expires, in seconds since 1970.
    pub expires_at: u64,
    signature: Secret<Vec<u8>>,
}

fn signed_message(stream: &str, expires_at: u64) -> Vec<u8> {
    format!("weir link\n{expires_at}\n{stream}").into_bytes()
}

/// The value of [`PARAMETER`] that lets its bearer read the stream with this name.
#[must_use]
pub fn sign(token: &str, hash: &SecretHash, stream: &str, expires_at: u64) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, hash.as_bytes());
    let signature = hmac::sign(&key, &signed_message(stream, expires_at));
    format!("{token}_{expires_at}_{}", BASE64.encode(signature))
}

impl<'a> Link<'a> {
    /// Parses the value. `None` if it is malformed.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(3, '_');
        let token = parts.next()?;
        let expires_at = parts.next()?;
        let signature = parts.next()?;
        if !is_name(token) {
            return None;
        }
        Some(Self {
            token,
            expires_at: expires_at.parse().ok()?,
            signature: Secret::new(BASE64.decode(signature).ok()?),
        })
    }

    /// Whether the token with this hash signed the link for this stream. Compares in constant time.
    #[must_use]
    pub fn is_for(&self, hash: &SecretHash, stream: &str) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, hash.as_bytes());
        hmac::verify(&key, &signed_message(stream, self.expires_at), self.signature.expose()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_matches_test_vector_in_manual() {
        let link = sign("web", &SecretHash::of("weir_web_example"), "chat/lobby", 1_800_000_000);
        assert!(include_str!("../docs/authentication.md").contains(&link), "{link}");
    }

    #[test]
    fn signature_binds_stream_expiry_and_token() {
        let hash = SecretHash::of("a");
        let other = SecretHash::of("b");
        let text = sign("web", &hash, "chat/room", 100);
        let link = Link::parse(&text).unwrap();
        assert_eq!((link.token, link.expires_at), ("web", 100));
        assert!(link.is_for(&hash, "chat/room"));
        assert!(!link.is_for(&hash, "chat/room2"));
        assert!(!link.is_for(&other, "chat/room"));
        let later = text.replace("_100_", "_200_");
        assert!(!Link::parse(&later).unwrap().is_for(&hash, "chat/room"));
        for text in ["", "web_100", "web_x_AAAA", "web_100_!", "_100_AAAA"] {
            assert_eq!(Link::parse(text), None, "{text}");
        }
    }
}
