//! What a replica knows of its group's history, and whether it has left it.
//!
//! Raft assumes that no replica forgets. If some do, a leader may lack committed entries, and openraft would let a follower
//! keep its state and take the other entries on top. So every request of a leader is checked against the last committed entry.
//! The bounds of recent terms outlive their entries, so that a snapshot can be checked too. They are stored with the vote.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{Notify, Semaphore};
use weir_journal::{Callback, Journal, MAX_VOTE_BYTES, ReplicaKey, SubmitError};
use weir_mutant::Mutant;
use weir_proto::raft as pb;

/// What a node's replicas share to guard their histories.
pub struct Guards {
    /// Notified when a replica has diverged.
    pub diverged: Notify,
    /// Held while a state is hashed, or a leader takes the view for that.
    pub hashing: Semaphore,
    /// Notified when [`Self::has_proposed`] becomes true.
    pub first_proposal: Notify,
    has_proposed: AtomicBool,
    leader_tag: AtomicU32,
}

impl Guards {
    /// Whether any replica has proposed a command as a leader.
    pub fn has_proposed(&self) -> bool {
        self.has_proposed.load(Ordering::Relaxed)
    }

    /// Records that.
    pub fn note_proposal(&self) {
        self.has_proposed.store(true, Ordering::Relaxed);
        self.first_proposal.notify_one();
    }

    /// Sets what tells this run's leaders from those of other runs. It must be 0 until all nodes understand tags.
    pub fn set_leader_tag(&self, tag: u32) {
        self.leader_tag.store(tag, Ordering::Relaxed);
    }

    pub(super) fn leader_tag(&self) -> u32 {
        self.leader_tag.load(Ordering::Relaxed)
    }
}

impl Default for Guards {
    fn default() -> Self {
        Self {
            diverged: Notify::new(),
            hashing: Semaphore::new(1),
            first_proposal: Notify::new(),
            has_proposed: AtomicBool::new(false),
            leader_tag: AtomicU32::new(0),
        }
    }
}

/// One replica's knowledge of its group's history.
pub(super) struct History {
    journal: Arc<Journal>,
    key: ReplicaKey,
    /// Locked while it is submitted, so that the journal gets the versions in order.
    stored: Mutex<pb::StoredVote>,
    committed: Mutex<Option<pb::LogId>>,
    /// Mirrors [`pb::StoredVote::divergence`], which every request needs.
    has_diverged: AtomicBool,
    /// The term with which the last recovery began. Leaders and logs of earlier terms count for nothing.
    first_term: AtomicU64,
}

pub(super) fn log_id(id: weir_journal::LogId) -> pb::LogId {
    let leader = pb::LeaderId {
        term: id.leader.term,
        replica: id.leader.node,
    };
    pb::LogId {
        leader: Some(leader),
        index: id.index,
    }
}

fn stored_vote(journal: &Journal, key: ReplicaKey) -> pb::StoredVote {
    // A vote that cannot be decoded fails the opening of the replica.
    let decoded = journal.state(key).vote.map(pb::StoredVote::decode);
    decoded.and_then(Result::ok).unwrap_or_default()
}

/// Whether a replica that is not open has left its group's history.
pub fn has_diverged(journal: &Journal, key: ReplicaKey) -> bool {
    !stored_vote(journal, key).divergence.is_empty()
}

/// The last entry in the log of a replica, whether or not it is open.
pub fn last_entry(journal: &Journal, key: ReplicaKey) -> Option<pb::LogId> {
    journal.state(key).last.map(log_id)
}

/// The last entry that a replica knows to be committed, whether or not it is open.
pub fn last_committed(journal: &Journal, key: ReplicaKey) -> Option<pb::LogId> {
    let state = journal.state(key);
    let known = [state.committed, state.last_purged].into_iter().flatten();
    known.max_by_key(|id| id.index).map(log_id)
}

/// Sorts entries of one log, and keeps the first and the last of each leader.
fn bounds_of(mut ids: Vec<pb::LogId>) -> Vec<pb::LogId> {
    ids.sort_by_key(|id| id.index);
    let mut bounds = Vec::new();
    for term in ids.chunk_by(|one, next| one.leader == next.leader) {
        bounds.extend(term.first());
        bounds.extend(term.last());
    }
    bounds.dedup();
    bounds
}

impl History {
    pub(super) fn open(journal: Arc<Journal>, key: ReplicaKey) -> Self {
        let stored = stored_vote(&journal, key);
        let state = journal.state(key);
        let history = Self {
            journal,
            key,
            has_diverged: AtomicBool::new(!stored.divergence.is_empty()),
            stored: Mutex::new(stored),
            committed: Mutex::default(),
            first_term: AtomicU64::default(),
        };
        history.note_committed(state.last_purged.map(log_id));
        history.note_committed(state.committed.map(log_id));
        history
    }

