//! Two nodes that exchange what their messages carry.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use weir_consensus::peer::PeerFilter as _;
use weir_journal::{Identity, Journal, Options, RealDisk, ReplicaKey};
use weir_meta::{ClusterId, NodeUuid};

use super::*;

struct Node {
    id: u64,
    standing: Arc<Standing>,
    journal: Arc<Journal>,
}

impl Node {
    fn start(id: u64, dir: &Path) -> Self {
        let mut options = Options::new(Identity {
            cluster: [1; 16],
            node: [2; 16],
        });
        options.segment_bytes = weir_journal::MIN_SEGMENT_BYTES;
        let (journal, _) = Journal::open(&dir.join("journal"), options, Arc::new(RealDisk)).unwrap();
        let journal = Arc::new(journal);
        let standing = Arc::new(Standing::default());
        let files = Files::new(Arc::new(RealDisk), dir.to_owned(), ClusterId(1), NodeUuid(id.into()));
        standing.load(id, Some(files));
        standing.change(|state| state.history = Some(0));
        standing.begin_run(fastrand::u64(..), &journal);
        Self { id, standing, journal }
    }

    async fn write(&self, frames: usize) {
        for _ in 0..frames {
            let (done, synced) = tokio::sync::oneshot::channel();
            let done = Box::new(|result| drop(done.send(result)));
            let key = ReplicaKey { group: 1, replica: 1 };
            self.journal.save_vote(key, "vote".into(), done).unwrap();
            synced.await.unwrap().unwrap();
        }
    }

    /// Whether `to` admits a message of this node.
    fn send(&self, to: &Self) -> bool {
        to.standing.admits(self.standing.describe(to.id).as_ref())
    }

    async fn stop(self) {
        self.standing.save().await;
    }

    fn isolation(&self) -> Option<Isolation> {
        self.standing.verdict().map(|verdict| verdict.isolation)
    }
}

fn dirs() -> [TempDir; 3] {
    [(); 3].map(|()| tempfile::tempdir().unwrap())
}

fn copy(from: &TempDir, to: &TempDir) {
    let copied = Command::new("cp").arg("-aT").args([from.path(), to.path()]).status();
    assert!(copied.unwrap().success());
}

#[tokio::test]
async fn restart_is_admitted_once_it_has_checked() {
    let [dir, witness_dir, _] = dirs();
    let witness = Node::start(2, witness_dir.path());
    for _ in 0..3 {
        let node = Node::start(1, dir.path());
        assert!(witness.send(&node) && node.send(&witness));
        node.write(3).await;
        assert!(node.send(&witness) && witness.send(&node));
        assert_eq!(node.isolation(), None);
        node.stop().await;
    }
    assert!(!Node::start(1, dir.path()).send(&witness));
}

/// It has overtaken its old position by then, and both nodes have restarted.
#[tokio::test]
async fn rollback_is_found_before_the_first_admitted_message() {
    let [dir, witness_dir, snapshot] = dirs();
    Node::start(1, dir.path()).stop().await;
    copy(&dir, &snapshot);
    let node = Node::start(1, dir.path());
    let witness = Node::start(2, witness_dir.path());
    node.write(5).await;
    assert!(node.send(&witness));
    witness.stop().await;

    let restored = Node::start(1, snapshot.path());
    let witness = Node::start(2, witness_dir.path());
    restored.write(50).await;
    assert!(!restored.send(&witness));
    assert!(!witness.send(&restored));
    assert_eq!(restored.isolation(), Some(Isolation::RolledBack));
    assert!(!restored.send(&witness) && restored.standing.require_serving().is_err());
    restored.stop().await;
    assert_eq!(Node::start(1, snapshot.path()).isolation(), Some(Isolation::RolledBack));
    assert_eq!(witness.isolation(), None);
}

#[tokio::test]
async fn other_history_is_refused_and_frozen_node_admits_nobody() {
    let [dir, other_dir, _] = dirs();
    let node = Node::start(1, dir.path());
    let other = Node::start(2, other_dir.path());
    assert!(node.standing.freeze(7) && !node.standing.freeze(8));
    assert!(!node.send(&other) && !other.send(&node) && !node.standing.admits(None));
    node.standing.thaw(8);
    assert!(node.standing.is_isolated());
    node.standing.thaw(7);
    assert!(node.send(&other) && other.send(&node) && node.standing.admits(None));

    other.standing.change(|state| state.history = Some(1 << 32));
    assert!(!node.send(&other) && !other.send(&node));
    node.standing.met_later.notified().await;
}

#[test]
fn standstill_outlasts_restart_and_vanished_driver() {
    let [dir, ..] = dirs();
    let node = Node::start(1, dir.path());
    node.standing.freeze(7);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(node.standing.save_standstill()).unwrap();
    node.standing.abandon(8);
    assert_eq!(node.isolation(), None);
    node.standing.abandon(7);
    assert_eq!(node.isolation(), Some(Isolation::Interrupted));
    drop(node);

    let node = Node::start(1, dir.path());
    assert_eq!(node.isolation(), Some(Isolation::Interrupted));
    assert!(node.standing.is_interrupted() && node.standing.freeze(9));
    node.standing.thaw(9);
    assert!(node.standing.is_isolated());
    node.standing.resume();
    assert!(!node.standing.is_isolated());
}

#[tokio::test]
async fn each_run_has_its_own_leader_tag_once_all_nodes_understand_tags() {
    let [dir, ..] = dirs();
    let mut tags = BTreeSet::new();
    for _ in 0..3 {
        let node = Node::start(1, dir.path());
        assert_eq!(node.standing.state.lock().leader_tag(), 0);
        node.standing.change(|state| state.rules.tags_leaders = true);
        assert!(tags.insert(node.standing.state.lock().leader_tag()));
        node.stop().await;
    }
}

/// It calls its own address, too. Its outdated state would refuse its own request to rejoin.
#[test]
fn node_is_not_among_its_callers() {
    let standing = Standing::at("own:1".to_owned());
    for address in ["a:1", "own:1", "", "b:1", "a:1"] {
        standing.note_caller(address);
    }
    assert_eq!(standing.callers(), ["b:1", "a:1"]);
}
