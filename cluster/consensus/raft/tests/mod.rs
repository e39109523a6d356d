//! Tests of replicas with simulated peers, lost files, full or stalled disks, and openraft's storage suite.

mod budget;
mod confirmation;
pub(super) mod full_disk;
pub(super) mod initial_members;
mod large_entries;
pub(crate) mod lost_files;
mod openraft_suite;
mod read_index;
mod rounds;
mod skipped_snapshot;
pub(crate) mod stalled_disk;
mod trio;
mod two_snapshots;

use std::sync::Arc;

use crate::peer::Peers;
use crate::platform::Network;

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
