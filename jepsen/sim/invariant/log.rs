//! Log matching: entries with the same index and leader are equal, and so are all entries before them.

use std::collections::BTreeMap;

use weir_journal::{Entry, Leader, LogId};

use super::{Checked, Replica, Violation, violated};

/// An entry, and its predecessor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Link {
    sum: u32,
    bytes: usize,
    before: Option<Leader>,
}

/// All entries ever seen in a log.
#[derive(Default)]
pub(super) struct Logs {
    links: BTreeMap<(u64, u64, Leader), Link>,
    /// By node and replica: the last entry seen.
    seen: BTreeMap<(usize, u64), LogId>,
}

impl Logs {
    /// Forgets a process that has ended, so that its log is checked again.
    pub(super) fn forget(&mut self, node: usize) {
        self.seen.retain(|(of, _), _| *of != node);
    }

    /// Checks the entries that are new since the last call. Returns their number.
    pub(super) fn check(&mut self, replica: &Replica<'_>) -> Result<u64, Violation> {
        let key = replica.key();
        let state = replica.journal.state(key);
        let place = (replica.node, key.replica);
        let (Some(last), Some(first)) = (state.last, state.first_index) else {
            return Ok(0);
        };
        let seen = self.seen.get(&place).copied();
        if seen == Some(last) {
            return Ok(0);
        }
        // If the last checked entry is still there, so are those before it, and they need no second check.
        let from = match seen {
            Some(seen) if replica.journal.leader_at(key, seen.index) == Some(seen.leader) => seen.index + 1,
            _ => first,
        };
        let entries = replica.journal.read(key, from..last.index + 1, u64::MAX);
        let entries = entries.map_err(|error| violated("logs can be read", format!("{}: {error}", replica.name())))?;
        let count = entries.len() as u64;
        for entry in entries {
            self.link(replica, &entry)?;
        }
        self.seen.insert(place, last);
        Ok(count)
    }

    fn link(&mut self, replica: &Replica<'_>, entry: &Entry) -> Checked {
        let key = replica.key();
        let before = entry.id.index.checked_sub(1);
        if before.is_none() && (replica.probe.meta_state().splits().parents.keys()).any(|child| child.0 == key.group) {
            return Err(violated("a child is never founded", replica.name()));
        }
        let link = Link {
            sum: crc32c::crc32c(&entry.payload),
            bytes: entry.payload.len(),
            before: before.and_then(|index| replica.journal.leader_at(key, index)),
        };
        let known = self.compare(key.group, entry.id, link);
        known.map_err(|known| {
            let seen = format!(
                "{} has {:?} as {link:?}, another log as {known:?}",
                replica.name(),
                entry.id
            );
            violated("log matching", seen)
        })
    }

    /// Compares an entry with the known one. Returns the known one if they differ.
    fn compare(&mut self, group: u64, id: LogId, link: Link) -> Result<(), Link> {
        let known = self.links.entry((group, id.index, id.leader)).or_insert(link);
        let same = (known.sum, known.bytes) == (link.sum, link.bytes);
        // The predecessor of the first entry after the purge point is unknown.
        let linked = known.before == link.before || known.before.is_none() || link.before.is_none();
        if !same || !linked {
            return Err(*known);
        }
        if known.before.is_none() {
            *known = link;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Leader = Leader { term: 2, node: 5 };
    const ID: LogId = LogId {
        leader: LEADER,
        index: 9,
    };

    fn link(sum: u32, before: Option<u64>) -> Link {
        Link {
            sum,
            bytes: 10,
            before: before.map(|term| Leader { term, node: 5 }),
        }
    }

    #[test]
    fn conflicting_entry_with_same_id_is_found() {
        let mut logs = Logs::default();
        logs.compare(7, ID, link(1, Some(2))).unwrap();
        logs.compare(7, ID, link(1, Some(2))).unwrap();
        // An entry of another group is a different entry, and an unknown predecessor contradicts nothing.
        logs.compare(8, ID, link(3, Some(2))).unwrap();
        logs.compare(7, ID, link(1, None)).unwrap();
        assert_eq!(logs.compare(7, ID, link(3, Some(2))), Err(link(1, Some(2))));
    }

    #[test]
    fn conflicting_previous_entry_is_found() {
        let mut logs = Logs::default();
        logs.compare(7, ID, link(1, None)).unwrap();
        logs.compare(7, ID, link(1, Some(1))).unwrap();
        assert_eq!(logs.compare(7, ID, link(1, Some(2))), Err(link(1, Some(1))));
    }
}
