//! Finds the group of a stream.

use std::sync::Arc;
use std::time::Duration;

use weir_protocol::{Fault, StreamName};

use super::ReplicaManager;
use crate::background::{Duty, Supervisor};
use crate::group::{Group, NodeContext, Routing};

/// Finds groups by the routing table.
pub(crate) struct Router {
    routing: Routing,
    manager: Arc<ReplicaManager>,
}

/// This node has not received the cluster's state yet.
pub(crate) const NO_GROUP: Fault = Fault::Unavailable("this node has not received the cluster's state yet");

impl Router {
    pub(crate) fn new(routing: Routing, manager: Arc<ReplicaManager>) -> Self {
        Self { routing, manager }
    }

    /// All groups that this node knows.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        self.manager.groups()
    }

    /// Runs rounds of `duty` for each group while this node leads it: see [`Supervisor::spawn_for_leaders`].
    pub(crate) fn spawn_for_leaders<F: Future<Output = Duration> + Send + 'static>(
        &self,
        supervisor: &Supervisor,
        duty: Duty,
        round: impl Fn(Arc<Group>) -> Option<F> + Send + Sync + 'static,
    ) {
        let manager = Arc::clone(&self.manager);
        supervisor.spawn_for_leaders(duty, move || manager.groups(), round);
    }

    /// The group of a stream.
    pub(crate) fn group(&self, name: &StreamName) -> Result<Arc<Group>, Fault> {
        let group = self.routing.now().group_of(name);
        group.and_then(|group| self.manager.group(group)).ok_or(NO_GROUP)
    }

    /// The group that has a subscription, or whatever else is named by a control path.
    pub(crate) fn control_group(&self, path: &str) -> Result<Arc<Group>, Fault> {
        let group = self.routing.now().control_group(path);
        group.and_then(|group| self.manager.group(group)).ok_or(NO_GROUP)
    }

    /// What all groups of this node use.
    pub(crate) fn context(&self) -> &NodeContext {
        self.manager.context()
    }
}
