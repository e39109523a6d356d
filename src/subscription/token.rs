//! Tokens that fence every worker but the current one: opaque to clients, bound to one wake.
//!
//! ```text
//! base64url(number (8) | generation (8) | wake id) . base64url(HMAC-SHA256)    up to cluster version 4
//! base64url(WakeToken) . base64url(HMAC-SHA256)                                with a key derived from the subscription's id
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use prost::Message as _;
use ring::hmac;

use crate::command::Fence;
use crate::state::Owner;

/// A token that also names its client, so that a node can verify it without reading the subscription.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WakeToken {
    /// The wake.
    #[prost(message, required, tag = "1")]
    pub fence: Fence,
    /// The client that claimed the wake, or the owner of a webhook.
    #[prost(message, optional, tag = "2")]
    pub login: Option<Owner>,
    /// When the claim's credentials expire, in seconds since 1970.
    #[prost(uint64, optional, tag = "3")]
    pub expires_at: Option<u64>,
    /// Distinguishes the claim's simple token from earlier or later ones with the same name.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub fingerprint: Option<Vec<u8>>,
    /// The version of the control plane's state that had this simple token.
    #[prost(uint64, tag = "5")]
    pub meta_version: u64,
}

/// The key of all tokens.
pub struct TokenKey(hmac::Key);

impl TokenKey {
    pub(crate) fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    /// Signs a token for the subscription `id`.
    #[must_use]
    pub fn issue(&self, id: &str, token: &WakeToken) -> String {
        self.derive(id).seal(&token.encode_to_vec())
    }

    /// The content of a token; `None` unless it was issued for the subscription `id`.
    #[must_use]
    pub fn open(&self, id: &str, token: &str) -> Option<WakeToken> {
        WakeToken::decode(self.derive(id).unseal(token)?.as_slice()).ok()
    }

    fn derive(&self, id: &str) -> Self {
        Self::new(hmac::sign(&self.0, format!("key of the subscription {id}").as_bytes()).as_ref())
    }

    fn seal(&self, body: &[u8]) -> String {
        let tag = hmac::sign(&self.0, body);
        format!("{}.{}", BASE64.encode(body), BASE64.encode(tag))
    }

    fn unseal(&self, token: &str) -> Option<Vec<u8>> {
        let (body, tag) = token.split_once('.')?;
        let body = BASE64.decode(body).ok()?;
        hmac::verify(&self.0, &body, &BASE64.decode(tag).ok()?).ok()?;
        Some(body)
    }

    /// A token in the format of cluster versions 3 and 4.
    #[cfg(test)]
    fn sign(&self, fence: &Fence) -> String {
        let mut body = fence.number.to_be_bytes().to_vec();
        body.extend(fence.generation.to_be_bytes());
        body.extend(fence.wake_id.as_bytes());
        self.seal(&body)
    }

    /// The content of a token; `None` unless this key signed it. The comparison takes constant time.
    #[must_use]
    pub fn verify(&self, token: &str) -> Option<Fence> {
        let body = self.unseal(token)?;
        let (number, rest) = body.split_first_chunk()?;
        let (generation, wake_id) = rest.split_first_chunk()?;
        Some(Fence {
            number: u64::from_be_bytes(*number),
            generation: u64::from_be_bytes(*generation),
            wake_id: String::from_utf8(wake_id.to_vec()).ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verify_refuses_foreign_and_altered_tokens() {
        let fence = Fence {
            number: 7,
            generation: 3,
            wake_id: "w_1".to_owned(),
        };
        let key = TokenKey::new(&[1; 32]);
        let token = key.sign(&fence);
        assert_eq!(key.verify(&token), Some(fence));
        assert_eq!(TokenKey::new(&[2; 32]).verify(&token), None);
        for at in 0..token.len() {
            let mut other = token.clone().into_bytes();
            other[at] = if other[at] == b'A' { b'B' } else { b'A' };
            let other = String::from_utf8(other).unwrap();
            assert_eq!(key.verify(&other), None, "{other}");
        }
    }
}
