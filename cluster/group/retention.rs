//! Commands and reads of policies and usage in one group.

use bytes::Bytes;
use prost::Message as _;
use weir_protocol::{Consistency, Fault, StreamName, Timestamp};
use weir_storage::retention::{self, Command, GroupPolicies, Usage, UsageQuery};
use weir_storage::{Op, Outcome, Storage, StorageError};

use super::failover::{NOT_SERVING, plain_reply};
use super::{Group, mixed_up};
use crate::codec::Malformed;
use crate::limits::READ_TIMEOUT;
use crate::peer::{Method, Status};
use crate::write::SWITCHING;

impl Group {
    /// Proposes a command. Returns whether it installed policies.
    pub(crate) async fn propose_retention(&self, command: Command) -> Result<bool, Fault> {
        match self.propose(Op::Retention(command)).await? {
            Outcome::Retention { installed } => Ok(installed),
            Outcome::If(Err(_)) => Err(SWITCHING),
            other => Err(mixed_up(&other)),
        }
    }

    pub(crate) async fn policies(&self) -> Result<GroupPolicies, Fault> {
        let result = self.read_after_barrier(retention::policies).await;
        let remote = |_| self.ask(Method::Policies, &(), READ_TIMEOUT);
        self.with_failover(result, Consistency::Linearizable, remote).await
    }

    pub(super) async fn serve_policies(&self) -> (Status, Bytes) {
        plain_reply(self.read_after_barrier(retention::policies).await)
    }

    /// One page of usage.
    pub(crate) async fn usage(&self, query: &UsageQuery) -> Result<Usage, Fault> {
        let result = self.usage_local(query.clone()).await;
        let remote = |_| self.ask(Method::Usage, query, READ_TIMEOUT);
        self.with_failover(result, Consistency::Linearizable, remote).await
    }

    async fn usage_local(&self, query: UsageQuery) -> Result<Usage, Fault> {
        let local = self.readable(Consistency::Linearizable).await?.ok_or(NOT_SERVING)?;
        let now = local.now(&self.context.time);
        Ok(self
            .with_storage(&local, move |storage| storage.usage(&query, now))
            .await??)
    }

    pub(super) async fn serve_usage(&self, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        Ok(plain_reply(self.usage_local(UsageQuery::decode(body)?).await))
    }

    /// The revision of the local replica's policies.
    pub(crate) fn policy_revision(&self) -> Option<u64> {
        self.peek(retention::revision)
    }

    pub(crate) fn has_policy_scans(&self) -> bool {
        self.peek(retention::has_scans).unwrap_or_default()
    }

    pub(crate) fn due_sweeps(&self, now: Timestamp, limit: usize) -> Vec<StreamName> {
        self.peek(|storage| retention::due(storage, now, limit))
            .unwrap_or_default()
    }

    /// Reads a few entries of the local replica. An idle group must cost next to nothing, so this takes no thread of its own.
    fn peek<T>(&self, read: impl FnOnce(&dyn Storage) -> Result<T, StorageError>) -> Option<T> {
        read(&*self.serving()?.machine.store()).ok()
    }
}
