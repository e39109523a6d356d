//! The cluster's keys: generated once, replicated, and never exposed. The webhook signing key can be rotated.
//!
//! | | signs | is also published |
//! |---|---|---|
//! | before | the old key | |
//! | [`Secrets::rotate`] | the old key | the new one |
//! | [`LEAD_MS`] later | the new key | the old one |
//! | [`TRAIL_MS`] later | the new key | |
//!
//! Receivers cache the published keys for up to five minutes, and accept signatures within five minutes of their own
//! time. With these delays they have the key of every signature that they accept.

use std::fmt;

use crate::signing::SigningKey;
use crate::token::TokenKey;

/// How long a key is published before it signs, in milliseconds: a minute longer than receivers keep the published keys.
pub(crate) const LEAD_MS: u64 = 6 * 60_000;

/// How long a key stays published after its last signature: a minute longer than a receiver with the slowest allowed
/// clock accepts that signature.
pub(crate) const TRAIL_MS: u64 = 11 * 60_000;

/// The maximum number of published keys, besides the next one. Older keys have signed nothing for longer than
/// [`TRAIL_MS`].
const MAX_KEYS: usize = 3;

/// The token key and the signing keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Secrets {
    /// 32 random bytes: the key of wake tokens.
    #[prost(bytes = "vec", tag = "1")]
    token_key: Vec<u8>,
    /// Seeds of the signing keys, 32 bytes each. The first signs; all are published.
    #[prost(bytes = "vec", repeated, tag = "2")]
    signing_seeds: Vec<Vec<u8>>,
    /// The seed of the next signing key, which is already published. This and `step_at` need cluster version 4.
    #[prost(bytes = "vec", optional, tag = "3")]
    next_seed: Option<Vec<u8>>,
    /// When the next step of the rotation is due, in milliseconds of the steady clock.
    #[prost(uint64, optional, tag = "4")]
    step_at: Option<u64>,
}

/// The seed of a new signing key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Seed {
    /// 32 random bytes.
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secrets")
    }
}

impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seed")
    }
}

impl Seed {
    /// From random bytes.
    #[must_use]
    pub fn new(bytes: [u8; 32]) -> Self {
        Self { bytes: bytes.to_vec() }
    }
}

impl Secrets {
    /// From random bytes.
    #[must_use]
    pub fn new(token_key: [u8; 32], signing_seed: [u8; 32]) -> Self {
        Self {
            token_key: token_key.to_vec(),
            signing_seeds: vec![signing_seed.to_vec()],
            next_seed: None,
            step_at: None,
        }
    }

    /// The key that signs and verifies wake tokens.
    #[must_use]
    pub fn token_key(&self) -> TokenKey {
        TokenKey::new(&self.token_key)
    }

    /// The published signing keys. The first one is in use.
    #[must_use]
    pub fn signing_keys(&self) -> Vec<SigningKey> {
        let seeds = self.signing_seeds.iter().chain(&self.next_seed);
        seeds.filter_map(|seed| SigningKey::new(seed)).collect()
    }

    /// The key that is published but does not sign yet, and when it will, in milliseconds of the steady clock.
    #[must_use]
    pub fn next_key(&self) -> Option<(SigningKey, u64)> {
        SigningKey::new(self.next_seed.as_ref()?).zip(self.step_at)
    }

    /// When the next [`Secrets::turn`] is due, in milliseconds of the steady clock.
    #[must_use]
    pub fn turns_at(&self) -> Option<u64> {
        self.step_at
    }

    /// Publishes a new key, to be used later. Does nothing while another one is pending.
    pub fn rotate(&mut self, seed: Seed, now: u64) {
        if self.next_seed.is_none() {
            self.next_seed = Some(seed.bytes);
            self.step_at = Some(now + LEAD_MS);
        }
    }

    /// Takes the step of a rotation that is due, if any.
    pub fn turn(&mut self, now: u64) {
        if self.step_at.is_none_or(|at| now < at) {
            return;
        }
        match self.next_seed.take() {
            Some(next) => {
                self.signing_seeds.insert(0, next);
                self.signing_seeds.truncate(MAX_KEYS);
                self.step_at = Some(now + TRAIL_MS);
            }
            None => {
                self.signing_seeds.truncate(1);
                self.step_at = None;
            }
        }
    }
}
