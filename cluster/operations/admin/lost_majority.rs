//! What an operator should do about groups that have lost their majority.

use std::collections::BTreeSet;

use weir_admin_api::cluster::Status;
use weir_admin_api::repair::ReplicaProblem;
use weir_meta::GroupId;

use super::overview::Overview;
use crate::base::history::{Isolation, RECOVER};
use crate::base::text;

impl Overview {
    /// The next step if groups in `status` cannot elect a leader because nodes do not respond.
    pub(super) fn majority_warning(&self, status: &Status) -> Option<String> {
        let verdict = self.manager.context().standing.verdict();
        // The cluster goes on without this node, which its problem says.
        if verdict.is_some_and(|verdict| verdict.isolation == Isolation::Superseded) {
            return None;
        }
        let state = self.control.state();
        let mut leaderless = Vec::new();
        if status.meta_leader.is_none() {
            let voters = status.nodes.iter().filter(|node| node.votes_in_meta_group);
            leaderless.push((0, voters.map(|node| node.id).collect()));
        }
        for group in &status.groups_without_leader {
            let Some(info) = state.group(GroupId(*group)) else {
                continue;
            };
            // During a move, a group may need a majority of both its old and its new replicas.
            for replicas in [&info.replicas, &info.wanted()] {
                leaderless.push((*group, replicas.iter().map(|replica| replica.node.0).collect()));
            }
        }
        let silent = status.nodes.iter().filter(|node| node.program.is_none());
        warning(&leaderless, &silent.map(|node| node.id).collect(), &status.problems)
    }
}

/// `leaderless` has groups with the nodes of their voters. Group 0 is the meta group.
fn warning(leaderless: &[(u64, BTreeSet<u64>)], silent: &BTreeSet<u64>, problems: &[ReplicaProblem]) -> Option<String> {
    let mut groups = BTreeSet::new();
    let mut needed = BTreeSet::new();
    for (group, voters) in leaderless {
        let mut usable = voters - silent;
        for problem in problems {
            if problem.group == *group && problem.is_damage() {
                usable.remove(&problem.node);
            }
        }
        if usable.len() * 2 <= voters.len() && !voters.is_disjoint(silent) {
            groups.insert(*group);
            needed.extend(voters & silent);
        }
    }
    let has_meta = groups.remove(&0);
    let subject = match (has_meta, groups.is_empty()) {
        (false, true) => return None,
        (true, true) => "the meta group".to_owned(),
        (false, false) => text::list("group", groups),
        (true, false) => format!("the meta group and {}", text::list("group", groups)),
    };
    Some(format!(
        "this node reaches no majority of {subject}. Start or reconnect {}, and nothing is lost. Only if the \
         unreachable data is permanently lost, {RECOVER}",
        text::nodes(needed)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_only_groups_that_need_silent_nodes() {
        let leaderless = [(0, [1, 2, 3].into()), (1, [2, 3, 4].into()), (2, [3, 4, 5].into())];
        let advice = |silent: &[u64], problems: &[ReplicaProblem]| {
            warning(&leaderless, &silent.iter().copied().collect(), problems)
        };
        assert_eq!(advice(&[], &[]), None);
        assert_eq!(advice(&[1, 5], &[]), None);
        for (silent, expected) in [
            (&[1, 2, 5][..], "of the meta group. Start or reconnect nodes 1, 2, and"),
            (&[4, 5], "of group 2. Start or reconnect nodes 4, 5, and"),
            (
                &[2, 3, 4],
                "of the meta group and groups 1, 2. Start or reconnect nodes 2, 3, 4, and",
            ),
        ] {
            let text = advice(silent, &[]).unwrap();
            assert!(text.contains(expected), "{text}");
        }
        let damaged = ReplicaProblem {
            node: 4,
            group: 2,
            kind: "damaged".to_owned(),
            file: String::new(),
            stream: None,
            cause: String::new(),
            repair_error: None,
        };
        let text = advice(&[5], &[damaged]).unwrap();
        assert!(text.contains("of group 2. Start or reconnect node 5, and"), "{text}");
    }
}
