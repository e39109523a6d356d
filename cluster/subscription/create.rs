//! Creates a subscription, or confirms an existing one.

use weir_storage::subscriptions::Links;
use weir_subscription::{Action, Code, Config, Create, Created, Owner, Refusal, StreamPositions};

use super::Service;
use super::positions::Policy;
use super::service::subscription_of;

impl Service {
    pub(super) async fn create_for(
        &self,
        owner: Option<Owner>,
        id: &str,
        mut config: Config,
        base_url: &str,
    ) -> Result<Created, Refusal> {
        let spellings = std::mem::take(&mut config.spellings);
        let known = self.find(id, Links::Active).await?;
        if let (None, Some(url)) = (&known, &config.webhook_url) {
            match self.transport() {
                Some(transport) => transport.check(url).await?,
                None => return Err(Refusal::new(Code::WebhookUrlRejected, "this server posts no webhooks")),
            }
        }
        // A create with the same configuration, by somebody with the rights, resumes a suspended subscription.
        let takes_over = known.as_ref().is_some_and(|known| self.suspended(known).is_some());
        let seen = match known {
            Some(_) => StreamPositions::default(),
            None => self.positions(config.streams.clone(), None, Policy::Required).await?,
        };
        let draws = uuid::Uuid::new_v4().as_u64_pair();
        let create = Create {
            config,
            base_url: base_url.to_owned(),
            seen: seen.seen,
            owner,
            takes_over,
            spellings,
        };
        let group = self.router().control_group(id)?;
        let mut subscription = subscription_of(group.command_drawn(id, Action::Create(create), draws).await?)?;
        let is_new = subscription.number == draws.0;
        // Also after an attempt that was cut short: what comes after the answer must not be missed.
        if subscription.match_at.is_some() {
            self.spread(&subscription).await?;
            subscription = self.load(id, Links::All).await?;
        }
        self.correct_root(&mut subscription);
        Ok(Created { is_new, subscription })
    }
}
