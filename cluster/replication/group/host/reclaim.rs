//! Returns the free space in a group's store to the disk, where all groups can use it.

use std::sync::Arc;

use weir_consensus::blocking::blocking;
use weir_consensus::raft::ReplicatedState as _;
use weir_storage::contract::Storage;
use weir_storage::{DiskPressure, Reclaimed, StorageError};

use super::Host;
use super::replica::LocalReplica;
use crate::base::limits::MAINTENANCE_PAUSE;

/// Returns free space to the disk, as far as the disk pressure calls for it.
pub(super) async fn reclaim(host: &Host, local: &Arc<LocalReplica>) -> Result<(), StorageError> {
    let disk = &host.context.disk;
    while host.is_current(local) && local.machine.store().replica().is_some() {
        let pressure = if disk.has_plenty() && !host.context.cold_tier.wants_space(disk) {
            DiskPressure::Low
        } else {
            DiskPressure::High
        };
        let store = local.machine.store();
        let now = tokio::time::Instant::now().into_std();
        match blocking(move || store.require_replica()?.reclaim(now, pressure)).await?? {
            Reclaimed::More => tokio::time::sleep(MAINTENANCE_PAUSE).await,
            Reclaimed::WorthRewriting => {
                let usage = local
                    .machine
                    .with_replica_store(|store| store.disk_usage())
                    .unwrap_or_default();
                let fits = || disk.has_room_for(2 * usage.live_bytes);
                return copy_if(host, local, fits, |store| store.require_replica()?.rewrite()).await;
            }
            // The last resort, and the only one on a file system without holes. Writes are refused by now anyway.
            Reclaimed::Done => {
                let is_full = || !disk.has_room();
                return copy_if(host, local, is_full, |store| store.require_replica()?.shrink()).await;
            }
        }
    }
    Ok(())
}

/// Replaces the store's file with a copy. A node copies one store at a time, as a copy needs space before it frees any.
async fn copy_if(
    host: &Host,
    local: &Arc<LocalReplica>,
    is_wanted: impl Fn() -> bool,
    copy: fn(&dyn Storage) -> Result<bool, StorageError>,
) -> Result<(), StorageError> {
    // A copy would read up to the damage in every round. The repair copies a damaged store, with pauses between its attempts.
    if !is_wanted() || local.machine.store().damage().is_some() {
        return Ok(());
    }
    let _shrinking = host.context.disk.shrinking.lock().await;
    if is_wanted() && host.is_current(local) && local.machine.is_in_place() {
        let machine = Arc::clone(&local.machine);
        blocking(move || machine.replace_file(copy)).await??;
    }
    Ok(())
}
