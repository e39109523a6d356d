//! Which nodes respond, according to recent calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::limits::{FULL_FOR, SILENCE_TIMEOUT};

/// A node's health, as the result of a call shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// It responded.
    Up,
    /// It may be slow or cut off.
    Unknown,
    /// Its process has ended.
    Down,
}

/// The state of a node that does not respond.
#[derive(Debug)]
struct Silence {
    since: Instant,
    is_absent: bool,
}

/// The nodes that do not respond. A node that was never called counts as responding.
#[derive(Debug, Default)]
pub struct Reachability {
    silent: Mutex<BTreeMap<u64, Silence>>,
    /// The nodes that respond, but say that they cannot write.
    stalled: Mutex<BTreeSet<u64>>,
    /// For each node, the process that responded last.
    processes: Mutex<BTreeMap<u64, u64>>,
    /// Notified when a connection to another node breaks.
    broken: Arc<Notify>,
    /// Whether this node is shutting down.
    is_ending: AtomicBool,
    /// By node: when it last refused entries or a snapshot for lack of disk space.
    full: Mutex<BTreeMap<u64, Instant>>,
}

impl Reachability {
    fn silent(&self) -> MutexGuard<'_, BTreeMap<u64, Silence>> {
        self.silent.lock()
    }

    /// Notified when a connection to another node breaks.
    pub fn broken(&self) -> Arc<Notify> {
        Arc::clone(&self.broken)
    }

    /// Records the result of a call to a node that was sent at `asked`.
    pub fn note(&self, node: u64, asked: Instant, response: Health) {
        let mut silent = self.silent();
        if response == Health::Up {
            silent.remove(&node);
        } else {
            let since = silent.get(&node).map_or(asked, |silence| silence.since);
            let is_absent = response == Health::Down;
            silent.insert(node, Silence { since, is_absent });
        }
    }

    /// Records the process that responded for a node. Returns whether it has replaced another one, which must have ended.
    pub fn is_restarted(&self, node: u64, process: u64) -> bool {
        let mut processes = self.processes.lock();
        let previous = processes.insert(node, process);
        previous.is_some_and(|previous| previous != process)
    }

    /// Whether the last call showed that the node's process has ended.
    pub(crate) fn is_absent(&self, node: u64) -> bool {
        self.silent().get(&node).is_some_and(|silence| silence.is_absent)
    }

    /// Marks this node as shutting down. From now on it waits for no node whose process has ended, because it will not see
    /// that node return.
    pub fn end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// Whether this node is shutting down.
    pub fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }

    /// Whether this node is shutting down, and so many of these nodes' processes have ended that they cannot elect a
    /// leader.
    pub fn is_majority_gone(&self, nodes: impl IntoIterator<Item = u64>) -> bool {
        self.is_ending() && lacks_majority(nodes, |node| self.is_absent(node))
    }

    /// Whether the node responded to the last call.
    pub fn responds(&self, node: u64) -> bool {
        !self.silent().contains_key(&node)
    }

    /// Whether the node has been silent for too long to be merely slow.
    pub fn is_silent(&self, node: u64) -> bool {
        self.is_silent_for(node, SILENCE_TIMEOUT)
    }

    /// Records whether a node says that it cannot write.
    pub fn note_stalled(&self, node: u64, is_stalled: bool) {
        let mut stalled = self.stalled.lock();
        if is_stalled {
            stalled.insert(node);
        } else {
            stalled.remove(&node);
        }
    }

    /// Whether the node has said in its last response that it cannot write.
    pub fn is_stalled(&self, node: u64) -> bool {
        self.stalled.lock().contains(&node)
    }

    /// Records that a node refused replication for lack of disk space.
    pub(crate) fn note_full(&self, node: u64) {
        self.full.lock().insert(node, Instant::now());
    }

    /// Whether some of `nodes` have lately refused entries for lack of space, and the others that respond are no majority.
    pub fn is_majority_full(&self, nodes: impl Iterator<Item = u64> + Clone) -> bool {
        let is_any_full = nodes.clone().any(|node| self.is_full(node));
        is_any_full && lacks_majority(nodes, |node| self.is_full(node) || self.is_silent(node))
    }

    /// Whether the node has lately refused entries for lack of space.
    pub fn is_full(&self, node: u64) -> bool {
        self.full.lock().get(&node).is_some_and(|at| at.elapsed() < FULL_FOR)
    }

    /// Whether the node has not responded for at least this long.
    pub fn is_silent_for(&self, node: u64, time: std::time::Duration) -> bool {
        let silent = self.silent();
        let silence = silent.get(&node);
        silence.is_some_and(|silence| silence.since.elapsed() >= time)
    }

    /// Whether so many of these nodes are silent that a group with a replica on each has no leader.
    pub fn is_majority_silent(&self, nodes: impl IntoIterator<Item = u64>) -> bool {
        lacks_majority(nodes, |node| self.is_silent(node))
    }
}

fn lacks_majority(nodes: impl IntoIterator<Item = u64>, is_missing: impl Fn(u64) -> bool) -> bool {
    let mut missing = 0_usize;
    let mut all = 0;
    for node in nodes {
        all += 1;
        if is_missing(node) {
            missing += 1;
        }
    }
    missing > 0 && (all - missing) * 2 <= all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn majority_is_silent_after_timeout() {
        let reachability = Reachability::default();
        let begin = Instant::now();
        assert!(reachability.responds(2) && !reachability.is_majority_silent([1]));
        reachability.note(2, begin, Health::Unknown);
        reachability.note(3, begin, Health::Unknown);
        assert!(!reachability.responds(2) && !reachability.is_silent(2));
        tokio::time::advance(SILENCE_TIMEOUT).await;
        reachability.note(3, Instant::now(), Health::Unknown);
        assert!(reachability.is_majority_silent([1, 2, 3]) && reachability.is_majority_silent([1, 2]));
        assert!(!reachability.is_majority_silent([1, 2, 4]) && !reachability.is_majority_silent([1, 2, 3, 4, 5]));
        reachability.note(3, Instant::now(), Health::Up);
        assert!(!reachability.is_majority_silent([1, 2, 3]));
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_does_not_wait_for_ended_processes() {
        let reachability = Reachability::default();
        let begin = Instant::now();
        reachability.note(2, begin, Health::Down);
        reachability.note(3, begin, Health::Unknown);
        assert!(reachability.is_absent(2) && !reachability.is_majority_gone([1, 2]));
        reachability.end();
        assert!(reachability.is_majority_gone([1, 2]) && !reachability.is_majority_gone([1, 2, 3]));
        reachability.note(3, begin, Health::Down);
        assert!(reachability.is_majority_gone([1, 2, 3]) && !reachability.is_majority_silent([1, 2, 3]));
    }

    #[test]
    fn restart_is_reported_once() {
        let reachability = Reachability::default();
        let seen = [7, 7, 8, 8].map(|process| reachability.is_restarted(2, process));
        assert_eq!(seen, [false, false, true, false]);
    }
}
