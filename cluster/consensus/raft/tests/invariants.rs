//! A wrong change reaches neither the log nor the state, and no later one does.

use std::sync::Arc;

use futures_util::stream;
use openraft::EntryPayload;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _, RaftStateMachine as _};

use super::full_disk::Counter;
use super::initial_members::{KEY, open_journal};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Entry, LeaderId, LogId, Vote};

fn entry(index: u64) -> Entry {
    Entry {
        log_id: LogId::new(LeaderId::decode(2, 1), index),
        payload: EntryPayload::Blank,
    }
}

fn vote(term: u64) -> Vote {
    Vote {
        leader_id: LeaderId::decode(term, 1),
        committed: true,
    }
}

async fn apply(state: &mut StateMachine, index: u64) -> std::io::Result<()> {
    state.apply(stream::iter([Ok((entry(index), None))])).await
}

/// Makes a change to a replica that has committed and applied the entries 0 to 2, and has made no checkpoint.
async fn assert_stops(
    invariant: &str,
    change: impl AsyncFnOnce(&mut LogStore, &mut StateMachine) -> std::io::Result<()>,
) {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(&dir);
    let mut log = LogStore::new(Arc::clone(&journal), KEY);
    let mut state = StateMachine::open(Arc::new(Counter::default()), log.clone()).unwrap();
    log.save_vote(&vote(2)).await.unwrap();
    log.blocking_append([0, 1, 2].map(entry)).await.unwrap();
    log.save_committed(Some(entry(2).log_id)).await.unwrap();
    state.catch_up().await.unwrap();
    let before = journal.state(KEY);

    let error = change(&mut log, &mut state).await.unwrap_err().to_string();
    assert!(error.contains(invariant), "{error}");
    assert_eq!(log.invariants.violation().unwrap().to_string(), error);
    let next = state.index() + 1;
    assert!(apply(&mut state, next).await.is_err());
    assert!(state.begin_checkpoint(0).await.is_err());
    assert!(log.save_vote(&vote(3)).await.is_err());
    assert_eq!(journal.state(KEY), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_changes_stop_the_replica() {
    assert_stops("apply in order", async |_, state| apply(state, 4).await).await;
    assert_stops("apply in order", async |_, state| apply(state, 2).await).await;
    assert_stops("never goes back", async |log, _| log.save_vote(&vote(1)).await).await;
    let first = entry(1).log_id;
    assert_stops("never truncated", async |log, _| log.truncate_after(Some(first)).await).await;
    assert_stops("never purged", async |log, _| log.purge(first).await).await;
    assert_stops("never durable", async |_, state| {
        apply(state, 3).await.unwrap();
        state.begin_checkpoint(0).await.map(drop)
    })
    .await;
}
