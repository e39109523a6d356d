//! Caches the cluster's secrets on this node, and rotates the webhook signing key.

use std::sync::Arc;

use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::time::Instant;
use weir_subscription::{Action, Code, Refusal, Secrets, Seed, SubscriptionFailure, TokenKey};

use super::{Service, ops};
use crate::base::limits::KEYS_REREAD_AFTER;

/// Cached secrets. Within one history, the token key never changes; the signing keys are read again when the cache is stale.
#[derive(Default)]
pub(super) struct SecretsCache(Mutex<Option<Cached>>);

struct Cached {
    secrets: Arc<Secrets>,
    read_at: Instant,
    /// The history in which they were read. A recovery may lose them, and the cluster then generates others.
    history: u64,
}

/// A new webhook signing key that is published but not yet in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextKey {
    /// Its id in the JWKS.
    pub id: String,
    /// The time until it starts signing, in milliseconds.
    pub signs_in_ms: u64,
}

fn random_key() -> Result<[u8; 32], SubscriptionFailure> {
    let mut bytes = [0; 32];
    let generated = SystemRandom::new().fill(&mut bytes);
    let failed = |_| Refusal::new(Code::Internal, "the system's random number generator failed");
    generated.map_err(failed)?;
    Ok(bytes)
}

impl SecretsCache {
    fn get(&self, history: u64) -> Option<(Arc<Secrets>, Instant)> {
        match &*self.0.lock() {
            Some(cached) if cached.history == history => Some((Arc::clone(&cached.secrets), cached.read_at)),
            _ => None,
        }
    }

    fn set(&self, history: u64, secrets: &Arc<Secrets>) {
        *self.0.lock() = Some(Cached {
            secrets: Arc::clone(secrets),
            read_at: Instant::now(),
            history,
        });
    }
}

impl Service {
    fn history(&self) -> u64 {
        self.router().context().standing.history().unwrap_or_default()
    }

    /// The key that signs and verifies wake tokens.
    pub(super) async fn token_key(&self) -> Result<TokenKey, SubscriptionFailure> {
        let secrets = match self.secrets.get(self.history()) {
            Some((secrets, _)) => secrets,
            None => self.read_secrets().await?,
        };
        Ok(secrets.token_key())
    }

    /// Returns the secrets with the current signing keys. Falls back to the cache while their group is unavailable, as
    /// no key can be rotated then.
    pub(super) async fn current_secrets(&self) -> Result<Arc<Secrets>, SubscriptionFailure> {
        let history = self.history();
        let cached = match self.secrets.get(history) {
            Some((secrets, read_at)) if read_at.elapsed() < KEYS_REREAD_AFTER => return Ok(secrets),
            cached => cached,
        };
        match (self.read_secrets().await, cached) {
            (Err(_), Some((secrets, _))) => {
                // Refresh the timestamp, so that the next request does not wait for the group as well.
                self.secrets.set(history, &secrets);
                Ok(secrets)
            }
            (read, _) => read,
        }
    }

    /// Reads the secrets, and generates them on first use.
    async fn read_secrets(&self) -> Result<Arc<Secrets>, SubscriptionFailure> {
        let history = self.history();
        let slot = weir_protocol::slot::of_control_path("");
        let read = || {
            self.router()
                .on_slot(slot, |group| async move { ops::secrets(&self.client, &group).await })
        };
        let mut stored = read().await?;
        if stored.is_none() {
            let generated = Secrets::new(random_key()?, random_key()?);
            self.command("", Action::KeepSecrets(generated)).await?;
            // Another node may have stored its secrets first.
            stored = read().await?;
        }
        let missing = || Refusal::new(Code::Unavailable, "the cluster's keys have not been generated yet");
        let secrets = Arc::new(stored.ok_or_else(missing)?);
        self.secrets.set(history, &secrets);
        Ok(secrets)
    }

    /// Publishes a new signing key, which is used once all receivers have had time to fetch it. If one is already
    /// pending, returns that one.
    pub(crate) async fn rotate_key(&self) -> Result<NextKey, SubscriptionFailure> {
        self.router().context().require_serving()?;
        self.read_secrets().await?;
        self.command("", Action::RotateKey(Seed::new(random_key()?))).await?;
        let secrets = self.read_secrets().await?;
        let (key, signs_at) = secrets
            .next_key()
            .ok_or_else(|| Refusal::new(Code::Internal, "the new signing key was not stored"))?;
        let now = self
            .router()
            .control_group("")?
            .remote
            .reported_now()
            .steady
            .as_millis();
        Ok(NextKey {
            id: key.id().to_owned(),
            signs_in_ms: signs_at.saturating_sub(now),
        })
    }
}
