//! Reads the totals of quotas from all groups, whether the quota is for a prefix or for each of its children.
//!
//! A group without a leader counts with what a replica has, or else with its last totals. A group counts only with the slots that
//! the routing table gives it, so that a split neither hides streams nor counts them twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::timeout;
use weir_protocol::Fault;
use weir_protocol::slot::SLOTS;
use weir_storage::split::{self, WRONG_GROUP};
use weir_storage::{Moment, Storage, StorageError};

use crate::group::{Group, NOT_SERVING, Scope};
use crate::limits::{QUOTA_BARRIER_TIMEOUT, QUOTA_READ_TIMEOUT};
use crate::replicas::Router;

/// The last value that was read from each group.
#[derive(Default)]
pub(crate) struct ByGroup<T>(BTreeMap<u64, Part<T>>);

struct Part<T> {
    /// How many slots the value covers.
    slots: usize,
    value: T,
}

/// One read of several groups.
pub(crate) struct Round<T> {
    /// The groups that have responded.
    pub(crate) read: ByGroup<T>,
    /// Whether a split is moving slots, so that a group has refused.
    pub(crate) is_moving: bool,
}

impl<T> Round<T> {
    /// Calls `read` with each group and the version of the routing table.
    pub(crate) async fn read<F: Future<Output = Result<T, Fault>>>(
        router: &Router,
        groups: &[Arc<Group>],
        read: impl Fn(Arc<Group>, u64) -> F,
    ) -> Self {
        let table = router.context().routing.now();
        let reads = groups.iter().map(|group| read(Arc::clone(group), table.version));
        let results = join_all(reads.map(|read| timeout(QUOTA_READ_TIMEOUT, read))).await;
        // A split may have added a group since the caller has listed them.
        let mut is_moving = router.groups().len() != groups.len();
        let mut parts = BTreeMap::new();
        for (group, result) in groups.iter().zip(results) {
            match result {
                Ok(Ok(value)) => {
                    let slots = table.slots.iter().filter(|owner| **owner == group.id()).count();
                    parts.insert(group.id(), Part { slots, value });
                }
                Ok(Err(fault)) => is_moving |= fault == WRONG_GROUP,
                Err(_) => {}
            }
        }
        Self {
            read: ByGroup(parts),
            is_moving,
        }
    }
}

impl<T> ByGroup<T> {
    /// Values whose slots do not matter.
    pub(crate) fn of(values: impl IntoIterator<Item = (u64, T)>) -> Self {
        let part = |(group, value)| (group, Part { slots: 0, value });
        Self(values.into_iter().map(part).collect())
    }

    /// Replaces the values of the groups in `newer`, and keeps the others.
    pub(crate) fn update<N>(&mut self, newer: &ByGroup<N>, value: impl Fn(&N) -> T) {
        for (group, part) in &newer.0 {
            let slots = part.slots;
            let value = value(&part.value);
            self.0.insert(*group, Part { slots, value });
        }
    }

    pub(crate) fn get(&self, group: u64) -> Option<&T> {
        self.0.get(&group).map(|part| &part.value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.values().map(|part| &part.value)
    }

    fn slots(&self) -> usize {
        self.0.values().map(|part| part.slots).sum()
    }

    /// Whether it has a child's value and its parent's from before the split. They would count some streams twice.
    pub(crate) fn overlap(&self) -> bool {
        self.slots() > usize::from(SLOTS)
    }

    /// Whether it covers every slot once.
    pub(crate) fn is_whole(&self) -> bool {
        self.slots() == usize::from(SLOTS)
    }
}

/// Reads totals from the local replica: linearizably, unless the group has no leader. Fails unless the group has the slots that
/// this version of the routing table gives it.
pub(super) async fn read_local<T: Send + 'static>(
    group: &Group,
    table_version: u64,
    read: impl Fn(&dyn Storage, Moment) -> Result<T, StorageError> + Clone + Send + 'static,
) -> Result<T, Fault> {
    let checked = move |storage: &dyn Storage, now| {
        let value = read(storage, now)?;
        Ok(split::ownership(storage).require_all(table_version).map(|()| value))
    };
    match timeout(QUOTA_BARRIER_TIMEOUT, group.read_in(Scope::Whole, checked.clone())).await {
        Ok(Ok(result)) => result,
        Ok(Err(fault)) if fault == NOT_SERVING || fault == WRONG_GROUP => Err(fault),
        Ok(Err(_)) | Err(_) => {
            let now = group.now();
            group.read_store(move |storage| checked(storage, now)).await?
        }
    }
}