    /// Changes the stored record, and submits it. Without a vote there is no record yet, and `done` is dropped.
    fn save(&self, change: impl FnOnce(&mut pb::StoredVote), done: Callback) -> Result<(), SubmitError> {
        let mut stored = self.stored.lock();
        change(&mut stored);
        self.has_diverged
            .store(!stored.divergence.is_empty(), Ordering::Release);
        while stored.encoded_len() > MAX_VOTE_BYTES && !stored.term_bounds.is_empty() {
            stored.term_bounds.remove(0);
        }
        if stored.leader.is_none() {
            return Ok(());
        }
        self.journal.save_vote(self.key, stored.encode_to_vec().into(), done)
    }

    /// As [`Self::save`], without waiting. After a failure, the change is saved with the next vote.
    fn save_lazily(&self, change: impl FnOnce(&mut pb::StoredVote)) {
        let _ = self.save(change, Box::new(|_| {}));
    }

    pub(super) fn save_vote(&self, vote: pb::Vote, done: Callback) -> Result<(), SubmitError> {
        let change = |stored: &mut pb::StoredVote| {
            stored.leader = vote.leader;
            stored.committed = vote.committed;
        };
        self.save(change, done)
    }

    /// The term and the tagged replica that this one has voted for.
    pub(super) fn voted_for(&self) -> (u64, u64) {
        let leader = self.stored.lock().leader.unwrap_or_default();
        (leader.term, leader.replica)
    }

    pub(super) fn note_committed(&self, id: Option<pb::LogId>) {
        let mut committed = self.committed.lock();
        if id.map(|id| id.index) > committed.map(|id| id.index) {
            *committed = id;
        }
    }

    pub(super) fn committed(&self) -> Option<pb::LogId> {
        *self.committed.lock()
    }

    /// Keeps the bounds of the terms that a purge up to `upto` drops. Must precede the purge.
    pub(super) fn note_purge(&self, upto: weir_journal::LogId) {
        let mut known = self.stored.lock().term_bounds.clone();
        known.extend(self.journal.state(self.key).last_purged.map(log_id));
        // A snapshot may replace entries that were never committed.
        if self.journal.leader_at(self.key, upto.index) == Some(upto.leader) {
            known.extend(self.bounds_in_log(upto.index));
        }
        known.push(log_id(upto));
        let mut bounds = bounds_of(known);
        // The journal keeps the purge point, which would change the record with every purge.
        if matches!(bounds[..], [.., first, last] if first.leader == last.leader) {
            bounds.pop();
        }
        if bounds != self.stored.lock().term_bounds {
            self.save_lazily(|stored| stored.term_bounds = bounds);
        }
        self.note_committed(Some(log_id(upto)));
    }

    /// Adds the bounds that came with a snapshot whose last entry has this index.
    pub(super) fn note_snapshot(&self, mut bounds: Vec<pb::LogId>, index: u64) {
        bounds.retain(|id| id.index <= index);
        self.save_lazily(|stored| {
            bounds.append(&mut stored.term_bounds);
            stored.term_bounds = bounds_of(bounds);
        });
    }

    /// The bounds of the terms in the log, up to the index `until`.
    fn bounds_in_log(&self, until: u64) -> Vec<pb::LogId> {
        let leader_at = |index| self.journal.leader_at(self.key, index);
        let mut bounds = Vec::new();
        let Some(mut first) = self.journal.state(self.key).first_index else {
            return bounds;
        };
        while first <= until
            && let Some(leader) = leader_at(first)
        {
            let mut last = first;
            let mut limit = until;
            while last < limit {
                let middle = last + (limit - last).div_ceil(2);
                if leader_at(middle) == Some(leader) {
                    last = middle;
                } else {
                    limit = middle - 1;
                }
            }
            bounds.extend([first, last].map(|index| log_id(weir_journal::LogId { leader, index })));
            first = last + 1;
        }
        bounds
    }

    /// The first and the last entry of each recent term, purged or not.
    pub(super) fn term_bounds(&self) -> Vec<pb::LogId> {
        let state = self.journal.state(self.key);
        let mut known = self.bounds_in_log(state.last.map_or(0, |last| last.index));
        known.extend(state.last_purged.map(log_id));
        known.extend(self.stored.lock().term_bounds.iter());
        bounds_of(known)
    }

    pub(super) fn committed_bounds(&self) -> pb::CommittedBounds {
        let committed = self.committed();
        let mut entries = self.term_bounds();
        entries.retain(|id| committed.is_some_and(|committed| id.index < committed.index));
        entries.extend(committed);
        pb::CommittedBounds { entries }
    }

