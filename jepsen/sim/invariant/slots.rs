//! One group per stream: nodes that know the same groups have the same slot table, and only a new group gains slots.

use std::collections::BTreeMap;

use weir_journal::LogId;

use super::{Checked, violated};

/// The tables that nodes have had.
#[derive(Default)]
pub(super) struct Slots {
    /// By their number of groups.
    tables: BTreeMap<u64, Vec<u64>>,
    /// By node: the last applied entry of its meta group when its table was checked.
    seen: BTreeMap<usize, LogId>,
}

impl Slots {
    /// Forgets a process that has ended.
    pub(super) fn forget(&mut self, node: usize) {
        self.seen.remove(&node);
    }

    /// Whether a node's table may have changed since it was checked last.
    pub(super) fn may_differ(&mut self, node: usize, applied: Option<LogId>) -> bool {
        applied.is_some_and(|applied| self.seen.insert(node, applied) != Some(applied))
    }

    /// Checks a node's table. It is empty until the node knows of a cluster.
    pub(super) fn check(&mut self, node: usize, table: Vec<u64>) -> Checked {
        let Some(groups) = table.iter().max().copied() else {
            return Ok(());
        };
        for (known_groups, known) in &self.tables {
            let is_new = |group: u64| group > groups.min(*known_groups);
            let differ = (known.iter().zip(&table))
                .filter(|(ours, theirs)| ours != theirs && !is_new(**ours) && !is_new(**theirs));
            let differ = differ.count();
            if differ > 0 || table.len() != known.len() {
                let seen = format!("n{node} has {} slots, {differ} of them in other groups", table.len());
                return Err(violated("one group per stream", seen));
            }
        }
        self.tables.insert(groups, table);
        Ok(())
    }

    /// Whether any node has the table.
    pub(super) fn is_known(&self) -> bool {
        !self.tables.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_in_wrong_group_is_found() {
        let mut slots = Slots::default();
        slots.check(1, Vec::new()).unwrap();
        assert!(!slots.is_known());
        slots.check(1, vec![1, 2, 3]).unwrap();
        slots.check(2, vec![1, 2, 3]).unwrap();
        slots.check(2, Vec::new()).unwrap();
        // A split, which another node learns of later.
        slots.check(1, vec![4, 2, 3]).unwrap();
        slots.check(2, vec![1, 2, 3]).unwrap();
        assert!(slots.check(2, vec![1, 4, 3]).is_err());
        let found = slots.check(3, vec![1, 3, 2]).unwrap_err();
        assert_eq!(found.invariant, "one group per stream");
        assert!(slots.check(3, vec![1, 2]).is_err());
    }
}
