//! Background work for forks between groups. A group's leader notifies other groups of deleted forks, and releases
//! references whose forks were never created.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use weir_budget::Client;
use weir_protocol::Fault;
use weir_storage::command::{Acknowledge, Probe};
use weir_storage::{Probed, Reference, ReferenceCursor};

use super::Forks;
use crate::base::background::{Duty, Supervisor};
use crate::base::limits::{
    MAX_CONFIRMED_REFERENCES, REFERENCE_PROBE_AGE_MS, REFERENCE_PROBE_INTERVAL, REFERENCES_PER_ROUND, RELAY_INTERVAL,
    RELAY_PAUSE, RELEASES_PER_ROUND,
};
use crate::replication::group::Group;

/// This node's progress in checking references. If it is lost, the node only checks them again.
#[derive(Default)]
pub(super) struct OutboxRelay(Mutex<ProbeProgress>);

#[derive(Default)]
struct ProbeProgress {
    /// Fork ids of references whose forks exist. The forks' own groups release these references, so they need no further
    /// check.
    confirmed: HashSet<u64>,
    /// By group: the reference up to which they were checked.
    cursors: HashMap<u64, ReferenceCursor>,
}

impl OutboxRelay {
    fn progress(&self) -> MutexGuard<'_, ProbeProgress> {
        // Both fields are hints, and consistent after every step.
        self.0.lock()
    }

    fn confirm(&self, fork_id: u64) {
        let mut progress = self.progress();
        if progress.confirmed.len() >= MAX_CONFIRMED_REFERENCES {
            progress.confirmed.clear();
        }
        progress.confirmed.insert(fork_id);
    }
}

/// Starts the background work.
pub(crate) fn spawn(forks: &Arc<Forks>, supervisor: &Supervisor) {
    // A release may remove a stream that is itself a fork from another group, and so cause the next release. The trigger
    // passes such a chain on without waiting for the interval.
    let relay = Duty::every(RELAY_INTERVAL, "fork-relay").and_on(&forks.router.context().releases);
    let probe = Duty::every(REFERENCE_PROBE_INTERVAL, "fork-probe");
    for (duty, probes) in [(relay, false), (probe, true)] {
        let shared = Arc::clone(forks);
        let round = move |group| Some(round(Arc::clone(&shared), group, probes));
        forks.router.spawn_for_leaders(supervisor, duty, round);
    }
}

async fn round(forks: Arc<Forks>, group: Arc<Group>, probes: bool) -> Duration {
    let result = if probes {
        forks.reconcile(&group).await
    } else {
        tokio::time::sleep(RELAY_PAUSE).await;
        forks.relay_outbox(&group).await
    };
    if let Err(error) = result {
        tracing::debug!(group = group.id(), %error, "updating fork references in other groups failed");
    }
    Duration::MAX
}

impl Forks {
    /// Sends the releases in a group's outbox, until it is empty.
    pub(super) async fn relay_outbox(&self, group: &Group) -> Result<(), Fault> {
        loop {
            let references = group
                .host
                .read_replica_store(|store| store.outbox(RELEASES_PER_ROUND))
                .await?;
            if references.is_empty() {
                return Ok(());
            }
            let releases = references
                .into_iter()
                .map(|reference| self.relay_release(group, reference));
            let results = join_all(releases).await;
            // Failed releases stay in the outbox for the next round. Retrying them at once would not help.
            for result in results {
                result?;
            }
        }
    }

    async fn relay_release(&self, group: &Group, reference: Reference) -> Result<(), Fault> {
        let fork_id = reference.fork_id;
        self.release(Client::node(), reference).await?;
        self.acknowledge_release(group, fork_id).await
    }

    /// Removes a completed release from the outbox of the fork's group.
    pub(super) async fn acknowledge_release(&self, group: &Group, fork_id: u64) -> Result<(), Fault> {
        group.writer.propose(Client::node(), Acknowledge { fork_id }).await
    }

    /// Checks some of the references to a group's streams, and releases those without a fork.
    pub(super) async fn reconcile(&self, group: &Group) -> Result<(), Fault> {
        let after = self.relay.progress().cursors.remove(&group.id());
        let page = group
            .host
            .read_replica_store(move |store| store.references(after.as_ref(), REFERENCES_PER_ROUND))
            .await?;
        let unconfirmed: Vec<Reference> = {
            let mut progress = self.relay.progress();
            if let Some(next) = page.next {
                progress.cursors.insert(group.id(), next);
            }
            let references = page.references.into_iter();
            references
                .filter(|reference| !progress.confirmed.contains(&reference.fork_id))
                .collect()
        };
        let checks = unconfirmed
            .into_iter()
            .map(|reference| self.release_if_orphaned(reference));
        join_all(checks).await.into_iter().collect()
    }

    /// Releases a reference if its fork does not exist and can no longer be created. Skips a recent reference.
    async fn release_if_orphaned(&self, reference: Reference) -> Result<(), Fault> {
        let now = self
            .router
            .group(&reference.fork)?
            .reader
            .ask_steady(Client::node())
            .await?;
        if now.as_millis() <= reference.retained_at.as_millis().saturating_add(REFERENCE_PROBE_AGE_MS) {
            return Ok(());
        }
        let Probed { exists, decided } = self.probe(reference.clone()).await?;
        if exists {
            self.relay.confirm(reference.fork_id);
        } else if decided {
            tracing::info!(
                source = %reference.source,
                fork = %reference.fork,
                "releasing a source stream that was kept for a fork that does not exist"
            );
            self.release(Client::node(), reference).await?;
        }
        Ok(())
    }

    /// Asks the fork's group whether the fork exists.
    pub(super) async fn probe(&self, reference: Reference) -> Result<Probed, Fault> {
        let fork = reference.fork.clone();
        self.router.propose(Client::node(), &fork, Probe(reference)).await
    }
}
