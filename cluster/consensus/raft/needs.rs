//! Records who still needs the old entries of a replica's log: copies in progress, and members that are away or behind.
//! [`super::retention`] decides whether the entries stay for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::retention::{Allowance, Facts, last_purgeable, oldest_from};

const NOTHING_WANTED: u64 = u64::MAX;

/// Keeps the entries of a log for a copy, as far as there is room, until it is dropped.
pub struct LogHold(Arc<AtomicU64>);

impl LogHold {
    /// Gives up the entries up to `index`.
    pub fn advance(&self, index: u64) {
        self.0.fetch_max(index, Ordering::Relaxed);
    }
}

/// The needs for one replica's log.
pub(super) struct Needs {
    state: Mutex<State>,
    /// See [`Self::wanted_after`]. Every append request reads or writes it.
    wanted_after: AtomicU64,
}

#[derive(Default)]
struct State {
    /// The log is purged up to this index, or is about to be.
    begin: u64,
    allowance: Allowance,
    holds: Vec<Weak<AtomicU64>>,
    /// While this replica leads: for each member that has not responded yet, what was wanted when it was first missed.
    assumed: BTreeMap<u64, u64>,
}

impl Needs {
    /// Until a leader says otherwise, any entry may be needed.
    pub(super) fn new(begin: u64) -> Self {
        Self {
            state: Mutex::new(State {
                begin,
                ..State::default()
            }),
            wanted_after: AtomicU64::new(begin),
        }
    }

    /// The index after which the log has its entries, and will keep them for a hold that exists now.
    pub(super) fn begin(&self) -> u64 {
        self.state.lock().begin
    }

    /// Records a purge, also one that [`Self::plan_purge`] has not decided.
    pub(super) fn note_purge(&self, index: u64) {
        let mut state = self.state.lock();
        state.begin = state.begin.max(index);
    }

    pub(super) fn set_allowance(&self, allowance: Allowance) {
        self.state.lock().allowance = allowance;
    }

    /// Holds all entries that the log has.
    pub(super) fn hold(&self) -> LogHold {
        let mut state = self.state.lock();
        let hold = Arc::new(AtomicU64::new(state.begin));
        state.holds.retain(|hold| hold.strong_count() > 0);
        state.holds.push(Arc::downgrade(&hold));
        LogHold(hold)
    }

    /// Whether a copy needs entries up to `index` that the log still has.
    pub(super) fn is_held(&self, index: u64) -> bool {
        let state = self.state.lock();
        oldest_from(&state.copies(), state.begin).is_some_and(|after| after < index)
    }

    /// The index after which some member lacks entries that the leader has. Only the leader knows, and tells its followers.
    pub(super) fn wanted_after(&self) -> Option<u64> {
        let index = self.wanted_after.load(Ordering::Relaxed);
        (index != NOTHING_WANTED).then_some(index)
    }

    /// Records what the leader has said.
    pub(super) fn note_wanted(&self, after: Option<u64>) {
        self.wanted_after
            .store(after.unwrap_or(NOTHING_WANTED), Ordering::Relaxed);
    }

    /// Decides up to which index the log is purged now. `matched` has a leader's followers with their last entries, or 0 for
    /// those that have not responded. `choose` gets the last index that nobody needs, and returns the index to purge.
    pub(super) fn plan_purge(
        &self,
        matched: Option<&BTreeMap<u64, u64>>,
        log_bytes: u64,
        choose: impl FnOnce(u64) -> Option<u64>,
    ) -> Option<u64> {
        // Locked throughout, so that no hold begins between the decision and its record.
        let mut state = self.state.lock();
        let members = match matched {
            Some(matched) => {
                let members = state.needs_of(matched, self.wanted_after());
                self.note_wanted(oldest_from(&members, state.begin));
                members
            }
            None => {
                state.assumed.clear();
                Vec::from_iter(self.wanted_after())
            }
        };
        let limit = last_purgeable(Facts {
            begin: state.begin,
            log_bytes,
            allowance: state.allowance,
            copies: &state.copies(),
            members: &members,
        });
        let index = choose(limit.unwrap_or(u64::MAX))?;
        state.begin = state.begin.max(index);
        Some(index)
    }
}

impl State {
    fn copies(&self) -> Vec<u64> {
        let holds = self.holds.iter().filter_map(Weak::upgrade);
        holds.map(|hold| hold.load(Ordering::Relaxed)).collect()
    }

    /// A new leader does not know where an absent member has stopped, but its predecessor has told it how far back that may be.
    fn needs_of(&mut self, matched: &BTreeMap<u64, u64>, wanted_after: Option<u64>) -> Vec<u64> {
        let unknown = wanted_after.unwrap_or(self.begin);
        self.assumed.retain(|member, _| matched.get(member) == Some(&0));
        let need = |(member, last): (&u64, &u64)| match last {
            0 => *self.assumed.entry(*member).or_insert(unknown),
            last => *last,
        };
        matched.iter().map(need).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::retention::LogRoom;
    use super::*;

    fn needs() -> Needs {
        let needs = Needs::new(10);
        needs.set_allowance(Allowance {
            room: LogRoom::ForMembers,
            store_bytes: Some(1000),
        });
        needs
    }

    /// Purges as far as possible, at most up to `usual`.
    fn purge(needs: &Needs, matched: Option<[u64; 2]>, log_bytes: u64, usual: u64) -> u64 {
        let matched = matched.map(|[second, third]| BTreeMap::from([(2, second), (3, third)]));
        needs.plan_purge(matched.as_ref(), log_bytes, |limit| Some(limit.min(usual)));
        needs.begin()
    }

    #[test]
    fn new_leader_keeps_what_its_predecessor_kept() {
        let needs = needs();
        assert_eq!(purge(&needs, None, 100, 50), 10);
        needs.note_wanted(Some(30));
        assert_eq!(purge(&needs, None, 100, 50), 30);
        assert_eq!(purge(&needs, Some([80, 0]), 100, 60), 30);
        assert_eq!(needs.wanted_after(), Some(30));
        assert_eq!(purge(&needs, Some([90, 45]), 100, 70), 45);
    }

    #[test]
    fn member_that_was_given_up_is_not_waited_for_again() {
        let needs = needs();
        assert_eq!(purge(&needs, Some([80, 0]), 501, 60), 60);
        assert_eq!(purge(&needs, Some([90, 0]), 100, 70), 70);
        assert_eq!(purge(&needs, Some([200, 0]), 100, 180), 180);
    }

    #[test]
    fn hold_keeps_the_log_until_it_advances_or_ends() {
        let needs = needs();
        needs.note_wanted(None);
        let hold = needs.hold();
        assert_eq!(purge(&needs, None, 5000, 50), 10);
        hold.advance(20);
        assert_eq!(purge(&needs, None, 5000, 50), 20);
        assert!(needs.is_held(21) && !needs.is_held(20));
        drop(hold);
        assert_eq!(purge(&needs, None, 5000, 50), 50);
    }
}
