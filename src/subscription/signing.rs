//! The signature of webhooks, and the keys by which receivers verify it (protocol section 7).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};

use crate::json::PublicKey;

/// An Ed25519 key.
pub struct SigningKey {
    pair: Ed25519KeyPair,
    id: String,
}

impl SigningKey {
    pub(crate) fn new(seed: &[u8]) -> Option<Self> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        let x = BASE64.encode(pair.public_key());
        // The thumbprint of RFC 7638: these members in this order, without spaces.
        let thumbprint = digest(
            &SHA256,
            format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{x}"}}"#).as_bytes(),
        );
        let id = format!("ds_{}", BASE64.encode(thumbprint));
        Some(Self { pair, id })
    }

    /// The key's id in the JWKS.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The header `Webhook-Signature` of a body that is sent at `seconds` since 1970.
    #[must_use]
    pub fn header(&self, seconds: u64, body: &[u8]) -> String {
        let mut signed = format!("{seconds}.").into_bytes();
        signed.extend_from_slice(body);
        let signature = BASE64.encode(self.pair.sign(&signed));
        format!("t={seconds},kid={},ed25519={signature}", self.id)
    }

    /// The public half, as a JWK.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        PublicKey {
            alg: "EdDSA",
            crv: "Ed25519",
            kid: self.id.clone(),
            kty: "OKP",
            purpose: "sig",
            x: BASE64.encode(self.pair.public_key()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::{ED25519, UnparsedPublicKey};

    use super::*;

    #[test]
    fn signature_verifies_with_public_key() {
        // RFC 8032, section 7.1, test 1.
        let seed = [
            0x9d, 0x61, 0xb1, 0x9d, 0xef, 0xfd, 0x5a, 0x60, 0xba, 0x84, 0x4a, 0xf4, 0x92, 0xec, 0x2c, 0xc4, 0x44, 0x49,
            0xc5, 0x69, 0x7b, 0x32, 0x69, 0x19, 0x70, 0x3b, 0xac, 0x03, 0x1c, 0xae, 0x7f, 0x60,
        ];
        let key = SigningKey::new(&seed).unwrap();
        let public = key.public();
        assert_eq!(public.x, "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
        // RFC 8037, appendix A.3.
        assert_eq!(key.id(), "ds_kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
        let header = key.header(12, b"{}");
        let signature = header.split_once("ed25519=").unwrap().1;
        let public = BASE64.decode(public.x).unwrap();
        let signature = BASE64.decode(signature).unwrap();
        assert!(
            UnparsedPublicKey::new(&ED25519, public)
                .verify(b"12.{}", &signature)
                .is_ok()
        );
        assert!(header.starts_with("t=12,kid=ds_"));
    }
}
