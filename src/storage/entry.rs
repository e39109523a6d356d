//! Entries: what a store keeps for subscriptions, retention and the cold tier, by text keys in one ordered table.
//! The `key.rs` of each defines the keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use crate::error::StorageError;
use crate::rows::Rows;

/// A key and its value.
pub type Entry = (String, Bytes);

/// Changed entries, `None` where one is removed.
pub(crate) type ChangedEntries = BTreeMap<String, Option<Bytes>>;

/// A range of keys. The end is exclusive.
pub type KeyRange = (String, String);

/// The smallest key after `key`.
pub(crate) fn successor(key: &str) -> String {
    format!("{key}\0")
}

/// The range that has only this key.
pub(crate) fn only(key: String) -> KeyRange {
    let until = successor(&key);
    (key, until)
}

/// See [`crate::Storage::entries_of`].
pub(crate) fn entries_of(
    view: &impl Rows,
    first: &KeyRange,
    second: &KeyRange,
    limit: usize,
) -> Result<Vec<Entry>, StorageError> {
    let mut entries = view.entries(&first.0, &first.1, usize::MAX)?;
    let remaining = limit.saturating_sub(entries.len());
    entries.extend(view.entries(&second.0, &second.1, remaining)?);
    Ok(entries)
}

/// Adds a range of a view's entries to changes of another store.
pub(crate) fn copy(view: &impl Rows, (from, until): &KeyRange, to: &mut ChangedEntries) -> Result<(), StorageError> {
    let entries = view.entries(from, until, usize::MAX)?;
    to.extend(entries.into_iter().map(|(key, value)| (key, Some(value))));
    Ok(())
}

/// # Errors
/// [`StorageError::Damaged`] unless the value is such a message.
pub(crate) fn decode<M: Message + Default>(value: &Bytes) -> Result<M, StorageError> {
    M::decode(value.clone()).map_err(|error| StorageError::Damaged(format!("an entry: {error}")))
}

/// Decodes the values of entries.
pub(crate) fn decode_all<M: Message + Default>(entries: &[Entry]) -> Result<Vec<M>, StorageError> {
    entries.iter().map(|(_, value)| decode(value)).collect()
}

pub(crate) fn encode(message: &impl Message) -> Option<Bytes> {
    Some(message.encode_to_vec().into())
}

/// Applies the changes within `range` to the `stored` entries. Both are sorted by key, and so is the result.
pub(crate) fn overlay(stored: Vec<Entry>, changed: &ChangedEntries, range: (&str, &str), limit: usize) -> Vec<Entry> {
    let changed = changed.range::<str, _>((std::ops::Bound::Included(range.0), std::ops::Bound::Excluded(range.1)));
    merge(stored, changed, limit)
}

/// Applies changes that are already limited to the range of the `stored` entries. See [`overlay`].
pub(crate) fn merge<'a>(
    stored: Vec<Entry>,
    changed: impl Iterator<Item = (&'a String, &'a Option<Bytes>)>,
    limit: usize,
) -> Vec<Entry> {
    let mut changed = changed.peekable();
    if changed.peek().is_none() {
        return stored;
    }
    let mut merged: BTreeMap<String, Option<Bytes>> =
        stored.into_iter().map(|(key, value)| (key, Some(value))).collect();
    merged.extend(changed.map(|(key, value)| (key.clone(), value.clone())));
    let kept = merged.into_iter().filter_map(|(key, value)| Some((key, value?)));
    kept.take(limit).collect()
}
