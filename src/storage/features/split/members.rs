//! Copies the members of leaving streams: their producers, forks and pins. A stream's members are read once, in the order of the
//! streams' ids. After that, only those that change are copied.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use super::gather::Stores;
use super::output::Output;
use crate::features::retention;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::tracker::ChangeSet;
use crate::types::view::View;

const PAGE_PINS: usize = 1024;

/// Stream ids, by what the child has of their members.
#[derive(Default)]
pub(super) struct ChildMembers {
    /// Their members are yet to be read.
    new: BTreeSet<u64>,
    /// Their members were read. A removed stream stays here, as the removals of its forks may come a round later.
    copied: BTreeSet<u64>,
    /// They have gained or lost forks.
    forked: BTreeSet<u64>,
    /// The child has their pins. It gets none of a stream without forks.
    pinned: BTreeSet<u64>,
}

impl ChildMembers {
    /// Notes a stream that the child did not have.
    pub(super) fn add(&mut self, id: u64) {
        self.new.insert(id);
    }

    /// Copies the next stream's members. Returns `false` if no stream is left.
    pub(super) fn copy_next(&mut self, parent: &dyn View, output: &mut Output<'_>) -> Result<bool, StorageError> {
        let Some(id) = self.new.pop_first() else {
            return Ok(false);
        };
        self.copied.insert(id);
        output.count_key();
        parent.producers(id, "", &mut |producer, state| {
            output.add(0).producers.insert((id, producer), Some(state));
            ControlFlow::Continue(())
        })?;
        parent.forks(id, &mut |fork| {
            self.forked.insert(id);
            output.add(0).forks.entry(id).or_default().insert(fork, true);
            ControlFlow::Continue(())
        })?;
        Ok(true)
    }

    /// Copies the next change of a producer or a fork. Returns `false` if none is left.
    pub(super) fn copy_next_change(&mut self, changes: &mut ChangeSet, output: &mut Output<'_>) -> bool {
        if let Some(((id, producer), state)) = changes.producers.pop_first() {
            if self.copied.contains(&id) {
                output.add(0).producers.insert((id, producer), state);
            }
        } else if let Some(((id, fork), is_fork)) = changes.forks.pop_first() {
            if self.copied.contains(&id) {
                self.forked.insert(id);
                output.add(0).forks.entry(id).or_default().insert(fork, is_fork);
            }
        } else {
            return false;
        }
        true
    }

    /// Copies the pins of the next stream whose forks have changed if it has got its first, and removes them if it has lost its
    /// last. Returns `false` if no such stream is left.
    pub(super) fn update_next_pins(
        &mut self,
        stores: Stores<'_>,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        let Some(id) = self.forked.pop_first() else {
            return Ok(false);
        };
        output.count_key();
        let mut has_forks = false;
        stores.parent.forks(id, &mut |_| {
            has_forks = true;
            ControlFlow::Break(())
        })?;
        let source = if has_forks && self.pinned.insert(id) {
            stores.parent
        } else if !has_forks && self.pinned.remove(&id) {
            stores.child
        } else {
            return Ok(true);
        };
        for (from, until) in retention::split::pins(id) {
            let mut next = Some(from);
            while let Some(from) = next {
                let pins = source.entries(&from, &until, PAGE_PINS)?;
                next = pins.get(PAGE_PINS - 1).map(|(key, _)| entry::successor(key));
                for (key, value) in pins {
                    output.put_entry(key, has_forks.then_some(value));
                }
            }
        }
        Ok(true)
    }

    /// Whether an entry is a pin that the child gets.
    pub(super) fn has_pin(&self, key: &str) -> bool {
        retention::key::source_of_pin(key).is_some_and(|id| self.pinned.contains(&id))
    }
}
