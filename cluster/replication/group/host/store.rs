//! Reads of the local store, without a barrier.

use std::sync::Arc;

use weir_consensus::blocking::blocking;
use weir_protocol::Fault;
use weir_storage::StorageError;
use weir_storage::contract::{Replication, Storage};

use super::Host;
use super::replica::LocalReplica;
use crate::base::limits::READ_TIMEOUT;
use crate::base::work::{Wait, WorkKind, WorkProgress};
use crate::replication::group::faults::NOT_SERVING;

/// Reads a few entries of a store. An idle group must cost next to nothing, so this takes another thread only while the
/// store is being written. A read may wait for that write, and on a hung disk it would then stop the whole runtime.
pub(crate) async fn peek<T: Send + 'static>(
    store: Arc<dyn Storage>,
    read: impl FnOnce(&dyn Storage) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    if store.may_block() {
        blocking(move || read(&*store)).await?
    } else {
        read(&*store)
    }
}

impl Host {
    /// About the size of the local store, without its free pages. A copy takes as much, and a scrub reads as much.
    pub(crate) fn store_bytes(&self) -> u64 {
        let Some(local) = self.local() else {
            return 0;
        };
        let file_bytes = local
            .machine
            .path()
            .map_or(0, |path| self.context.disk.file_bytes(path));
        local.machine.with_replica_store(|store: &dyn Replication| {
            let usage = store.disk_usage().unwrap_or_default();
            // The file may have grown since its pages were counted.
            usage.live_bytes.max(file_bytes.saturating_sub(usage.reusable_bytes)) + store.memtable_bytes()
        })
    }

    /// Shows work of about this size on the group as waiting for its turn.
    pub(crate) fn queue_work(&self, kind: WorkKind, total_bytes: u64) -> WorkProgress {
        let progress = self.context.work.begin(kind, Some(self.id));
        progress.set(0, total_bytes);
        progress.wait(Wait::Turn);
        progress
    }

    /// Reads the local store without a read barrier.
    pub(crate) async fn read_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Storage) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Fault> {
        let local = self.local().ok_or(NOT_SERVING)?;
        Ok(self.with_storage(&local, read).await??)
    }

    /// Reads the local [`Replication`] without a read barrier. Returns the default if the backend has none.
    pub(crate) async fn read_replica_store<T: Default + Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Replication) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Fault> {
        self.read_store(|storage| storage.replica().map_or_else(|| Ok(T::default()), read))
            .await
    }

    /// Runs [`peek`] on the local replica, if that serves reads.
    pub(crate) async fn peek<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Storage) -> Result<T, StorageError> + Send + 'static,
    ) -> Option<T> {
        let store = self.serving()?.machine.store();
        peek(store, read).await.ok()
    }

    /// Runs `read` where it may block.
    pub(crate) async fn with_storage<T: Send + 'static>(
        &self,
        local: &LocalReplica,
        read: impl FnOnce(&dyn Storage) -> T + Send + 'static,
    ) -> Result<T, Fault> {
        let storage = local.machine.store();
        if !self.context.blocking_reads {
            return Ok(read(&*storage));
        }
        // Limits concurrent reads, so that slow ones do not take all threads: committed entries must still be applied.
        let acquire = Arc::clone(&self.context.reads).acquire_owned();
        let permit = match tokio::time::timeout(READ_TIMEOUT, acquire).await {
            Ok(Ok(permit)) => permit,
            _ => return Err(Fault::Overloaded),
        };
        let task = blocking(move || {
            // The read runs to its end even if its caller is gone, so the permit goes with it.
            let _permit = permit;
            read(&*storage)
        });
        task.await.map_err(|error| Fault::Storage(error.to_string()))
    }
}
