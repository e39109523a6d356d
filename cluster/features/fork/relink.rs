//! Joins forks and their sources again after a recovery, in which each group may have gone back to another moment.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_budget::Client;
use weir_protocol::Fault;
use weir_storage::Inheritance;
use weir_storage::command::{Attach, Detach};
use weir_storage::contract::Storage;
use weir_storage::features::forks;

use super::Forks;
use crate::base::limits::RELEASES_PER_ROUND;
use crate::replication::group::Group;

impl Forks {
    /// Has the source of each fork in a group keep what the fork inherits. A fork whose source lacks that keeps its own bytes.
    /// Where histories conflict, so does a fork that its source does not know. Needs a local replica, and no client may write
    /// meanwhile.
    pub(crate) async fn relink_all(&self, group: &Group, has_conflicts: bool) -> Result<(), Fault> {
        let mut after = None;
        loop {
            let scan = move |store: &dyn Storage| match store.replica() {
                Some(store) => store.scan(|view| forks::scan_inheritances(view, after.as_ref())),
                None => Ok(Default::default()),
            };
            let page = group.reader.read_after_barrier(scan).await?;
            let relinked = stream::iter(page.forks).map(|mut fork| {
                fork.must_be_known = has_conflicts;
                self.relink(group, fork)
            });
            relinked
                .buffer_unordered(RELEASES_PER_ROUND)
                .try_collect::<()>()
                .await?;
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn relink(&self, group: &Group, fork: Inheritance) -> Result<(), Fault> {
        let reference = fork.reference.clone();
        if self
            .router
            .propose(Client::node(), &reference.source, Attach(fork))
            .await?
        {
            return Ok(());
        }
        tracing::warn!(fork = %reference.fork, source = %reference.source, "a fork has lost its source, and now begins with its own messages");
        group.writer.propose(Client::node(), Detach(reference)).await
    }
}
