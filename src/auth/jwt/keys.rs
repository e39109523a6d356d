//! Verification keys: shared secrets, and the public keys of a JWKS (RFC 7517).

use std::ops::RangeInclusive;

use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

use crate::encoding::{decode_base64, is_public_key};
use crate::error::quote;
use crate::signature;
use crate::token::SecretHash;

/// The shortest shared secret, in bytes (RFC 7518 section 3.2).
pub const MIN_SECRET_BYTES: usize = 32;

/// The sizes of RSA moduli that ring verifies with.
const MODULUS_BYTES: RangeInclusive<usize> = 256..=1024;

/// The keys that sign tokens.
#[derive(Debug, Clone, Default)]
pub struct Keys(Vec<Key>);

#[derive(Debug, Clone)]
pub(super) struct Key {
    /// `None` matches every `kid`.
    id: Option<String>,
    /// The only algorithm that the key may be used with (RFC 8725 section 3.1).
    algorithm: Option<Algorithm>,
    /// The hash of the key material, which distinguishes keys with the same `kid`.
    pub(super) hash: SecretHash,
    key: DecodingKey,
}

/// A parsed JWKS.
#[derive(Debug, Default)]
pub struct KeySet {
    /// The usable keys. None are left when a provider has withdrawn them all.
    pub keys: Keys,
    /// Why each of the other keys is ignored (RFC 7517 section 5).
    pub ignored: Vec<String>,
}

/// Why keys cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeyError {
    /// The secret is too short.
    #[error("a shared secret needs at least {MIN_SECRET_BYTES} bytes")]
    ShortSecret,
    /// Not a JWKS.
    #[error("not a JWKS: {0}")]
    NotAKeySet(String),
    /// Everybody could sign tokens with this secret.
    #[error("a public key, a certificate or a URL is not a secret; give public keys as a JWKS in auth_jwks")]
    Public,
}

impl Keys {
    /// A secret that the issuer and the server share.
    ///
    /// # Errors
    /// When it is too short, or is a public key.
    pub fn from_secret(secret: &[u8]) -> Result<Self, KeyError> {
        if is_public_key(secret) {
            return Err(KeyError::Public);
        }
        if secret.len() < MIN_SECRET_BYTES {
            return Err(KeyError::ShortSecret);
        }
        Ok(Self(vec![Key {
            id: None,
            algorithm: None,
            hash: SecretHash::of_bytes(secret),
            key: DecodingKey::from_secret(secret).map_err(|_| KeyError::ShortSecret)?,
        }]))
    }

    /// Both sets of keys.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Whether there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set contains the key with this hash.
    pub(crate) fn contains(&self, hash: &SecretHash) -> bool {
        self.0.iter().any(|key| key.hash == *hash)
    }

    /// The keys that may have signed a token with this `kid` and `alg`.
    pub(super) fn matching(&self, id: Option<&str>, algorithm: Algorithm) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(move |key| {
            let id_matches = key.id.is_none() || id.is_none() || key.id.as_deref() == id;
            let algorithm_matches = key.algorithm.is_none_or(|allowed| allowed == algorithm);
            id_matches && algorithm_matches && key.key.family().algorithms().contains(&algorithm)
        })
    }
}

impl Key {
    pub(super) fn verifies(&self, algorithm: Algorithm, message: &str, signature: &str) -> bool {
        signature::install();
        let signature = signature.trim_end_matches('=');
        jsonwebtoken::crypto::verify(signature, message.as_bytes(), &self.key, algorithm).unwrap_or(false)
    }
}

/// The algorithm with this name, if it is supported.
pub(super) fn algorithm(name: &str) -> Option<Algorithm> {
    match name {
        "Ed25519" => Some(Algorithm::EdDSA),
        name => name.parse().ok(),
    }
}

