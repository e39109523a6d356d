//! Tests of replicas with simulated peers, lost files, and full or stalled disks.

mod budget;
mod confirmation;
pub(super) mod full_disk;
pub(super) mod initial_members;
mod invariants;
mod large_entries;
mod lost_files;
mod read_index;
mod recover;
mod rounds;
mod skipped_snapshot;
mod snapshot_loss;
mod stalled_disk;
mod trio;
mod two_snapshots;

use std::sync::Arc;

use crate::peer::{Network, Peers};

/// The peers of a node that knows no other.
fn no_peers(node: u64) -> Arc<Peers> {
    Arc::new(Peers::new(
        String::new(),
        node,
        Arc::default(),
        Network::Tcp,
        Arc::default(),
    ))
}
