//! Changes how a subscription's wakes are delivered.

use weir_budget::Held;
use weir_subscription::{Action, Subscription, SubscriptionFailure, Update};

use super::Service;

impl Service {
    pub(super) async fn update(&self, id: &str, mut update: Update) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.check(id)?;
        self.check_url(update.webhook_url.as_deref()).await?;
        update.login = update.login.map(|login| self.identified(login));
        self.command(id, Action::Update(update)).await?;
        self.get(id).await
    }
}
