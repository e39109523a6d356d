//! Changes how a subscription's wakes are delivered.

use weir_subscription::{Action, Refusal, Subscription, Update};

use super::Service;
use super::service::EXTENDED_FROM;

impl Service {
    pub(super) async fn update(&self, id: &str, update: Update) -> Result<Subscription, Refusal> {
        self.check(id)?;
        self.require_version(EXTENDED_FROM, "updates of subscriptions")?;
        self.check_url(update.webhook_url.as_deref()).await?;
        self.command(id, Action::Update(update)).await?;
        self.get(id).await
    }
}
