//! Commands and reads of policies and usage in one group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use tokio::time::{sleep, timeout};
use weir_consensus::peer::{Method, Status};
use weir_protocol::{Consistency, Fault, StreamName, Timestamp};
use weir_storage::retention::{self, Command, GroupPolicies, Sweep, Usage, UsageQuery};
use weir_storage::{Op, Outcome, Storage, StorageError};

use super::failover::{NOT_SERVING, plain_reply};
use super::{Group, mixed_up};
use crate::codec::Malformed;
use crate::limits::{READ_TIMEOUT, SWEPT_PER_COMMAND};
use crate::write::SWITCHING;

const AWAITED_RELEASES: usize = 1 << 16;
const RELEASE_PAUSE: Duration = Duration::from_millis(50);
const RELEASE_PATIENCE: Duration = Duration::from_secs(10);

impl Group {
    /// Proposes a command. Returns whether it installed policies.
    pub(crate) async fn propose_retention(&self, command: Command) -> Result<bool, Fault> {
        match self.propose(Op::Retention(command)).await? {
            Outcome::Retention { installed } => Ok(installed),
            Outcome::If(Err(_)) => Err(SWITCHING),
            other => Err(mixed_up(&other)),
        }
    }

    /// Waits until the sources in other groups know of the forks that are deleted in these. Gives up after a while: a source
    /// whose group cannot be told can be neither erased nor backed up.
    pub(crate) async fn await_releases(groups: Vec<Arc<Self>>) {
        let outbox = |store: &dyn Storage| {
            store
                .replica()
                .map_or(Ok(Vec::new()), |store| store.outbox(AWAITED_RELEASES))
        };
        let delivered = groups.into_iter().map(|group| async move {
            let mut left = group.read_after_barrier(outbox).await.unwrap_or_default();
            while !left.is_empty() {
                sleep(RELEASE_PAUSE).await;
                let queued = group.read_store(outbox).await.unwrap_or_default();
                let queued = BTreeSet::from_iter(queued.iter().map(|release| release.fork_id));
                left.retain(|release| queued.contains(&release.fork_id));
            }
        });
        let _ = timeout(RELEASE_PATIENCE, join_all(Vec::from_iter(delivered))).await;
    }

    /// Frees now what only deleted forks had kept. A delete leaves that to the next sweep, by queueing it for the time 0.
    pub(crate) async fn free_unpinned(&self) -> Result<(), Fault> {
        let due = |store: &dyn Storage| retention::due(store, Timestamp::default(), SWEPT_PER_COMMAND as usize);
        loop {
            let names = self.read_after_barrier(due).await?;
            let sweep = |name: &StreamName| Sweep {
                stream: name.to_string(),
                ..Sweep::default()
            };
            let command = Command {
                install: None,
                scan: 0,
                sweeps: names.iter().map(sweep).collect(),
            };
            if !names.is_empty() {
                self.propose_retention(command).await?;
            }
            if names.len() < SWEPT_PER_COMMAND as usize {
                return Ok(());
            }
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
