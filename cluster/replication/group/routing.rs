//! The routing table: this node's view of slots, groups and replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

/// Which slots belong to which group, and which nodes have its replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RoutingTable {
    /// Increases with every change.
    pub(crate) version: u64,
    /// The group of each slot.
    pub(crate) slots: Vec<u64>,
    /// By group: its replicas, as replica and node ids.
    pub(crate) groups: BTreeMap<u64, Vec<(u64, u64)>>,
}

/// The current routing table.
#[derive(Clone)]
pub(crate) struct Routing {
    table: watch::Sender<Arc<RoutingTable>>,
    /// The newest table, while a simulation holds it back.
    held: Arc<Mutex<Option<RoutingTable>>>,
}

impl Routing {
    pub(crate) fn new(table: RoutingTable) -> Self {
        Self {
            table: watch::Sender::new(Arc::new(table)),
            held: Arc::default(),
        }
    }

    pub(crate) fn now(&self) -> Arc<RoutingTable> {
        Arc::clone(&self.table.borrow())
    }

    /// Waits for the next table.
    pub(crate) async fn changed(&self) {
        // Cannot fail, as `self` holds the sender.
        let _ = self.table.subscribe().changed().await;
    }

    /// The group of a slot. `None` until the cluster has groups.
    pub(crate) fn owner(&self, slot: u16) -> Option<u64> {
        self.table.borrow().slots.get(usize::from(slot)).copied()
    }

    /// Keeps the current table for a while, as if this node's copy of the meta group lagged.
    pub(crate) async fn hold(&self, time: Duration) {
        self.held.lock().get_or_insert_default();
        tokio::time::sleep(time).await;
        let newest = self.held.lock().take();
        if let Some(newest) = newest {
            self.replace(newest);
        }
    }

    /// Installs a newer table. Ignores an older one.
    pub(crate) fn replace(&self, table: RoutingTable) {
        if let Some(held) = &mut *self.held.lock() {
            *held = table;
            return;
        }
        self.table.send_if_modified(|current| {
            let is_newer = table.version > current.version;
            if is_newer {
                *current = Arc::new(table);
            }
            is_newer
        });
    }
}

impl RoutingTable {
    /// The group that has a subscription, or whatever else is named by a control path.
    pub(crate) fn control_group(&self, path: &str) -> Option<u64> {
        self.slots
            .get(usize::from(weir_protocol::slot::of_control_path(path)))
            .copied()
    }

    /// The replicas of a group, as replica and node ids.
    pub(crate) fn replicas(&self, group: u64) -> &[(u64, u64)] {
        self.groups.get(&group).map_or(&[], Vec::as_slice)
    }
}
