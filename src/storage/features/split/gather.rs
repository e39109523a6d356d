//! Reads what the child of a split lacks, in rounds of bounded steps.
//!
//! The first round reads all streams. Each later one reads only what has changed since the previous one began, so the round
//! behind the fence is short. A round writes one table after the other, each in the order of its keys, so that it writes no page
//! twice.
//!
//! Each step has a new view of the parent, so the child is not coherent while the parent takes writes. It is after a round that
//! began behind the fence, and is then the same as if that round had been the first.

use std::collections::BTreeMap;
use std::sync::Arc;

use weir_protocol::{StreamName, Timestamp};

use super::members::ChildMembers;
use super::output::{Output, STEP_KEYS};
use super::rows::ChildRows;
use super::{Built, Ownership, Split};
use crate::features::{retention, subscriptions, tier};
use crate::types::damage::continue_if;
use crate::types::entry::{self, ChangedEntries};
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::tracker::ChangeSet;
use crate::types::version::RulesVersion;
use crate::types::view::View;

/// An entry may have several KiB.
const PAGE_ENTRIES: usize = 1024;

/// The two stores as a step finds them. The child's view lacks the changes of this step.
#[derive(Clone, Copy)]
pub(crate) struct Stores<'a> {
    pub(crate) parent: &'a dyn View,
    pub(crate) child: &'a dyn View,
}

/// A part of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Only in the first round.
    AllStreams,
    ChangedStreams,
    Deadlines,
    Rows,
    NewMembers,
    ChangedMembers,
    Pins,
    /// Only in the first round.
    AllSubscriptions,
    ChangedEntries,
    Extents,
    Objects,
    /// The entries that follow from the records.
    DerivedEntries,
}

/// Each stage may give work to later ones.
const STAGES: [Stage; 12] = [
    Stage::AllStreams,
    Stage::ChangedStreams,
    Stage::Deadlines,
    Stage::Rows,
    Stage::NewMembers,
    Stage::ChangedMembers,
    Stage::Pins,
    Stage::AllSubscriptions,
    Stage::ChangedEntries,
    Stage::Extents,
    Stage::Objects,
    Stage::DerivedEntries,
];

/// The progress of a child.
pub(crate) struct ChildState {
    split_id: u64,
    /// The name after which the first round goes on reading streams. `None` after the last.
    after_stream: Option<String>,
    /// The key from which it goes on reading the entries of subscriptions. `None` after the last.
    next_entry: Option<String>,
    /// The parent's changes that this round has yet to copy.
    changes: ChangeSet,
    /// Changes of the child that wait for their stage.
    deadlines: BTreeMap<(Timestamp, StreamName), bool>,
    derived_entries: ChangedEntries,
    rows: ChildRows,
    members: ChildMembers,
    policies: retention::split::ChildPolicies,
    tier: tier::split::ChildIndex,
}

impl ChildState {
    pub(crate) fn new(split_id: u64) -> Self {
        Self {
            split_id,
            after_stream: Some(String::new()),
            next_entry: Some(subscriptions::split::all().0),
            changes: ChangeSet::default(),
            deadlines: BTreeMap::new(),
            derived_entries: ChangedEntries::new(),
            rows: ChildRows::default(),
            members: ChildMembers::default(),
            policies: retention::split::ChildPolicies::default(),
            tier: tier::split::ChildIndex::new(split_id),
        }
    }

    /// The bytes of payload copied so far.
    pub(crate) fn copied_bytes(&self) -> u64 {
        self.rows.copied_bytes
    }

    /// `changes` are all that the parent has made since the previous round began. The views of this round must include them.
    pub(crate) fn begin_round(&mut self, changes: ChangeSet) {
        self.changes = changes;
        self.rows.begin_round();
    }

