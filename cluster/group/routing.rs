//! The routing table: this node's view of slots, groups and replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use weir_protocol::StreamName;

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
#[derive(Debug, Clone)]
pub(crate) struct Routing(watch::Sender<Arc<RoutingTable>>);

impl Routing {
    pub(crate) fn new(view: RoutingTable) -> Self {
        Self(watch::Sender::new(Arc::new(view)))
    }

    pub(crate) fn now(&self) -> Arc<RoutingTable> {
        Arc::clone(&self.0.borrow())
    }

    /// Installs a newer table. Ignores an older one.
    pub(crate) fn replace(&self, view: RoutingTable) {
        self.0.send_if_modified(|now| {
            let is_newer = view.version > now.version;
            if is_newer {
                *now = Arc::new(view);
            }
            is_newer
        });
    }
}

impl RoutingTable {
    /// The group of a stream. `None` until the cluster has groups.
    pub(crate) fn group_of(&self, name: &StreamName) -> Option<u64> {
        self.group_of_text(name.as_str())
    }

    /// The group of anything else that is spread as streams are.
    pub(crate) fn group_of_text(&self, text: &str) -> Option<u64> {
        let slot = weir_meta::slot_of(text);
        self.slots.get(usize::from(slot.number())).copied()
    }

    /// The group that has a subscription, or whatever else is named by a control path.
    pub(crate) fn control_group(&self, path: &str) -> Option<u64> {
        self.group_of_text(&format!("__ds/{path}"))
    }

    /// The replicas of a group, as replica and node ids.
    pub(crate) fn replicas(&self, group: u64) -> &[(u64, u64)] {
        self.groups.get(&group).map_or(&[], Vec::as_slice)
    }
}
