//! The synced entries of stopped nodes. They count towards majorities, and a restarted node must still have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use weir_journal::{Journal, Leader, ReplicaKey};

use super::{Checked, Violation, violated};
use crate::node::Machine;

/// The synced entries of the nodes that are down.
#[derive(Default)]
pub struct Durable(Mutex<State>);

#[derive(Default)]
struct State {
    /// All replicas ever seen, with their nodes. When a process ends, it may have closed some of them already.
    known: BTreeSet<(usize, ReplicaKey)>,
    /// By node and replica.
    kept: BTreeMap<(usize, ReplicaKey), Kept>,
    checked: u64,
    failure: Option<Violation>,
}

struct Kept {
    purged: Option<u64>,
    entries: BTreeMap<u64, Leader>,
    /// The index from which the log was truncated, and possibly rewritten, without a sync so far. From there on, a
    /// restarted node may have the old entries, none, or the new ones.
    cut_from: Option<u64>,
}

impl Kept {
    fn of(journal: &Journal, key: ReplicaKey) -> Self {
        let state = journal.state(key);
        let last = state.last.map_or(0, |last| last.index);
        let entries: BTreeMap<_, _> = (state.first_index.unwrap_or(last)..=last)
            .filter_map(|index| Some((index, journal.synced_leader_at(key, index)?)))
            .collect();
        let is_cut = |(index, leader): &(&u64, &Leader)| journal.leader_at(key, **index) != Some(**leader);
        Self {
            purged: state.last_purged.map(|purged| purged.index),
            cut_from: entries.iter().find(is_cut).map(|(index, _)| *index),
            entries,
        }
    }
}

impl Kept {
    /// The first entry that a reopened journal lost. It may have purged some entries since.
    fn lost(&self, purged: Option<u64>, found: impl Fn(u64) -> Option<Leader>) -> Option<(u64, Leader)> {
        let stays =
            |index: &u64| purged.is_none_or(|purged| purged < *index) && self.cut_from.is_none_or(|from| *index < from);
        let due = self.entries.iter().filter(|(index, _)| stays(index));
        let mut lost = due.filter(|(index, leader)| found(**index) != Some(**leader));
        lost.next().map(|(index, leader)| (*index, *leader))
    }
}

impl Durable {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// The violation found since the last call, if any.
    pub(super) fn failure(&self) -> Checked {
        self.state().failure.take().map_or(Ok(()), Err)
    }

    pub(super) fn checked(&self) -> u64 {
        self.state().checked
    }

    /// Records that a replica exists.
    pub(super) fn see(&self, node: usize, key: ReplicaKey) {
        self.state().known.insert((node, key));
    }

    /// Records the synced entries of a node, before its process ends.
    pub fn keep(&self, machine: &Machine) {
        // A node that is still opening already has a journal, which accepts entries.
        let Some(journal) = machine.steps.journal() else {
            return;
        };
        let State { known, kept, .. } = &mut *self.state();
        for (node, key) in known.iter().filter(|(node, _)| *node == machine.number) {
            kept.insert((*node, *key), Kept::of(&journal, *key));
        }
    }

    /// Forgets a node whose disk is lost.
    pub fn lose(&self, node: usize) {
        self.state().kept.retain(|(of, _), _| *of != node);
    }

    /// Checks that a reopened journal has everything that was synced.
    pub fn recovered(&self, node: usize, journal: &Arc<Journal>) {
        let mut state = self.state();
        let State {
            kept, checked, failure, ..
        } = &mut *state;
        for ((_, key), kept) in kept.iter().filter(|((of, _), _)| *of == node) {
            let purged = journal.state(*key).last_purged.map(|purged| purged.index);
            *checked += kept.entries.len() as u64;
            if let Some((index, leader)) = kept.lost(purged, |index| journal.leader_at(*key, index)) {
                let found = journal.leader_at(*key, index);
                let seen = format!("n{node} {key:?} had {index} of {leader:?}, and has {found:?} after its restart");
                failure.get_or_insert(violated("what was synced survives", seen));
            }
        }
    }

    /// Whether a node has an entry on disk, running or not.
    pub(super) fn has(&self, machine: &Machine, key: ReplicaKey, index: u64, leader: Leader) -> bool {
        if let Some(journal) = machine.steps.journal() {
            let purged = journal
                .state(key)
                .last_purged
                .is_some_and(|purged| index <= purged.index);
            return purged || journal.synced_leader_at(key, index) == Some(leader);
        }
        let state = self.state();
        let kept = state.kept.get(&(machine.number, key));
        kept.is_some_and(|kept| {
            kept.purged.is_some_and(|purged| index <= purged) || kept.entries.get(&index) == Some(&leader)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_lost_in_restart_is_found() {
        let leader = |term| Leader { term, node: 5 };
        let kept_with = |cut_from| Kept {
            purged: None,
            entries: BTreeMap::from([(1, leader(1)), (2, leader(1)), (3, leader(2))]),
            cut_from,
        };
        let kept = kept_with(None);
        let log = |terms: [u64; 4]| move |index: u64| terms.get(index as usize).map(|term| leader(*term));
        assert_eq!(kept.lost(None, log([0, 1, 1, 2])), None);
        assert_eq!(kept.lost(Some(2), log([0, 0, 0, 2])), None);
        assert_eq!(kept.lost(None, log([0, 1, 1, 3])), Some((3, leader(2))));
        assert_eq!(
            kept.lost(None, |index| (index < 3).then(|| leader(1))),
            Some((3, leader(2)))
        );
        // Entries after the truncation may be missing, but none before it.
        assert_eq!(kept_with(Some(3)).lost(None, log([0, 1, 1, 3])), None);
        assert_eq!(kept_with(Some(3)).lost(None, log([0, 1, 3, 3])), Some((2, leader(1))));
    }
}