impl KeySet {
    /// Parses a JWKS.
    ///
    /// # Errors
    /// When the text is not a JWKS.
    pub fn parse(text: &[u8]) -> Result<Self, KeyError> {
        let document: Value =
            serde_json::from_slice(text).map_err(|error| KeyError::NotAKeySet(format!("it is not JSON: {error}")))?;
        let Some(entries) = document["keys"].as_array() else {
            return Err(KeyError::NotAKeySet(match document["jwks_uri"].as_str() {
                Some(url) => format!("it is an OpenID configuration; use its jwks_uri, {}", quote(url)),
                None => "it has no array named keys".to_owned(),
            }));
        };
        let mut set = Self::default();
        for entry in entries {
            let jwk = Jwk::deserialize(entry).map_err(|_| "it is malformed");
            match jwk.and_then(Jwk::into_key) {
                Ok(key) => set.keys.0.push(key),
                Err(reason) => {
                    let id = quote(entry["kid"].as_str().unwrap_or_default());
                    set.ignored.push(format!("key {id}: {reason}"));
                }
            }
        }
        Ok(set)
    }
}

/// Some providers write `null` or an empty string for the parameters that a key does not have.
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl Jwk {
    fn into_key(self) -> Result<Key, &'static str> {
        let operations = self.key_ops.as_deref().unwrap_or_default();
        let signs = operations.is_empty() || operations.iter().any(|name| name == "verify" || name == "sign");
        if !signs || !matches!(self.r#use.as_deref(), None | Some("" | "sig")) {
            return Err("it is not for signatures");
        }
        let (key, material) = self.public_key()?;
        let algorithm = match self.alg.as_deref() {
            None | Some("") => None,
            Some(name) => {
                let supported = algorithm(name).filter(|parsed| key.family().algorithms().contains(parsed));
                Some(supported.ok_or("its alg is not supported for its type")?)
            }
        };
        Ok(Key {
            id: self.kid,
            algorithm,
            hash: SecretHash::of_bytes(&material),
            key,
        })
    }

    /// The key, and the bytes that identify it.
    fn public_key(&self) -> Result<(DecodingKey, Vec<u8>), &'static str> {
        match (self.kty.as_str(), self.crv.as_deref()) {
            ("RSA", _) => {
                let modulus = integer(self.n.as_deref())?;
                let exponent = integer(self.e.as_deref())?;
                if !MODULUS_BYTES.contains(&modulus.len()) {
                    return Err("an RSA key must have 2048 to 8192 bits");
                }
                Ok((DecodingKey::from_rsa_raw_components(&modulus, &exponent), modulus))
            }
            ("EC", Some(curve @ ("P-256" | "P-384"))) => {
                let size = if curve == "P-256" { 32 } else { 48 };
                // An uncompressed point (SEC 1 section 2.3.3).
                let point = [
                    vec![4],
                    padded(self.x.as_deref(), size)?,
                    padded(self.y.as_deref(), size)?,
                ]
                .concat();
                Ok((DecodingKey::from_ec_der(&point), point))
            }
            ("OKP", Some("Ed25519")) => {
                let point = padded(self.x.as_deref(), 32)?;
                Ok((DecodingKey::from_ed_der(&point), point))
            }
            ("oct", _) => {
                Err("a symmetric key is not accepted, because anyone who reads the JWKS could sign tokens with it")
            }
            _ => Err("only RSA, P-256, P-384 and Ed25519 are supported"),
        }
    }
}

/// A big-endian integer without leading zeros. Java's `BigInteger` adds one as a sign (RFC 7518 section 6.3.1.1).
fn integer(text: Option<&str>) -> Result<Vec<u8>, &'static str> {
    let bytes = text.and_then(decode_base64).filter(|bytes| !bytes.is_empty());
    let bytes = bytes.ok_or("a parameter is missing or is not base64")?;
    Ok(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// A big-endian integer, padded with leading zeros to exactly `size` bytes.
fn padded(text: Option<&str>, size: usize) -> Result<Vec<u8>, &'static str> {
    let bytes = integer(text)?;
    let missing = size
        .checked_sub(bytes.len())
        .ok_or("a coordinate is too long for its curve")?;
    Ok([vec![0; missing], bytes].concat())
}
