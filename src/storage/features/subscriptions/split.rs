//! Where the entries of subscriptions go when a group is split.

use weir_protocol::slot;

use super::key::{EntryKey, Kind};
use crate::overlay::Overlay;
use crate::types::entry::KeyRange;
use crate::types::error::StorageError;
use crate::types::split::Split;

/// All keys but that of the count.
pub(crate) fn all() -> KeyRange {
    (Kind::Webhooks.range().0, Kind::Watch.range().1)
}

/// The slot that an entry belongs to. `None` for what belongs to the whole group.
pub(crate) fn slot_of(key: &str) -> Result<Option<u16>, StorageError> {
    Ok(match EntryKey::decode(key)? {
        EntryKey::Count | EntryKey::Pattern { .. } => None,
        EntryKey::Secrets => Some(slot::of_control_path("")),
        EntryKey::Subscription { id }
        | EntryKey::ActiveLink { id, .. }
        | EntryKey::QuietLink { id, .. }
        | EntryKey::Indexed { id, .. }
        | EntryKey::Ready { id, .. }
        | EntryKey::NamedStreams { id, .. }
        | EntryKey::Queued { id, .. } => Some(slot::of_control_path(id)),
        EntryKey::Watch { stream, .. } | EntryKey::Notification { stream } | EntryKey::Matching { stream } => {
            Some(slot::of_name(stream))
        }
    })
}

/// Whether a key is that of an entry of subscriptions that the child gets. Patterns have no slot, and every group has all of them.
pub(crate) fn is_for_child(key: &str, split: &Split) -> Result<bool, StorageError> {
    let (from, until) = all();
    let is_of_subscriptions = (from.as_str()..until.as_str()).contains(&key);
    Ok(is_of_subscriptions && slot_of(key)?.is_none_or(|slot| split.leaving.contains(slot)))
}

/// Makes the next create or delete count the subscriptions anew.
pub(crate) fn forget_count(overlay: &mut Overlay<'_>) {
    overlay.put_entry(EntryKey::Count.encode(), None);
}
