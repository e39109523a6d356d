//! The TTL renewals that wait to be proposed.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;
use weir_protocol::{StreamName, Timestamp};

use crate::base::limits::MAX_WAITING_RENEWALS;

/// The renewals of all groups on this node. A renewal follows its stream to another group after a split.
#[derive(Default)]
pub(crate) struct RenewalsByGroup(Mutex<BTreeMap<u64, Weak<Renewals>>>);

impl RenewalsByGroup {
    pub(super) fn add(&self, group: u64) -> Arc<Renewals> {
        let renewals = Arc::default();
        self.0.lock().insert(group, Arc::downgrade(&renewals));
        renewals
    }

    pub(super) fn of(&self, group: u64) -> Option<Arc<Renewals>> {
        self.0.lock().get(&group)?.upgrade()
    }
}

/// Pending renewals: the time of each stream's last read, on the steady clock.
#[derive(Default)]
pub(super) struct Renewals {
    waiting: Mutex<BTreeMap<StreamName, Renewal>>,
    /// Wakes the task that proposes them. An idle node must not run it.
    pub(super) collected: Arc<Notify>,
}

impl Drop for Renewals {
    fn drop(&mut self) {
        self.collected.notify_one();
    }
}

/// The time of a stream's last read.
#[derive(Clone, Copy)]
pub(super) struct Renewal {
    pub(super) at: Timestamp,
    /// Whether no later leader's steady clock can be ahead of it.
    pub(super) is_binding: bool,
}

impl Renewals {
    /// Records a renewal. Returns `false` if there are too many already.
    pub(super) fn collect(&self, name: &StreamName, renewal: Renewal) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= MAX_WAITING_RENEWALS && !waiting.contains_key(name) {
            return false;
        }
        let latest = waiting.entry(name.clone()).or_insert(renewal);
        latest.at = latest.at.max(renewal.at);
        latest.is_binding &= renewal.is_binding;
        self.collected.notify_one();
        true
    }

    pub(super) fn take(&self) -> BTreeMap<StreamName, Renewal> {
        std::mem::take(&mut *self.waiting.lock())
    }
}
