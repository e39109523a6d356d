//! A log of large entries is never read into memory at once.

use std::sync::Arc;

use futures_util::StreamExt as _;
use openraft::storage::RaftLogStorage as _;
use openraft::{EntryPayload, RaftLogReader as _};
use weir_journal::{Entry, Identity, Journal, LogId, Options, RealDisk, ReplicaKey};

use crate::raft::encode;
use crate::raft::log_store::LogStore;

#[tokio::test(flavor = "multi_thread")]
async fn open_omits_commands_and_apply_reads_lazily() {
    let (dir, key) = (tempfile::tempdir().unwrap(), ReplicaKey { group: 1, replica: 1 });
    let options = Options::new(Identity {
        cluster: [1; 16],
        node: [2; 16],
    });
    let journal = Arc::new(Journal::open(dir.path(), options, Arc::new(RealDisk)).unwrap().0);
    let payload = encode::command(&vec![7_u8; 3 << 20]).await.unwrap().0;
    let entry = |index| Entry {
        id: LogId::new(1, 1, index),
        payload: payload.clone(),
    };
    journal
        .append(key, (0..4).map(entry).collect(), Box::new(|_| {}))
        .unwrap();
    let mut log = LogStore::new(journal, key);

    log.omit_commands(true);
    let searched = log.try_get_log_entries(..).await.unwrap();
    assert!(
        searched.len() == 4
            && searched
                .iter()
                .all(|entry| matches!(entry.payload, EntryPayload::Blank))
    );

    let mut reader = log.clone();
    let mut entries = std::pin::pin!(reader.entries_stream(0..4).await);
    assert!(matches!(
        entries.next().await.unwrap().unwrap().payload,
        EntryPayload::Normal(_)
    ));
    // Entries that had been read ahead would survive this.
    log.truncate_after(Some(searched[1].log_id)).await.unwrap();
    assert_eq!(entries.count().await, 1);
}
