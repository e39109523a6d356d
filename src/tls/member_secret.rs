//! The certificate of nodes that share a secret.
//!
//! Each node derives the same Ed25519 key from the secret, and signs a certificate for itself. That certificate is also the only CA that
//! it trusts. So the ordinary handshake proves that both sides know the secret, and reveals it to neither.

use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use ring::hmac;
use rustls::pki_types::PrivatePkcs8KeyDer;

use crate::error::TlsError;
use crate::members::MembersTls;

/// An Ed25519 key in PKCS #8 up to its 32 bytes (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

impl MembersTls {
    /// For the nodes that know `secret`. Its name differs for each secret, so that a node can have several during a rotation.
    ///
    /// # Errors
    /// If no certificate can be made.
    pub fn of_secret(secret: &[u8]) -> Result<Self, TlsError> {
        let failed = |cause: rcgen::Error| TlsError::unfit("the operator's token".as_ref(), cause);
        let derive = |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose.as_bytes());
        let name = format!("{}.weir-node", hex::encode(&derive("weir peer name").as_ref()[..8]));
        let key = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, derive("weir peer key").as_ref()].concat());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519).map_err(failed)?;
        // It is valid for centuries by default, so that no wrong clock parts the nodes.
        let certificate = CertificateParams::new([name.clone()]).and_then(|params| params.self_signed(&key));
        let certificate = certificate.map_err(failed)?.pem().into_bytes();
        Self::fixed(
            &[certificate.clone(), key.serialize_pem().into_bytes(), certificate],
            &name,
        )
    }
}
