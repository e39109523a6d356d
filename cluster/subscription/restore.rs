//! Updates subscriptions after a recovery, in which their streams may have gone back, as after a restore.

use weir_storage::{Storage, subscriptions};
use weir_subscription::{Action, Refusal};

use super::Service;
use super::positions::Policy;
use crate::group::Group;

/// How many subscriptions are read at once.
const PAGE: usize = 64;

impl Service {
    /// Gives each subscription of a group the current positions of its streams. Needs a local replica.
    pub(crate) async fn restore_all(&self, group: &Group) -> Result<(), Refusal> {
        let mut after: Option<String> = None;
        loop {
            let read = move |store: &dyn Storage| subscriptions::list(store, "", after.as_deref(), PAGE);
            let page = group.read_after_barrier(read).await?;
            for subscription in &page.subscriptions {
                let id = subscription.id.clone();
                let streams = group.read_store(move |store| subscriptions::linked(store, &id)).await?;
                let positions = self.positions(streams, None, Policy::Required).await?;
                self.propose(group, &subscription.id, Action::Restore(positions))
                    .await?;
            }
            after = page.subscriptions.last().map(|last| last.id.clone());
            if !page.more {
                return Ok(());
            }
        }
    }
}
