//! Finds the group of a stream, and finds it again when a split has taken the stream's slot.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::Instant;
use weir_budget::Client;
use weir_protocol::reason::FaultReason;
use weir_protocol::{AsFault, Consistency, Fault, StreamName, slot};
use weir_storage::command::{Command, Operation, Reply};
use weir_storage::features::split::WRONG_GROUP;

use super::ReplicaManager;
use crate::base::background::{Duty, Supervisor};
use crate::base::limits::{REROUTE_PAUSE, REROUTE_TIMEOUT};
use crate::replication::group::{Group, NodeContext, Routing};

/// Finds groups by the routing table.
pub(crate) struct Router {
    routing: Routing,
    manager: Arc<ReplicaManager>,
}

/// This node has not received the cluster's state yet.
pub(crate) const NO_GROUP: Fault = FaultReason::NoGroup.fault();

/// The deadline of a request that waits for a split. It is set at the first refusal.
#[derive(Default)]
pub(crate) struct RerouteDeadline(Option<Instant>);

impl Router {
    pub(crate) fn new(routing: Routing, manager: Arc<ReplicaManager>) -> Self {
        Self { routing, manager }
    }

    /// All groups that this node knows. A request that must cover every slot uses [`Self::on_all`].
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
        supervisor.spawn_for_leaders(duty.on_ticks(), move || manager.groups(), round);
    }

    /// The group of a stream, as far as this node knows.
    pub(crate) fn group(&self, name: &StreamName) -> Result<Arc<Group>, Fault> {
        self.owner(slot::of_name(name.as_str()))
    }

    /// The group of a subscription, or of anything else that a control path names, as far as this node knows.
    pub(crate) fn control_group(&self, path: &str) -> Result<Arc<Group>, Fault> {
        self.owner(slot::of_control_path(path))
    }

    fn owner(&self, slot: u16) -> Result<Arc<Group>, Fault> {
        let id = self.routing.owner(slot).ok_or(NO_GROUP)?;
        self.manager.group(id).ok_or(NO_GROUP)
    }

    /// Runs `attempt` on the group of a stream: see [`Self::on_slot`].
    pub(crate) fn on<T, E: AsFault, F: Future<Output = Result<T, E>>>(
        &self,
        name: &StreamName,
        attempt: impl Fn(Arc<Group>) -> F,
    ) -> impl Future<Output = Result<T, E>> {
        self.on_slot(slot::of_name(name.as_str()), attempt)
    }

    /// Proposes an operation to the group of a stream.
    pub(crate) fn propose<O: Operation>(
        &self,
        client: &Client,
        name: &StreamName,
        operation: O,
    ) -> impl Future<Output = O::Output> {
        self.propose_to(client, slot::of_name(name.as_str()), operation)
    }

    /// Proposes an operation to the group of a slot. Not an `async fn`, whose future would hold the operation.
    pub(crate) fn propose_to<O: Operation>(
        &self,
        client: &Client,
        slot: u16,
        operation: O,
    ) -> impl Future<Output = O::Output> {
        let command = operation.into();
        async move { O::output(self.reply_to(client, slot, &command).await) }
    }

    pub(super) fn reply_to(
        &self,
        client: &Client,
        slot: u16,
        command: &Command,
    ) -> impl Future<Output = Result<Reply, Fault>> {
        self.on_slot(slot, move |group| async move {
            group.writer.propose_at(client, command, None).await
        })
    }

    /// Runs `attempt` on the slot's group, and again on its next owner if it is refused with [`WRONG_GROUP`]. A write gets that
    /// refusal from the group's log, so it was not applied there, and never will be.
    pub(crate) async fn on_slot<T, E: AsFault, F: Future<Output = Result<T, E>>>(
        &self,
        slot: u16,
        attempt: impl Fn(Arc<Group>) -> F,
    ) -> Result<T, E> {
        let mut deadline = RerouteDeadline::default();
        loop {
            let group = self.owner(slot)?;
            let id = group.id();
            let result = attempt(group).await;
            if !FaultReason::WrongGroup.failed(&result) {
                return result;
            }
            drop(result);
            Box::pin(self.await_owner(slot, id, &mut deadline)).await?;
        }
    }

    /// Waits for a new routing table, or for a moment: an aborted split gives its slots back without one.
    pub(crate) async fn await_table(&self, deadline: &mut RerouteDeadline) -> Result<(), Fault> {
        let now = Instant::now();
        let give_up_at = *deadline.0.get_or_insert_with(|| Instant::now() + REROUTE_TIMEOUT);
        if now >= give_up_at {
            return Err(WRONG_GROUP);
        }
        let _ = tokio::time::timeout(REROUTE_PAUSE, self.routing.changed()).await;
        Ok(())
    }

    /// Waits until another attempt for a slot may succeed, after this group has refused one.
    async fn await_owner(&self, slot: u16, refusing: u64, deadline: &mut RerouteDeadline) -> Result<(), Fault> {
        while self.owner(slot)?.id() == refusing {
            self.await_table(deadline).await?;
            // A write that is certain to be refused would only fill the log.
            if !self.owner(slot)?.reader.has_lost(slot) {
                break;
            }
        }
        Ok(())
    }

    /// Runs `attempt` on all groups, and repeats it until the groups confirm that together they owned every slot.
    pub(crate) async fn on_all<T, E: AsFault, F: Future<Output = Result<T, E>>>(
        &self,
        client: &Client,
        consistency: Consistency,
        attempt: impl Fn(Vec<Arc<Group>>) -> F,
    ) -> Result<T, E> {
        let mut deadline = RerouteDeadline::default();
        loop {
            let table = self.routing.now();
            let groups: Option<Vec<_>> = table.groups.keys().map(|id| self.manager.group(*id)).collect();
            let groups = groups.filter(|groups| !groups.is_empty()).ok_or(NO_GROUP)?;
            let result = match attempt(groups.clone()).await {
                Ok(value) => match confirm(client, &groups, table.version, consistency).await {
                    Ok(()) => Ok(value),
                    Err(fault) => Err(fault.into()),
                },
                failed => failed,
            };
            if !FaultReason::WrongGroup.failed(&result) {
                return result;
            }
            drop(result);
            self.await_table(&mut deadline).await?;
        }
    }

    /// The context that all groups of this node share.
    pub(crate) fn context(&self) -> &NodeContext {
        self.manager.context()
    }
}

async fn confirm(
    client: &Client,
    groups: &[Arc<Group>],
    table_version: u64,
    consistency: Consistency,
) -> Result<(), Fault> {
    let confirmed = Vec::from_iter(
        groups
            .iter()
            .map(|group| group.reader.require_slots(client, table_version, consistency)),
    );
    try_join_all(confirmed).await.map(drop)
}
