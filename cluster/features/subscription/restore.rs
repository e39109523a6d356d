//! Updates subscriptions after a recovery, in which their streams may have gone back, as after a restore.

use weir_protocol::Consistency;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{Action, SubscriptionFailure};

use super::positions::Policy;
use super::{Service, ops};
use crate::replication::group::Group;

impl Service {
    /// Gives each subscription of a group the current positions of its streams. Needs a local replica.
    pub(crate) async fn restore_all(&self, group: &Group) -> Result<(), SubscriptionFailure> {
        let mut ids = ops::ids(group, None).await?;
        while !ids.is_empty() {
            for id in &ids {
                self.restore(group, id).await?;
            }
            ids = ops::ids(group, ids.last()).await?;
        }
        Ok(())
    }

    /// Restores one subscription, a page of links at a time.
    async fn restore(&self, group: &Group, id: &str) -> Result<(), SubscriptionFailure> {
        let mut after = String::new();
        loop {
            let is_first = after.is_empty();
            let page =
                ops::subscription(&self.client, group, id, Selection::After(after), Consistency::Eventual).await?;
            let streams = Vec::from_iter(page.into_iter().flat_map(|page| page.release().links.into_keys()));
            let last = streams.last().cloned();
            // A subscription without links may still have a pattern to scan for, and workers to fence.
            if is_first || last.is_some() {
                let positions = self.positions(streams, None, Policy::Intact).await?;
                self.propose(group, id, Action::Restore(positions)).await?;
            }
            let Some(last) = last else { return Ok(()) };
            after = last;
        }
    }
}
