//! Running totals of the prefixes that have a quota. The store only counts; nodes add up all groups and refuse writes.
//!
//! A quota counts the streams whose records reflect at least the revision that introduced it. So each stream is added
//! once, whatever happens to it during the scan. The children of a policy such as `users/*` have an entry each instead, and a
//! record lists the children that count its stream.

use weir_protocol::StreamName;

use super::key::Key;
use super::{PolicyState, Totals, UsageQuery};
use crate::contract::Storage;
use crate::features::split::Phase;
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::StreamRecord;

impl PolicyState {
    pub(super) fn counts(&self, record: &StreamRecord) -> bool {
        self.counts_revision(record.retention.revision)
    }

    /// Whether it counts the streams whose records reflect this revision.
    pub(super) fn counts_revision(&self, revision: u64) -> bool {
        self.policy.has_quota() && !self.each_child && self.quota_since <= revision
    }

    pub(super) fn save(&self, overlay: &mut Overlay<'_>) {
        overlay.put_entry(Key::Policy(&self.policy.prefix).encode(), entry::encode(self));
    }
}

/// Adds a stream to the quotas among its policies that do not count it yet. The caller then updates its revision.
pub(super) fn enroll(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    policies: Vec<(&str, PolicyState)>,
) -> Result<(), StorageError> {
    let stream_totals = Totals::of_stream(record.stored_bytes());
    remove_from_child_totals(overlay, name, record)?;
    record.retention.quotas.clear();
    record.retention.children.clear();
    for (path, mut state) in policies.into_iter().filter(|(_, state)| state.policy.has_quota()) {
        if state.each_child {
            if let Ok(length) = u32::try_from(path.len()) {
                record.retention.children.push(length);
            }
            continue;
        }
        if let Ok(length) = u32::try_from(path.len()) {
            record.retention.quotas.push(length);
        }
        if !state.counts(record) {
            state.used += stream_totals;
            state.save(overlay);
        }
    }
    update_children(overlay, name, record, |used| *used += stream_totals)
}

/// Takes a stream out of the totals of the children that count it.
pub(crate) fn remove_from_child_totals(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &StreamRecord,
) -> Result<(), StorageError> {
    update_children(overlay, name, record, |used| used.remove_stream(record.stored_bytes()))
}

fn update_children(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &StreamRecord,
    change: impl Fn(&mut Totals),
) -> Result<(), StorageError> {
    for child in children(name, record) {
        let key = Key::Child(child).encode();
        let mut used: Totals = overlay.entry(&key)?.unwrap_or_default();
        change(&mut used);
        let value = if used.streams > 0 { entry::encode(&used) } else { None };
        overlay.put_entry(key, value);
    }
    Ok(())
}

/// The totals of a store's streams at and below a child of a policy's prefix.
pub fn child_totals(storage: &dyn Storage, child: &str, now: Moment) -> Result<Totals, StorageError> {
    if storage.ownership().phase() != Some(Phase::Dropping) {
        let (from, until) = entry::only(Key::Child(child).encode());
        return Ok(entry::decode_all(&storage.entries(&from, &until, 1)?)?
            .pop()
            .unwrap_or_default());
    }
    // The running total still includes some of the streams that a split has moved, so add up the streams instead.
    let mut query = UsageQuery::default();
    let mut totals = Totals::default();
    query.prefix = child.to_owned();
    loop {
        let page = storage.usage(&query, now)?;
        totals += page.total;
        query.after = page.next;
        if query.after.is_none() {
            return Ok(totals);
        }
    }
}

/// Changes the totals of the quotas that count this stream.
pub(super) fn update(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &StreamRecord,
    change: impl Fn(&mut Totals),
) -> Result<(), StorageError> {
    for prefix in prefixes(name, record) {
        let state: Option<PolicyState> = overlay.entry(&Key::Policy(prefix).encode())?;
        if let Some(mut state) = state.filter(|state| state.counts(record)) {
            change(&mut state.used);
            state.save(overlay);
        }
    }
    update_children(overlay, name, record, change)
}

/// The paths whose own totals count a stream.
pub(super) fn children<'a>(name: &'a StreamName, record: &'a StreamRecord) -> impl Iterator<Item = &'a str> {
    record
        .retention
        .children
        .iter()
        .filter_map(|length| name.as_str().get(..*length as usize))
}

/// The prefixes of the quotas that a stream was last enrolled in.
pub(super) fn prefixes<'a>(name: &'a StreamName, record: &'a StreamRecord) -> impl Iterator<Item = &'a str> {
    record
        .retention
        .quotas
        .iter()
        .filter_map(|length| name.as_str().get(..*length as usize))
}