    /// Checks a request of a leader, with some entries of that leader's log. Returns why the replica has diverged, if it has.
    pub(super) fn find_conflict<'a>(
        &self,
        vote: &pb::Vote,
        mut entries: impl Iterator<Item = &'a pb::LogId>,
    ) -> Option<String> {
        // Read before the vote. Whoever has committed this entry has no later vote, so every leader from that vote on has it.
        let committed = self.committed()?;
        let leader = vote.leader?;
        let other = entries.find(|entry| entry.conflicts_with(&committed))?;
        if (leader.term, leader.replica) < self.voted_for() || weir_mutant::is(Mutant::IgnoreDivergence) {
            return None;
        }
        let (own_term, _) = committed.leader_rank();
        let (other_term, _) = other.leader_rank();
        Some(format!(
            "it has applied entry {} of term {own_term}, which its leader lacks: the leader has a conflicting entry \
             {} of term {other_term}",
            committed.index, other.index
        ))
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.has_diverged.load(Ordering::Acquire)
    }

    /// Why the replica has left its group's history. Empty if it has not.
    pub(super) fn divergence(&self) -> String {
        self.stored.lock().divergence.clone()
    }

    /// Sets [`Self::divergence`].
    pub(super) fn set_divergence(&self, cause: String) {
        self.save_lazily(|stored| stored.divergence = cause);
    }

    /// Forgets the history, as the state is about to be replaced by one that may conflict with it.
    pub(super) fn forget(&self) {
        self.save_lazily(|stored| {
            stored.divergence.clear();
            stored.term_bounds.clear();
        });
    }

    pub(super) fn begin_at_term(&self, term: u64) {
        self.first_term.fetch_max(term, Ordering::AcqRel);
    }

    /// Whether a term is from before the last recovery.
    pub(super) fn is_obsolete(&self, term: u64) -> bool {
        term < self.first_term.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use weir_journal::{Entry, LogId};

    use super::super::tests::initial_members::{KEY, open_journal};
    use super::*;

    fn id(term: u64, index: u64) -> pb::LogId {
        log_id(LogId::new(term, 1, index))
    }

    fn vote(term: u64) -> pb::Vote {
        pb::Vote {
            leader: id(term, 0).leader,
            committed: true,
        }
    }

    /// The entries have these terms, from index 0 on. The replica has voted in the last one.
    fn history_of(journal: &Arc<Journal>, terms: &[u64]) -> History {
        let entry = |(index, term): (u64, &u64)| Entry {
            id: LogId::new(*term, 1, index),
            payload: Bytes::from_static(&[0]),
        };
        for entry in (0..).zip(terms).map(entry) {
            journal.append(KEY, vec![entry], Box::new(|_| {})).unwrap();
        }
        let history = History::open(Arc::clone(journal), KEY);
        history
            .save_vote(vote(terms[terms.len() - 1]), Box::new(|_| {}))
            .unwrap();
        history
    }

    fn purge(history: &History, term: u64, index: u64) {
        let upto = LogId::new(term, 1, index);
        history.note_purge(upto);
        history.journal.purge(KEY, upto, Box::new(|_| {})).unwrap();
    }

    #[test]
    fn conflict_needs_a_current_leader_and_an_impossible_entry() {
        let dir = tempfile::tempdir().unwrap();
        let history = history_of(&open_journal(&dir), &[1, 2, 2, 2, 2, 2]);
        history.note_committed(Some(id(2, 4)));
        for (term, entry, conflicts) in [
            (3, id(2, 4), false),
            (3, id(1, 0), false),
            (3, id(3, 5), false),
            (3, id(3, 4), true),
            (3, id(3, 2), true),
            (3, id(1, 9), true),
            // A deposed leader may have anything.
            (1, id(1, 9), false),
        ] {
            let found = history.find_conflict(&vote(term), [entry].iter());
            assert_eq!(found.is_some(), conflicts, "{term} {entry:?}");
        }
    }

    #[test]
    fn bounds_and_divergence_outlive_purges_and_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let journal = open_journal(&dir);
        let history = history_of(&journal, &[1, 1, 1, 2, 4, 4, 4, 4, 4, 5]);
        let bounds = [id(1, 0), id(1, 2), id(2, 3), id(4, 4), id(4, 8), id(5, 9)];
        for (term, index) in [(1, 1), (4, 5), (4, 8), (5, 9)] {
            purge(&history, term, index);
            assert_eq!(history.term_bounds(), bounds, "after {index}");
        }
        history.set_divergence("a cause".to_owned());
        let reopened = History::open(Arc::clone(&journal), KEY);
        assert_eq!(reopened.term_bounds(), bounds);
        assert!(reopened.has_diverged() && has_diverged(&journal, KEY));
        // An older program finds its vote.
        assert_eq!(pb::Vote::decode(journal.state(KEY).vote.unwrap()), Ok(vote(5)));
    }

    #[test]
    fn snapshot_leaves_no_bounds_of_replaced_entries() {
        let dir = tempfile::tempdir().unwrap();
        let history = history_of(&open_journal(&dir), &[1, 2, 2]);
        purge(&history, 3, 7);
        history.note_snapshot(vec![id(1, 0), id(3, 1), id(3, 9)], 7);
        assert_eq!(history.term_bounds(), [id(1, 0), id(3, 1), id(3, 7)]);
    }

    #[test]
    fn oldest_bounds_give_way_to_the_record_limit() {
        let dir = tempfile::tempdir().unwrap();
        let history = history_of(&open_journal(&dir), &Vec::from_iter(1..=500));
        purge(&history, 500, 499);
        let bounds = history.term_bounds();
        assert!((50..500).contains(&bounds.len()) && bounds.ends_with(&[id(500, 499)]));
    }
}
