//! Election safety: only one process leads under a vote, and votes never go back.

use std::collections::BTreeMap;

use weir_journal::Leader;

use super::{Checked, violated};

/// A process: its node, and its number among the node's processes.
type Process = (usize, u64);

/// The leaders and votes seen so far.
#[derive(Default)]
pub(super) struct Elections {
    /// The process that led, by group and vote.
    leaders: BTreeMap<(u64, Leader), Process>,
    /// By node and replica: the last vote, and whether it won the election.
    votes: BTreeMap<(usize, u64), (Leader, bool)>,
    /// By node: the number of processes that have ended.
    processes: BTreeMap<usize, u64>,
}

impl Elections {
    /// Counts a process that has ended.
    pub(super) fn forget(&mut self, node: usize) {
        *self.processes.entry(node).or_default() += 1;
    }

    /// A durable vote never goes back, not even after a restart.
    pub(super) fn vote(&mut self, node: usize, replica: u64, now: (Leader, bool)) -> Checked {
        match self.votes.insert((node, replica), now) {
            Some(before) if before > now => Err(violated(
                "votes only rise",
                format!("n{node} replica {replica} voted {now:?} after {before:?}"),
            )),
            _ => Ok(()),
        }
    }

    /// No other process ever leads under the same vote. This includes the same node after a restart, because it has
    /// forgotten what it did as a leader.
    pub(super) fn leader(&mut self, node: usize, group: u64, vote: Leader) -> Checked {
        let process = (node, self.processes.get(&node).copied().unwrap_or_default());
        match self.leaders.insert((group, vote), process) {
            Some(before) if before != process => Err(violated(
                "election safety",
                format!("group {group}: {vote:?} is process {process:?}, and was {before:?}"),
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn leader(term: u64, node: u64) -> Leader {
        Leader { term, node }
    }

    #[test]
    fn two_leaders_with_one_vote_are_found() {
        let mut elections = Elections::default();
        elections.leader(1, 7, leader(2, 5)).unwrap();
        elections.leader(1, 7, leader(2, 5)).unwrap();
        elections.leader(2, 7, leader(2, 6)).unwrap();
        let found = elections.leader(2, 7, leader(2, 5)).unwrap_err();
        assert_eq!(found.invariant, "election safety");
    }

    #[test]
    fn leadership_kept_across_restart_is_found() {
        let mut elections = Elections::default();
        elections.leader(1, 7, leader(2, 5)).unwrap();
        elections.forget(1);
        elections.leader(1, 8, leader(2, 5)).unwrap();
        elections.leader(1, 7, leader(3, 5)).unwrap();
        let found = elections.leader(1, 7, leader(2, 5)).unwrap_err();
        assert_eq!(found.invariant, "election safety");
    }

    #[test]
    fn retracted_vote_is_found() {
        let mut elections = Elections::default();
        elections.vote(1, 7, (leader(2, 5), false)).unwrap();
        elections.vote(1, 7, (leader(2, 5), true)).unwrap();
        elections.vote(2, 7, (leader(1, 5), true)).unwrap();
        elections.forget(1);
        let found = elections.vote(1, 7, (leader(2, 4), true)).unwrap_err();
        assert_eq!(found.invariant, "votes only rise");
    }
}
