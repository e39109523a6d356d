//! Where policies, quotas, pins and the queue of sweeps go when a group is split.

use std::collections::BTreeMap;

use weir_protocol::StreamName;

use super::key::Key;
use super::{PolicyState, Totals, quota};
use crate::overlay::Overlay;
use crate::types::entry::{self, ChangedEntries, KeyRange};
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::view::View;

/// The keys of a source's pins.
pub(crate) fn pins(source: u64) -> [KeyRange; 2] {
    [Key::pins(source), Key::pin_starts(source)]
}

/// Subtracts the child's streams from the parent's quotas.
pub(crate) fn subtract_from_quotas(
    overlay: &mut Overlay<'_>,
    quotas: &BTreeMap<String, Totals>,
) -> Result<(), StorageError> {
    for (prefix, moved) in quotas {
        if let Some(mut state) = overlay.entry::<PolicyState>(&Key::Policy(prefix).encode())? {
            state.used.bytes = state.used.bytes.saturating_sub(moved.bytes);
            state.used.streams = state.used.streams.saturating_sub(moved.streams);
            state.save(overlay);
        }
    }
    Ok(())
}

/// The totals of the streams that a split's child has so far.
#[derive(Default)]
pub(crate) struct ChildPolicies {
    /// By the prefix of a quota, and by the revision that the streams reflect. Which revisions a quota counts may change until
    /// the fence.
    enrolled: BTreeMap<String, BTreeMap<u64, Totals>>,
    /// For each [`Key::Child`], by encoded key.
    child_totals: BTreeMap<String, Totals>,
}

impl ChildPolicies {
    /// Notes that the child's record of a stream changes from `old` to `new`. Adds the entries that change with it.
    pub(crate) fn update(
        &mut self,
        name: &StreamName,
        old: Option<&StreamRecord>,
        new: Option<&StreamRecord>,
        child: &mut ChangedEntries,
    ) {
        if let Some(old) = old {
            self.change_totals(name, old, child, |used| used.remove_stream(old.stored_bytes()));
        }
        if let Some(new) = new {
            self.change_totals(name, new, child, |used| *used += Totals::of_stream(new.stored_bytes()));
        }
        let old_sweep = old.and_then(|old| old.retention.sweep_at);
        let new_sweep = new.and_then(|new| new.retention.sweep_at);
        if old_sweep != new_sweep {
            let stream = name.as_str();
            let key = |at| Key::Due { at, stream }.encode();
            child.extend(old_sweep.map(|at| (key(at), None)));
            child.extend(new_sweep.map(|at| (key(at), entry::encode(&name.to_string()))));
        }
    }

    fn change_totals(
        &mut self,
        name: &StreamName,
        record: &StreamRecord,
        child: &mut ChangedEntries,
        change: impl Fn(&mut Totals),
    ) {
        for prefix in quota::prefixes(name, record) {
            let revisions = self.enrolled.entry(prefix.to_owned()).or_default();
            change(revisions.entry(record.retention.revision).or_default());
        }
        for path in quota::children(name, record) {
            let key = Key::Child(path).encode();
            let used = self.child_totals.entry(key.clone()).or_default();
            change(used);
            let value = if used.streams > 0 { entry::encode(used) } else { None };
            child.insert(key, value);
        }
    }

    /// Adds the policies and the scans to the child's entries. Returns the totals of the quotas, by prefix.
    pub(crate) fn finish(
        &self,
        view: &dyn View,
        child: &mut ChangedEntries,
    ) -> Result<BTreeMap<String, Totals>, StorageError> {
        entry::copy(view, &entry::only(Key::Revision.encode()), child)?;
        entry::copy(view, &Key::scans(), child)?;
        let (from, until) = Key::policies();
        let mut quotas = BTreeMap::new();
        for mut state in entry::decode_all::<PolicyState>(&view.entries(&from, &until, usize::MAX)?)? {
            state.used = Totals::default();
            for (revision, used) in self.enrolled.get(&state.policy.prefix).into_iter().flatten() {
                if state.counts_revision(*revision) {
                    state.used += *used;
                }
            }
            child.insert(Key::Policy(&state.policy.prefix).encode(), entry::encode(&state));
            if state.policy.has_quota() {
                quotas.insert(state.policy.prefix, state.used);
            }
        }
        Ok(quotas)
    }
}
