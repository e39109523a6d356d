//! Running totals of the prefixes that have a quota. The store only counts; nodes add up all groups and refuse writes.
//!
//! A quota counts the streams whose records reflect at least the revision that introduced it. So each stream is added
//! once, whatever happens to it during the scan.

use weir_protocol::StreamName;

use super::key::Key;
use super::{PolicyState, Totals};
use crate::entry;
use crate::error::StorageError;
use crate::overlay::Overlay;
use crate::record::StreamRecord;
use crate::rows::Rows;

impl PolicyState {
    pub(super) fn counts(&self, record: &StreamRecord) -> bool {
        self.policy.has_quota() && self.quota_since <= record.history.revision
    }

    pub(super) fn save(&self, overlay: &mut Overlay<'_, impl Rows>) {
        overlay.put_entry(Key::Policy(&self.policy.prefix).encode(), entry::encode(self));
    }
}

/// Adds a stream to the quotas among its policies that do not count it yet. The caller then updates its revision.
pub(super) fn enroll(overlay: &mut Overlay<'_, impl Rows>, record: &mut StreamRecord, policies: Vec<PolicyState>) {
    record.history.quotas.clear();
    for mut state in policies.into_iter().filter(|state| state.policy.has_quota()) {
        record.history.quotas.extend(u32::try_from(state.policy.prefix.len()));
        if !state.counts(record) {
            state.used += Totals::of_stream(record.stored_bytes());
            state.save(overlay);
        }
    }
}

/// Changes the totals of the quotas that count this stream.
pub(super) fn update(
    overlay: &mut Overlay<'_, impl Rows>,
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
    Ok(())
}

/// The prefixes of the quotas that a stream was last enrolled in.
pub(super) fn prefixes<'a>(name: &'a StreamName, record: &'a StreamRecord) -> impl Iterator<Item = &'a str> {
    (record.history.quotas.iter()).filter_map(|length| name.as_str().get(..*length as usize))
}
