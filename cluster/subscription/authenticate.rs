//! Verifies the tokens of wakes.

use weir_storage::subscriptions::Links;
use weir_subscription::{Acknowledgement, Code, Fence, Owner, Refusal};

use super::Service;

impl Service {
    pub(super) async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, Refusal> {
        self.check(id)?;
        let invalid = || Refusal::new(Code::TokenInvalid, "the token was not issued for this subscription");
        let fence = self.token_key().await?.verify(token).ok_or_else(invalid)?;
        let known = self
            .find(id, Links::Active)
            .await?
            .filter(|known| known.number == fence.number);
        Ok(known.ok_or_else(invalid)?.owner)
    }

    pub(super) async fn claims(&self, token: &str, said: &Acknowledgement) -> Result<Fence, Refusal> {
        let claims = self.token_key().await?.verify(token);
        let claims = claims.ok_or_else(|| Refusal::new(Code::TokenInvalid, "the token is none of this server's"))?;
        match claims.generation == said.generation && claims.wake_id == said.wake_id {
            true => Ok(claims),
            false => Err(Refusal::new(Code::Fenced, "the token belongs to another wake")),
        }
    }
}
