//! Releases references without a fork now, for an erasure. The relay would only do so a minute after the failed create.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::ready;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep};
use weir_budget::Client;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault, Offset};
use weir_storage::contract::Storage;
use weir_storage::{RETAINED_FOR_MS, Reference, ReferencePage};

use super::Forks;
use crate::base::limits::{REFERENCES_PER_ROUND, RELEASES_PER_ROUND};
use crate::replication::group::Group;

/// Pause before each round of probes. Long enough for the release of a fork that was just deleted, and for a create in flight.
const PAUSE: Duration = Duration::from_secs(2);

/// How long to wait for undecided references. A fork cannot be created later than this after its source was retained.
const DECISION_TIMEOUT: Duration = Duration::from_millis(2 * RETAINED_FOR_MS);

impl Forks {
    /// Releases the references that keep deleted or trimmed data of a group for forks that do not exist. Returns whether there
    /// were any.
    pub(crate) async fn release_orphans(&self, group: &Group) -> Result<bool, Fault> {
        let began = Instant::now();
        let mut has_released = false;
        let references = references_to_dropped(group).await?;
        let mut candidates = self.without_forks(references).await?;
        while !candidates.is_empty() {
            if began.elapsed() >= DECISION_TIMEOUT {
                return Err(FaultReason::ForkPending.fault());
            }
            sleep(PAUSE).await;
            let remaining = BTreeSet::from_iter(references_to_dropped(group).await?);
            let mut undecided = Vec::new();
            for reference in candidates.into_iter().filter(|reference| remaining.contains(reference)) {
                let probed = self.probe(reference.clone()).await?;
                if probed.exists {
                    continue;
                }
                if probed.decided {
                    self.release(Client::node(), reference).await?;
                    has_released = true;
                } else {
                    undecided.push(reference);
                }
            }
            candidates = undecided;
        }
        Ok(has_released)
    }

    /// Returns the references whose forks do not exist now.
    async fn without_forks(&self, references: Vec<Reference>) -> Result<Vec<Reference>, Fault> {
        let check = |reference: Reference| async move {
            // A read is cheaper than a probe, but does not show tombstones.
            let name = &reference.fork;
            let head =
                |group: Arc<Group>| async move { group.reader.head(Client::node(), name, Consistency::Eventual).await };
            let fork = self.router.on(name, head).await.ok();
            let source = fork.and_then(|fork| fork.value.fork).map(|(source, _)| source);
            let exists = source.as_ref() == Some(&reference.source) || self.probe(reference.clone()).await?.exists;
            Ok((!exists).then_some(reference))
        };
        let checked = stream::iter(references).map(check).buffer_unordered(RELEASES_PER_ROUND);
        checked.try_filter_map(|orphan| ready(Ok(orphan))).try_collect().await
    }
}

/// The references to streams that are deleted, expired or trimmed.
async fn references_to_dropped(group: &Group) -> Result<Vec<Reference>, Fault> {
    let mut references = Vec::new();
    let mut after = None;
    let now = group.host.now();
    loop {
        let read = move |store: &dyn Storage| {
            let Some(replica) = store.replica() else {
                return Ok(ReferencePage::default());
            };
            let mut page = replica.references(after.as_ref(), REFERENCES_PER_ROUND)?;
            page.references.retain(|reference| {
                let source = store.head(&reference.source, now);
                !source.is_ok_and(|source| source.window.earliest == Offset::default())
            });
            Ok(page)
        };
        let page = group.reader.read_after_barrier(read).await?;
        references.extend(page.references);
        after = page.next;
        if after.is_none() {
            return Ok(references);
        }
    }
}
