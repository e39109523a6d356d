//! openraft's storage suite, on the journal and on the meta group's state, which is the one that takes snapshots.

use std::sync::Arc;

use tempfile::TempDir;
use weir_consensus::raft::ReplicatedState;
use weir_consensus::raft::testing::run_storage_suite;
use weir_journal::{Identity, Journal, MIN_SEGMENT_BYTES, Options, RealDisk};
use weir_storage::RealFiles;

use super::{MetaGroupState, StateFile};

fn open() -> (TempDir, Journal, Arc<dyn ReplicatedState>) {
    let dir = tempfile::tempdir().unwrap();
    let mut options = Options::new(Identity {
        cluster: [1; 16],
        node: [2; 16],
    });
    options.segment_bytes = MIN_SEGMENT_BYTES;
    let (journal, _) = Journal::open(&dir.path().join("journal"), options, Arc::new(RealDisk)).unwrap();
    let file = StateFile {
        disk: Arc::new(RealDisk),
        files: Arc::new(RealFiles),
        dir: dir.path().join("meta"),
        file: "1.state".to_owned(),
    };
    let machine = MetaGroupState::open(Some(file)).unwrap();
    (dir, journal, Arc::new(machine))
}

#[tokio::test(flavor = "multi_thread")]
async fn openraft_storage_suite_passes() {
    run_storage_suite(open).await.unwrap();
}
