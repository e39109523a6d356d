//! Creates a subscription, or confirms an existing one.

use weir_protocol::Feature;
use weir_storage::subscriptions::Links;
use weir_subscription::{Action, Config, Create, Created, Owner, Refusal, StreamPositions};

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
        let lints = config.lints.take().unwrap_or_default();
        let existing = self.find(id, Links::Active).await?;
        if existing.is_none() {
            lints.check()?;
            self.check_url(config.webhook_url.as_deref()).await?;
        }
        if config.pending_only || config.webhook_headers.is_some() {
            self.require(Feature::SubscriptionOptions, "pending_only and webhook.headers")?;
        }
        let base_url = self.base_url_to_store(base_url, existing.as_ref());
        // Repeating the create with sufficient permissions resumes a suspended subscription.
        let takes_over = existing
            .as_ref()
            .is_some_and(|existing| self.suspended(existing).is_some());
        let seen = match existing {
            Some(_) => StreamPositions::default(),
            None => self.positions(config.streams.clone(), None, Policy::Required).await?,
        };
        let create = Create {
            config,
            base_url_is_node: self.node_at(&base_url).is_some(),
            base_url,
            seen: seen.seen,
            owner,
            takes_over,
            spellings,
        };
        let command = super::ops::command(id, Action::Create(create));
        let number = command.draw;
        let slot = weir_protocol::slot::of_control_path(id);
        let mut subscription = subscription_of(self.propose_to(slot, command).await?)?;
        let is_new = subscription.number == number;
        // This also finishes an interrupted create, so that no stream created after the response is missed.
        if subscription.match_at.is_some() {
            self.register_pattern(&subscription).await?;
            subscription = self.load(id, Links::All).await?;
        }
        self.resolve_base_url(&mut subscription);
        subscription.warnings = lints.into_warnings();
        Ok(Created { is_new, subscription })
    }
}
