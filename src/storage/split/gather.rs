//! Reads what the child gets besides rows, from views of a fenced parent.

use std::ops::ControlFlow;
use std::sync::Arc;

use weir_protocol::StreamName;

use super::{Built, Ownership, Split};
use crate::entry;
use crate::error::StorageError;
use crate::record::StreamRecord;
use crate::rows::{Mutations, Rows};
use crate::version::RulesVersion;
use crate::{retention, subscriptions, tier};

/// An entry may have several KiB.
const PAGE_ENTRIES: usize = 1024;

/// The state of the child that is accumulated while the leaving streams are added.
pub(crate) struct ChildState {
    policies: retention::split::ChildPolicies,
    tier: tier::split::ChildIndex,
    /// The key of the next entry of subscriptions.
    next_entry: Option<String>,
}

impl ChildState {
    pub(crate) fn begin(view: &impl Rows, split_id: u64) -> Result<Self, StorageError> {
        Ok(Self {
            policies: retention::split::ChildPolicies::begin(view)?,
            tier: tier::split::ChildIndex::begin(view, split_id)?,
            next_entry: Some(subscriptions::split::all().0),
        })
    }

    /// Adds a leaving stream. Returns how many keys that took.
    pub(crate) fn add_stream(
        &mut self,
        view: &impl Rows,
        name: StreamName,
        record: StreamRecord,
        child: &mut Mutations,
    ) -> Result<usize, StorageError> {
        let id = record.id;
        let before = child.producers.len() + child.entries.len();
        view.producers(id, "", &mut |producer, state| {
            child.producers.insert((id, producer), Some(state));
            ControlFlow::Continue(())
        })?;
        view.forks(id, &mut |fork| {
            child.forks.entry(id).or_default().insert(fork, true);
            ControlFlow::Continue(())
        })?;
        let forks = child.forks.get(&id).map_or(0, |forks| forks.len());
        if forks > 0 {
            for keys in retention::split::pins(id) {
                entry::copy(view, &keys, &mut child.entries)?;
            }
        }
        if let Some(deadline) = record.indexed_deadline {
            child.deadlines.insert((deadline, name.clone()), true);
        }
        self.policies.add(&name, &record, &mut child.entries);
        self.tier.add(view, &record, &mut child.entries)?;
        child.streams.push((name, Some(Arc::new(record))));
        Ok(1 + forks + child.producers.len() + child.entries.len() - before)
    }

    /// Adds a page of the entries of subscriptions. Returns whether more are left.
    pub(crate) fn add_entries(
        &mut self,
        view: &impl Rows,
        split: &Split,
        child: &mut Mutations,
    ) -> Result<bool, StorageError> {
        if let Some(from) = &self.next_entry {
            let entries = view.entries(from, &subscriptions::split::all().1, PAGE_ENTRIES)?;
            self.next_entry = entries.get(PAGE_ENTRIES - 1).map(|(key, _)| entry::successor(key));
            for (key, value) in entries {
                // Patterns have no slot, and every group has all of them.
                if subscriptions::split::slot_of(&key)?.is_none_or(|slot| split.leaving.contains(slot)) {
                    child.entries.insert(key, Some(value));
                }
            }
        }
        Ok(self.next_entry.is_some())
    }

    /// Adds the state that depends on all streams: the tier's objects, the policies' totals and the ownership.
    pub(crate) fn finish(
        &self,
        view: &impl Rows,
        split_id: u64,
        split: &Split,
        child: &mut Mutations,
    ) -> Result<Built, StorageError> {
        self.tier.finish(view, &mut child.entries)?;
        child.rules = Some(RulesVersion::new(split.rules)?);
        child.next_id = Some(split.next_id);
        child.ownership = Some(Arc::new(Ownership {
            foreign: split.leaving.complement(),
            parent: split.parent,
            last_split: split_id,
            ..Ownership::default()
        }));
        let quotas = self.policies.finish(view, &mut child.entries)?;
        Ok(Built { quotas })
    }
}
