//! The slots that a group owns, which a split reduces. The routing table is only a hint: the store decides.

use bytes::Bytes;
use weir_budget::Client;
use weir_consensus::peer::{Method, Status};
use weir_protocol::{Consistency, Fault};
use weir_storage::contract::Storage;
use weir_storage::features::split::Ownership;
use weir_storage::{Moment, StorageError};

use super::Reader;
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::faults::{NOT_SERVING, plain_reply};
use crate::replication::group::scope::Scope;

impl Reader {
    /// Reads the local store linearizably, at the group's time, unless a split has moved the `scope` to another group.
    pub(crate) async fn read_in<T: Send + 'static>(
        &self,
        scope: Scope,
        read: impl FnOnce(&dyn Storage, Moment) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Fault> {
        let local = self.readable(Consistency::Linearizable).await?.ok_or(NOT_SERVING)?;
        let now = local.now(&self.host.context.time);
        let guarded = move |storage: &dyn Storage| scope.guard(storage, || Ok(read(storage, now)?));
        self.host.with_storage(&local, guarded).await?
    }

    /// Whether the local replica knows that the slot has moved to another group.
    pub(crate) fn has_lost(&self, slot: u16) -> bool {
        self.host
            .local()
            .is_some_and(|local| Scope::Slot(slot).check(&*local.machine.store()).is_err())
    }

    /// Fails unless the group still has all slots that this version of the routing table gives it.
    pub(crate) async fn require_slots(
        &self,
        client: &Client,
        table_version: u64,
        consistency: Consistency,
    ) -> Result<(), Fault> {
        let result = self.ownership(consistency).await;
        let remote = |_| self.remote.ask(client, Method::Ownership, &(), READ_TIMEOUT);
        self.with_failover(result, consistency, remote)
            .await?
            .check_all(table_version)
    }

    /// The slots of the local replica.
    pub(crate) async fn ownership(&self, consistency: Consistency) -> Result<Ownership, Fault> {
        let local = self.readable(consistency).await?.ok_or(NOT_SERVING)?;
        Ok(Ownership::clone(&local.machine.store().ownership()))
    }

    pub(crate) async fn serve_ownership(&self) -> (Status, Bytes) {
        plain_reply(self.ownership(Consistency::Linearizable).await)
    }
}
