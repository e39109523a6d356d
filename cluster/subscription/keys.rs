//! This node's copy of the cluster's secrets, and replacing the key that signs webhooks.

use std::sync::Arc;

use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::time::Instant;
use weir_subscription::{Action, Code, Refusal, Secrets, Seed, TokenKey};

use super::Service;
use crate::limits::KEYS_REREAD_AFTER;

/// The first cluster version that can replace the key of webhooks' signatures.
const ROTATED_FROM: u32 = 4;

/// A copy of the secrets. The key of tokens never changes; the keys of signatures are read again once the copy is old.
#[derive(Default)]
pub(super) struct SecretsCopy(Mutex<Option<(Arc<Secrets>, Instant)>>);

/// A new key for webhooks' signatures, which is published and will sign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextKey {
    /// Names it in the published set.
    pub id: String,
    /// How long it is until it signs, in milliseconds.
    pub signs_in_ms: u64,
}

fn draw() -> Result<[u8; 32], Refusal> {
    let mut bytes = [0; 32];
    let drawn = SystemRandom::new().fill(&mut bytes);
    let failed = |_| Refusal::new(Code::Internal, "the system has no random numbers");
    drawn.map(|()| bytes).map_err(failed)
}

impl SecretsCopy {
    fn get(&self) -> Option<(Arc<Secrets>, Instant)> {
        self.0.lock().clone()
    }

    fn set(&self, secrets: &Arc<Secrets>) {
        let copy = (Arc::clone(secrets), Instant::now());
        *self.0.lock() = Some(copy);
    }
}

impl Service {
    /// Makes and checks workers' tokens.
    pub(super) async fn token_key(&self) -> Result<TokenKey, Refusal> {
        let secrets = match self.secrets.get() {
            Some((secrets, _)) => secrets,
            None => self.read_secrets().await?,
        };
        Ok(secrets.token_key())
    }

    /// The secrets with the keys of webhooks' signatures as they are now. While their group does not respond, nobody can
    /// replace a key there, and the copy is used.
    pub(super) async fn current_secrets(&self) -> Result<Arc<Secrets>, Refusal> {
        let copy = match self.secrets.get() {
            Some((secrets, read_at)) if read_at.elapsed() < KEYS_REREAD_AFTER => return Ok(secrets),
            copy => copy,
        };
        match (self.read_secrets().await, copy) {
            (Err(_), Some((secrets, _))) => {
                // The next request need not wait for the group, too.
                self.secrets.set(&secrets);
                Ok(secrets)
            }
            (read, _) => read,
        }
    }

    /// Reads the secrets. They are drawn when they are first asked for.
    async fn read_secrets(&self) -> Result<Arc<Secrets>, Refusal> {
        let group = self.router().control_group("")?;
        let mut found = group.secrets().await?;
        if found.is_none() {
            let drawn = Secrets::new(draw()?, draw()?);
            group.command("", Action::KeepSecrets(drawn)).await?;
            // Another node may have been first.
            found = group.secrets().await?;
        }
        let missing = || Refusal::new(Code::Unavailable, "the cluster's keys are not there yet");
        let secrets = Arc::new(found.ok_or_else(missing)?);
        self.secrets.set(&secrets);
        Ok(secrets)
    }

    /// Publishes a new key for webhooks' signatures. It signs once every receiver can know it. If a new key waits for that
    /// already, there is no other one.
    pub(crate) async fn rotate_key(&self) -> Result<NextKey, Refusal> {
        self.require_version(ROTATED_FROM, "new keys for the signatures of webhooks")?;
        self.read_secrets().await?;
        let group = self.router().control_group("")?;
        group.command("", Action::RotateKey(Seed::new(draw()?))).await?;
        let secrets = self.read_secrets().await?;
        let (key, signs_at) = secrets
            .next_key()
            .ok_or_else(|| Refusal::new(Code::Internal, "the new key is not there"))?;
        let now = group.reported_now().steady.as_millis();
        Ok(NextKey {
            id: key.id().to_owned(),
            signs_in_ms: signs_at.saturating_sub(now),
        })
    }
}
