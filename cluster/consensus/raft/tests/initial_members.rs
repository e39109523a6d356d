//! A group starts in the log of each of its initial members.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use prost::Message as _;
use tempfile::TempDir;
use weir_journal::{Identity, Journal, LogId, MIN_SEGMENT_BYTES, Options, RealDisk, ReplicaKey};
use weir_proto::raft as pb;

use super::confirmation::PATIENCE;
use super::full_disk::Counter;
use super::no_peers;
use crate::raft::{RaftSettings, Replica, ReplicaOptions, ReplicaStatus};

pub(crate) const KEY: ReplicaKey = ReplicaKey { group: 1, replica: 5 };

pub(crate) fn open_journal(dir: &TempDir) -> Arc<Journal> {
    let mut options = Options::new(Identity {
        cluster: [1; 16],
        node: [2; 16],
    });
    options.segment_bytes = MIN_SEGMENT_BYTES;
    let (journal, _) = Journal::open(&dir.path().join("journal"), options, Arc::new(RealDisk)).unwrap();
    Arc::new(journal)
}

/// Opens the second of three initial members, or a replica that is not one.
pub(crate) async fn open(journal: &Arc<Journal>, is_first: bool) -> Arc<Replica> {
    let opened = Replica::open(ReplicaOptions {
        guards: Default::default(),
        group: KEY.group,
        replica: KEY.replica,
        journal: Arc::clone(journal),
        peers: no_peers(2),
        machine: Arc::new(Counter::default()),
        // No election is due during a test.
        settings: RaftSettings {
            heartbeat: PATIENCE,
            election_timeout: PATIENCE * 3,
        },
        keep_log_bytes: 1 << 20,
        initial_members: is_first.then(|| BTreeMap::from([(4, 1), (5, 2), (6, 3)])),
    });
    opened.await.unwrap()
}

/// The replica's status once openraft has reported the members.
pub(crate) async fn told(replica: &Replica) -> ReplicaStatus {
    let mut metrics = replica.handle.raft.metrics();
    let members = async {
        while replica.observer.status().members.is_empty() {
            metrics.changed().await.unwrap();
        }
    };
    tokio::time::timeout(PATIENCE, members).await.unwrap();
    replica.observer.status()
}

/// The situation when the only member that had started was lost before it replicated anything.
#[tokio::test(flavor = "multi_thread")]
async fn initial_member_writes_first_entry_despite_earlier_vote() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(&dir);
    let leader = Some(pb::LeaderId { term: 1, replica: 4 });
    let vote = pb::Vote {
        leader,
        committed: false,
    };
    let voted = journal.save_vote(KEY, vote.encode_to_vec().into(), Box::new(|_| {}));
    voted.unwrap();
    for _ in 0..2 {
        let replica = open(&journal, true).await;
        let status = told(&replica).await;
        assert_eq!(status.voters, [[4, 5, 6].into()]);
        assert_eq!(status.members, BTreeMap::from([(4, 1), (5, 2), (6, 3)]));
        assert_eq!((status.term, status.last_log), (1, 0));
        replica.close().await.unwrap();
        let state = journal.state(KEY);
        assert_eq!((state.last_purged, state.last), (None, Some(LogId::new(0, 4, 0))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn later_member_writes_no_first_entry() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(&dir);
    let replica = open(&journal, false).await;
    // openraft responds only after its start, and after all that it was asked before.
    assert!(!replica.handle.raft.is_initialized().await.unwrap());
    assert_eq!(replica.observer.status().members, BTreeMap::new());
    replica.close().await.unwrap();
    assert_eq!(journal.state(KEY).last, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn purged_log_gets_no_first_entry() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(&dir);
    let purged = LogId::new(1, 4, 3);
    journal.purge(KEY, purged, Box::new(|_| {})).unwrap();
    let store = crate::raft::log_store::LogStore::new(Arc::clone(&journal), KEY);
    store
        .write_first_entry(&BTreeMap::from([(4, 1), (5, 2)]))
        .await
        .unwrap();
    let state = journal.state(KEY);
    assert_eq!((state.last_purged, state.last), (Some(purged), Some(purged)));
}
