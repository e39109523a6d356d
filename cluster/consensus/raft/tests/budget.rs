//! A replica purges what is over the journal's budget, but never past its checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::storage::RaftStateMachine as _;
use tokio::time::{sleep, timeout};

use super::confirmation::{KEY, PATIENCE};
use super::full_disk::{Counter, write};
use super::initial_members::open_journal;
use super::no_peers;
use super::trio::{Trio, soon};
use crate::raft::{RaftSettings, Replica, ReplicaOptions};

#[tokio::test(flavor = "multi_thread")]
async fn idle_journal_purges_log_up_to_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let (journal, machine) = (open_journal(&dir), Arc::new(Counter::default()));
    let opened = Replica::open(ReplicaOptions {
        guards: Default::default(),
        group: KEY.group,
        replica: KEY.replica,
        journal: Arc::clone(&journal),
        peers: no_peers(1),
        machine: machine.clone(),
        settings: RaftSettings::default(),
        keep_log_bytes: 1 << 20,
        initial_members: Some(BTreeMap::from([(KEY.replica, 1)])),
    });
    let replica = opened.await.unwrap();
    write(&replica).await;
    let fill = async || {
        for _ in 0..20 {
            replica.writer.write(&vec![0_u8; 10_000]).await.unwrap();
        }
        replica.checkpointer.checkpoint().await.unwrap();
    };
    fill().await;
    let durable = replica.handle.log.bounds().1;
    machine.is_full.store(true, Ordering::SeqCst);
    fill().await;
    assert_eq!(replica.handle.log.bounds().0, 0);

    let purged = async {
        while replica.handle.log.bounds().0 == 0 {
            journal.rest_if_quiet();
            replica.checkpointer.checkpoint().await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, purged).await.unwrap();
    assert_eq!(replica.handle.log.bounds().0, durable);
    replica.close().await.unwrap();
}

/// An idle replica that has sent a snapshot purges its entire log on request.
#[tokio::test(flavor = "multi_thread")]
async fn purge_until_on_idle_replica_after_snapshot() {
    let trio = Trio::start().await;
    let leader = &trio.replicas[0];
    let sent =
        (leader.handle.raft).with_state_machine(|state| Box::pin(async { drop(state.get_snapshot_builder().await) }));
    sent.await.unwrap();
    soon(async {
        while !leader.checkpointer.purge_until(2) {
            leader.checkpointer.checkpoint().await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    trio.close().await;
}
