//! What the batches of a store have changed, for a copy that follows the store in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use weir_protocol::StreamName;
use weir_protocol::producer::ProducerState;

use crate::types::entry::ChangedEntries;
use crate::types::reference::ForkKey;
use crate::types::view::Mutations;

/// The last change of each key, as in [`Mutations`]. Rows and deadlines follow from the streams' records.
#[derive(Debug, Default)]
pub(crate) struct ChangeSet {
    /// Only the names, as records take much more memory.
    pub(crate) streams: BTreeSet<StreamName>,
    pub(crate) producers: BTreeMap<(u64, Arc<str>), Option<ProducerState>>,
    pub(crate) forks: BTreeMap<(u64, ForkKey), bool>,
    pub(crate) entries: ChangedEntries,
}

/// Collects the changes of a store: see [`crate::contract::Replication::track_changes`].
#[derive(Debug, Default)]
pub struct ChangeTracker(Mutex<ChangeSet>);

impl ChangeTracker {
    fn changes(&self) -> MutexGuard<'_, ChangeSet> {
        // No code under this lock can panic halfway.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record(&self, mutations: &Mutations) {
        let mut changes = self.changes();
        let names = mutations.streams.iter().map(|(name, _)| name.clone());
        changes.streams.extend(names);
        changes.producers.extend(mutations.producers.clone());
        for (id, forks) in &mutations.forks {
            let forks = forks.iter().map(|(fork, is_fork)| ((*id, fork.clone()), *is_fork));
            changes.forks.extend(forks);
        }
        changes.entries.extend(mutations.entries.clone());
    }

    /// The changes since the last call.
    pub(crate) fn take(&self) -> ChangeSet {
        std::mem::take(&mut self.changes())
    }
}
