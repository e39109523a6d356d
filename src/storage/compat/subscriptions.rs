//! The released paths of `features/subscriptions`, whose queries take the released trait.

use weir_subscription::{Condition, Notification, Notifications, Page, Secrets, Subscription};

use super::storage::Storage;
pub use super::texts::STILL_DELETING;
use super::to_contract::Released;
use crate::features::subscriptions;
pub use crate::features::subscriptions::{
    Bounds, Filter, Links, Place, Queue, QueueEntry, REPAIR_ID, Registrations, Selected, Selection, WAKE_BYTES,
};
use crate::types::error::StorageError;

/// See [`subscriptions::load`].
pub fn load(storage: &dyn Storage, id: &str, links: &Links) -> Result<Option<Subscription>, StorageError> {
    subscriptions::load(&Released(storage), id, links)
}

/// See [`subscriptions::get`].
pub fn get(storage: &dyn Storage, id: &str) -> Result<Option<Subscription>, StorageError> {
    subscriptions::get(&Released(storage), id)
}

/// See [`subscriptions::without_quiet_links`].
pub fn without_quiet_links(storage: &dyn Storage, id: &str) -> Result<Option<Subscription>, StorageError> {
    subscriptions::without_quiet_links(&Released(storage), id)
}

/// See [`subscriptions::linked`].
pub fn linked(storage: &dyn Storage, id: &str) -> Result<Vec<String>, StorageError> {
    subscriptions::linked(&Released(storage), id)
}

/// See [`subscriptions::list`].
pub fn list(storage: &dyn Storage, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, StorageError> {
    subscriptions::list(&Released(storage), prefix, after, limit)
}

/// See [`subscriptions::list_linked`].
pub fn list_linked(
    storage: &dyn Storage,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
    stream: Option<&str>,
) -> Result<Page, StorageError> {
    subscriptions::list_linked(&Released(storage), prefix, after, limit, stream)
}

/// See [`subscriptions::conditions`].
pub fn conditions(
    storage: &dyn Storage,
    from: &str,
    limit: usize,
) -> Result<(Vec<Condition>, Option<String>), StorageError> {
    subscriptions::conditions(&Released(storage), from, limit)
}

/// See [`subscriptions::secrets`].
pub fn secrets(storage: &dyn Storage) -> Result<Option<Secrets>, StorageError> {
    subscriptions::secrets(&Released(storage))
}

/// See [`subscriptions::queued`].
pub fn queued(
    storage: &dyn Storage,
    queue: Queue,
    limit: usize,
    wanted: impl Fn(&QueueEntry) -> bool,
) -> Result<Vec<QueueEntry>, StorageError> {
    subscriptions::queued(&Released(storage), queue, limit, wanted)
}

/// See [`subscriptions::notes_for`].
pub fn notes_for(storage: &dyn Storage, id: &str) -> Result<Option<Notifications>, StorageError> {
    subscriptions::notes_for(&Released(storage), id)
}

/// See [`subscriptions::watches`].
pub fn watches(storage: &dyn Storage) -> Result<usize, StorageError> {
    subscriptions::watches(&Released(storage))
}

/// See [`subscriptions::registrations`].
pub fn registrations(storage: &dyn Storage, from: &str, limit: usize) -> Result<Registrations, StorageError> {
    subscriptions::registrations(&Released(storage), from, limit)
}

/// See [`subscriptions::has_work`].
pub fn has_work(storage: &dyn Storage) -> Result<bool, StorageError> {
    subscriptions::has_work(&Released(storage))
}

/// See [`subscriptions::notes`].
pub fn notes(
    storage: &dyn Storage,
    limit: usize,
    watchers: usize,
    may_notify: impl Fn(&str) -> bool,
) -> Result<Vec<Notification>, StorageError> {
    subscriptions::notes(&Released(storage), limit, watchers, may_notify)
}

/// See [`subscriptions::notes_from`].
pub fn notes_from(
    storage: &dyn Storage,
    first: &str,
    limit: usize,
    watchers: usize,
    max_bytes: usize,
    may_notify: impl Fn(&str) -> bool,
) -> Result<Vec<Notification>, StorageError> {
    subscriptions::notes_from(&Released(storage), first, limit, watchers, max_bytes, may_notify)
}

/// See [`subscriptions::select`].
pub fn select(
    storage: &dyn Storage,
    id: &str,
    selection: &Selection,
    bounds: Bounds,
) -> Result<Selected<Option<Subscription>>, StorageError> {
    subscriptions::select(&Released(storage), id, selection, bounds)
}

/// See [`subscriptions::ids`].
pub fn ids(storage: &dyn Storage, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
    subscriptions::ids(&Released(storage), after, limit)
}

/// See [`subscriptions::count_below`].
pub fn count_below(storage: &dyn Storage, path: &str, limit: u64) -> Result<u64, StorageError> {
    subscriptions::count_below(&Released(storage), path, limit)
}

/// See [`subscriptions::select_page`].
pub fn select_page(
    storage: &dyn Storage,
    filter: Filter<'_>,
    limit: usize,
    bounds: Bounds,
) -> Result<Selected<Page>, StorageError> {
    subscriptions::select_page(&Released(storage), filter, limit, bounds)
}