    /// Works on the first stage that has work. Returns `false` if none has, and the round has ended.
    pub(crate) fn step(
        &mut self,
        stores: Stores<'_>,
        split: &Split,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        self.tier.follow_lineage(stores.parent)?;
        for stage in STAGES {
            if self.advance(stage, stores, split, output)? {
                while !output.is_full() && self.advance(stage, stores, split, output)? {}
                // The next stage must see these changes in the child.
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Does the next item of a stage. Returns `false` if it has none.
    fn advance(
        &mut self,
        stage: Stage,
        stores: Stores<'_>,
        split: &Split,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        match stage {
            Stage::AllStreams => self.add_streams(stores.parent, split, output),
            Stage::ChangedStreams => self.update_next_stream(stores, split, output),
            Stage::Deadlines => {
                let next = self.deadlines.pop_first();
                Ok(next
                    .map(|(key, is_present)| output.add(0).deadlines.insert(key, is_present))
                    .is_some())
            }
            Stage::Rows => self.rows.copy_next(stores.parent, output),
            Stage::NewMembers => self.members.copy_next(stores.parent, output),
            Stage::ChangedMembers => Ok(self.members.copy_next_change(&mut self.changes, output)),
            Stage::Pins => self.members.update_next_pins(stores, output),
            Stage::AllSubscriptions => self.add_subscriptions(stores.parent, split, output),
            Stage::ChangedEntries => self.update_next_entry(split, output),
            Stage::Extents => self.tier.update_next_stream(stores, output),
            Stage::Objects => self.tier.update_next_object(stores.parent, output),
            Stage::DerivedEntries => {
                let next = self.derived_entries.pop_first();
                Ok(next.map(|(key, value)| output.put_entry(key, value)).is_some())
            }
        }
    }

    /// Adds the leaving streams among the next page of all.
    fn add_streams(&mut self, parent: &dyn View, split: &Split, output: &mut Output<'_>) -> Result<bool, StorageError> {
        let Some(after) = self.after_stream.take() else {
            return Ok(false);
        };
        let mut streams = Vec::new();
        parent.streams("", Some(&after), &mut |name, record| {
            streams.push((name, record));
            continue_if(streams.len() < STEP_KEYS)
        })?;
        self.after_stream = streams.get(STEP_KEYS - 1).map(|(name, _)| name.to_string());
        for (name, record) in streams {
            if split.moves_to_child(&name) {
                self.put_stream(name, None, Some(record), output);
            } else {
                output.count_key();
            }
        }
        Ok(true)
    }

    fn update_next_stream(
        &mut self,
        stores: Stores<'_>,
        split: &Split,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        let Some(name) = self.changes.streams.pop_first() else {
            return Ok(false);
        };
        if split.moves_to_child(&name) {
            let old = stores.child.stream(&name)?;
            let new = stores.parent.stream(&name)?;
            if old == new {
                output.count_key();
            } else {
                self.put_stream(name, old.as_ref(), new, output);
            }
        }
        Ok(true)
    }

    /// Replaces the child's record `old`, and notes what follows from that for the later stages.
    fn put_stream(
        &mut self,
        name: StreamName,
        old: Option<&StreamRecord>,
        new: Option<StreamRecord>,
        output: &mut Output<'_>,
    ) {
        let old_deadline = old.and_then(|old| old.indexed_deadline);
        let new_deadline = new.as_ref().and_then(|new| new.indexed_deadline);
        if old_deadline != new_deadline {
            self.deadlines
                .extend(old_deadline.map(|at| ((at, name.clone()), false)));
            self.deadlines.extend(new_deadline.map(|at| ((at, name.clone()), true)));
        }
        self.policies
            .update(&name, old, new.as_ref(), &mut self.derived_entries);
        let new_id = new.as_ref().map(|new| new.id);
        if let Some(removed) = old.filter(|old| Some(old.id) != new_id) {
            self.rows.remove(removed.id, output);
            self.tier.set_tiered(removed.id, false);
        }
        if let Some(new) = &new {
            let old = old.filter(|old| old.id == new.id);
            if old.is_none() {
                self.members.add(new.id);
            }
            self.rows.update(&name, old, new, output);
            self.tier.set_tiered(new.id, new.retention.tiered_until > 0);
        }
        output.add(0).streams.push((name, new.map(Arc::new)));
    }

    /// Adds what the child gets of the next page of the entries of subscriptions.
    fn add_subscriptions(
        &mut self,
        parent: &dyn View,
        split: &Split,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        let Some(from) = self.next_entry.take() else {
            return Ok(false);
        };
        let entries = parent.entries(&from, &subscriptions::split::all().1, PAGE_ENTRIES)?;
        self.next_entry = entries.get(PAGE_ENTRIES - 1).map(|(key, _)| entry::successor(key));
        for (key, value) in entries {
            if subscriptions::split::is_for_child(&key, split)? {
                output.put_entry(key, Some(value));
            } else {
                output.count_key();
            }
        }
        Ok(true)
    }

    fn update_next_entry(&mut self, split: &Split, output: &mut Output<'_>) -> Result<bool, StorageError> {
        let Some((key, value)) = self.changes.entries.pop_first() else {
            return Ok(false);
        };
        if self.members.has_pin(&key) || subscriptions::split::is_for_child(&key, split)? {
            output.put_entry(key, value);
        } else {
            self.tier.note_change(&key);
        }
        Ok(true)
    }

    /// Adds the state of the whole group, after the last round: the tier's totals, the policies and the ownership.
    pub(crate) fn finish(
        &self,
        parent: &dyn View,
        split: &Split,
        output: &mut Output<'_>,
    ) -> Result<Built, StorageError> {
        let child = output.add(0);
        self.tier.finish(parent, &mut child.entries)?;
        child.rules = Some(RulesVersion::new(split.rules)?);
        child.next_id = Some(split.next_id);
        child.ownership = Some(Arc::new(Ownership {
            foreign: split.leaving.complement(),
            parent: split.parent,
            last_split: self.split_id,
            ..Ownership::default()
        }));
        let quotas = self.policies.finish(parent, &mut child.entries)?;
        Ok(Built { quotas })
    }
}
