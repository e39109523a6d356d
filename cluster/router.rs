//! Finds the group of a stream.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt as _;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;
use weir_protocol::{Fault, StreamName};

use crate::control::ReplicaManager;
pub(crate) use crate::group::mixed_up;
use crate::group::{Group, NodeContext};
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::routing::Routing;

/// Finds groups by the routing table.
pub(crate) struct Router {
    routing: Routing,
    manager: Arc<ReplicaManager>,
}

/// This node has not received the cluster's state yet.
pub(crate) const NO_GROUP: Fault = Fault::Unavailable("this node does not know the cluster yet");

impl Router {
    pub(crate) fn new(routing: Routing, manager: Arc<ReplicaManager>) -> Self {
        Self { routing, manager }
    }

    /// All groups that this node knows.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        self.manager.groups()
    }

    /// Keeps a task of `work` running for each group that this node leads, so that one without a majority delays no other.
    /// A task that ends is started again a second later.
    pub(crate) async fn for_each_led_group<F>(&self, work: impl Fn(Arc<Group>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (mut tasks, mut busy) = (JoinSet::new(), BTreeSet::new());
        loop {
            sleep(HOUSEKEEPING_INTERVAL).await;
            while let Some(ended) = tasks.try_join_next() {
                busy.retain(|group| ended.as_ref().is_ok_and(|ended| ended != group));
            }
            for group in self.groups() {
                let id = group.id();
                if group.leads() && busy.insert(id) {
                    tasks.spawn(work(group).map(move |()| id));
                }
            }
        }
    }

    /// Notified when an outbox may have a release for another group.
    pub(crate) fn releases(&self) -> &Notify {
        &self.manager.context().releases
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
