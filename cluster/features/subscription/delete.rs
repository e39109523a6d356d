//! Deletes a subscription, with its pattern and its watches.

use weir_storage::features::subscriptions::Selection;
use weir_subscription::{Action, Code, Nothing, SubscriptionFailure};

use super::Service;

impl Service {
    pub(super) async fn delete(&self, id: &str) -> Result<(), SubscriptionFailure> {
        let Some(subscription) = self.find(id, Selection::All).await? else {
            return Ok(());
        };
        match self.command(id, Action::Delete(Nothing {})).await {
            Err(refusal) if refusal.code() != Code::NotFound => return Err(refusal),
            _ => {}
        }
        self.unregister_pattern(&subscription).await;
        let watched = subscription.links.iter().filter(|(_, link)| link.watched);
        let watched = watched
            .map(|(stream, link)| (stream.clone(), link.seen.clone()))
            .collect();
        self.unwatch(&subscription, watched).await;
        Ok(())
    }
}
