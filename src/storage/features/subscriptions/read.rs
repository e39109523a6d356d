//! Reads subscription records, for requests and for the leader's background work.

use weir_subscription::{
    Condition, Notification, Notifications, Pattern, Secrets, StreamPosition, Subscription, Watcher,
};

use super::index::Summary;
use super::key::{EntryKey, Kind, Queue};
use super::select::{Bounds, Selection, select};
use super::stored::{add_links, assemble};
use crate::contract::Storage;
use crate::types::entry::{self, Entry, KeyRange};
use crate::types::error::StorageError;
use crate::types::limits::{NOTIFICATIONS_PER_CLAIM, WATCHERS_PER_READ};

/// Which links to read of a subscription that is not indexed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Links {
    /// None.
    None,
    /// Links that are not quiet: see [`weir_subscription::Linked::is_quiet`].
    Active,
    /// The active links, and the links to these streams.
    Named(Vec<String>),
    /// The active links, and quiet links up to [`weir_subscription::MAX_TOLD`] in all.
    All,
}

fn scan(storage: &dyn Storage, (from, until): &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError> {
    storage.entries(from, until, limit)
}

/// The key at which the page after `page` begins. `None` if `page` is not full, and so is the last.
fn next_page_key(page: &[Entry], limit: usize) -> Option<String> {
    if page.len() != limit {
        return None;
    }
    page.last().map(|(key, _)| entry::successor(key))
}

/// As [`select`], without a bound on memory.
pub fn load(storage: &dyn Storage, id: &str, selection: &Selection) -> Result<Option<Subscription>, StorageError> {
    Ok(select(storage, id, selection, Bounds::NONE)?.value)
}

/// Reads a subscription as versions up to 6 store it, with at most `max_links` once quiet ones are added. `None` also if it is
/// indexed.
pub(super) fn load_unindexed(
    storage: &dyn Storage,
    id: &str,
    links: &Links,
    max_links: usize,
) -> Result<Option<Subscription>, StorageError> {
    let active = Kind::Subscription.range_of(id);
    let is_unindexed = |entries: &[Entry]| match entries.first() {
        Some((key, head)) if *key == active.0 => Summary::decode_from(head).map(|summary| summary.is_none()),
        _ => Ok(false),
    };
    let head = scan(storage, &entry::only(active.0.clone()), 1)?;
    if !is_unindexed(&head)? {
        return Ok(None);
    }
    let entries = match links {
        Links::None => head,
        Links::Active => scan(storage, &active, usize::MAX)?,
        Links::Named(streams) => return load_named(storage, id, streams),
        // The first entry is the subscription itself.
        Links::All => storage.entries_of(&active, &Kind::QuietLink.range_of(id), max_links.saturating_add(1))?,
    };
    // The version may have changed since the first read.
    if is_unindexed(&entries)? {
        assemble(entries)
    } else {
        Ok(None)
    }
}

fn load_named(storage: &dyn Storage, id: &str, streams: &[String]) -> Result<Option<Subscription>, StorageError> {
    let Some(mut subscription) = load_unindexed(storage, id, &Links::Active, 0)? else {
        return Ok(None);
    };
    for stream in streams {
        if !subscription.links.contains_key(stream) {
            // Both keys in one view: the link may have become active since.
            let keys = [EntryKey::ActiveLink { id, stream }, EntryKey::QuietLink { id, stream }];
            let [active, quiet] = keys.map(EntryKey::range);
            add_links(&mut subscription, storage.entries_of(&active, &quiet, 1)?, |_| {})?;
        }
    }
    Ok(Some(subscription))
}

/// The names of all streams that a subscription is linked to.
pub fn linked(storage: &dyn Storage, id: &str) -> Result<Vec<String>, StorageError> {
    let mut names = Vec::new();
    for kind in [Kind::Subscription, Kind::QuietLink] {
        for (key, _) in scan(storage, &kind.range_of(id), usize::MAX)? {
            if let EntryKey::ActiveLink { stream, .. } | EntryKey::QuietLink { stream, .. } = EntryKey::decode(&key)? {
                names.push(stream.to_owned());
            }
        }
    }
    Ok(names)
}

/// Scans up to `limit` entries from the key `from`, which is empty at first. Returns the conditions of the
/// subscriptions among them, and the key to continue from, if any.
pub fn conditions(
    storage: &dyn Storage,
    from: &str,
    limit: usize,
    now: u64,
) -> Result<(Vec<Condition>, Option<String>), StorageError> {
    let (first, until) = Kind::Subscription.range();
    let entries = storage.entries(from.max(&first), &until, limit)?;
    let next = next_page_key(&entries, limit);
    let heads = entries
        .iter()
        .filter(|(key, _)| matches!(EntryKey::decode(key), Ok(EntryKey::Subscription { .. })));
    let conditions = heads.map(|(_, value)| {
        let mut subscription: Subscription = entry::decode(value)?;
        subscription.check_attendance(now);
        Ok(subscription.condition())
    });
    Ok((conditions.collect::<Result<_, StorageError>>()?, next))
}

/// The cluster's secrets, if this store has them.
pub fn secrets(storage: &dyn Storage) -> Result<Option<Secrets>, StorageError> {
    let entries = scan(storage, &EntryKey::Secrets.range(), 1)?;
    entries.first().map(|(_, value)| entry::decode(value)).transpose()
}

/// When a subscription is due, in milliseconds of the steady clock, and its id.
pub type QueueEntry = (u64, String);

/// The first `limit` entries of a queue that are `wanted`.
pub fn queued(
    storage: &dyn Storage,
    queue: Queue,
    limit: usize,
    wanted: impl Fn(&QueueEntry) -> bool,
) -> Result<Vec<QueueEntry>, StorageError> {
    let (mut from, until) = Kind::from(queue).range();
    let mut entries = Vec::new();
    let ownership = storage.ownership();
    loop {
        let page = storage.entries(&from, &until, limit)?;
        for (key, _) in &page {
            if let EntryKey::Queued { at, id, .. } = EntryKey::decode(key)?
                && (id == super::REPAIR_ID || ownership.owns_subscription(id))
            {
                let candidate = (at, id.to_owned());
                if wanted(&candidate) {
                    entries.push(candidate);
                }
            }
            if entries.len() == limit {
                return Ok(entries);
            }
        }
        match next_page_key(&page, limit) {
            Some(next) => from = next,
            None => return Ok(entries),
        }
    }
}

/// The first notifications that a subscription has not received yet.
pub fn notes_for(storage: &dyn Storage, id: &str) -> Result<Option<Notifications>, StorageError> {
    let (from, until) = Kind::Notification.range();
    let mut next = Some(from);
    let mut notes = Vec::new();
    let ownership = storage.ownership();
    while notes.len() < NOTIFICATIONS_PER_CLAIM
        && let Some(from) = next
    {
        let page = storage.entries(&from, &until, NOTIFICATIONS_PER_CLAIM)?;
        next = next_page_key(&page, NOTIFICATIONS_PER_CLAIM);
        for (key, value) in page {
            let EntryKey::Notification { stream } = EntryKey::decode(&key)? else {
                continue;
            };
            let number = None;
            let watchers = scan(
                storage,
                &EntryKey::Watch { stream, id, number }.range(),
                WATCHERS_PER_READ,
            )?;
            if watchers.is_empty() || !ownership.owns(stream) {
                continue;
            }
            notes.push(Notification {
                stream: stream.to_owned(),
                seen: entry::decode(&value)?,
                watchers: entry::decode_all(&watchers)?,
                ..Notification::default()
            });
        }
    }
    Ok((!notes.is_empty()).then_some(Notifications { notes }))
}

/// Counts the watches.
pub fn watches(storage: &dyn Storage) -> Result<usize, StorageError> {
    let (from, until) = Kind::Watch.range();
    Ok(storage.entries(&from, &until, usize::MAX)?.len())
}

/// A page of what subscriptions have registered in a group.
#[derive(Debug, Default)]
pub struct Registrations {
    /// Patterns.
    pub patterns: Vec<Pattern>,
    /// Watches, with their streams.
    pub watches: Vec<(String, Watcher)>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}

/// Up to `limit` patterns and as many watches, from the key `from`, which is empty at first.
pub fn registrations(storage: &dyn Storage, from: &str, limit: usize) -> Result<Registrations, StorageError> {
    let mut page = Registrations::default();
    let ownership = storage.ownership();
    for (first, until) in [Kind::Pattern.range(), Kind::Watch.range()] {
        if from >= until.as_str() {
            continue;
        }
        let entries = storage.entries(from.max(&first), &until, limit)?;
        for (key, value) in &entries {
            match EntryKey::decode(key)? {
                EntryKey::Pattern { .. } => page.patterns.push(entry::decode(value)?),
                EntryKey::Watch { stream, .. } if ownership.owns(stream) => {
                    page.watches.push((stream.to_owned(), entry::decode(value)?));
                }
                _ => {}
            }
        }
        if entries.len() == limit {
            page.next = entries.last().map(|(key, _)| entry::successor(key));
            break;
        }
    }
    Ok(page)
}

/// Whether any queue entry or notification is outstanding.
pub fn has_work(storage: &dyn Storage) -> Result<bool, StorageError> {
    for kind in Kind::WORK {
        let (from, until) = kind.range();
        if !storage.entries(&from, &until, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Up to `limit` notifications, each with at most `watchers` watchers. Skips subscriptions that `may_notify` rejects,
/// and notifications that have only such watchers. One without watchers needs only to be settled.
pub fn notes(
    storage: &dyn Storage,
    limit: usize,
    watchers: usize,
    may_notify: impl Fn(&str) -> bool,
) -> Result<Vec<Notification>, StorageError> {
    notes_from(storage, "", limit, watchers, usize::MAX, may_notify)
}

/// As [`notes`], from the stream `first` on. The notifications share about `max_bytes`, but each may have one watcher.
pub fn notes_from(
    storage: &dyn Storage,
    first: &str,
    limit: usize,
    watchers: usize,
    max_bytes: usize,
    may_notify: impl Fn(&str) -> bool,
) -> Result<Vec<Notification>, StorageError> {
    let (mut from, until) = Kind::Notification.range();
    if !first.is_empty() {
        from = EntryKey::Notification { stream: first }.encode();
    }
    let mut notes = Vec::new();
    let ownership = storage.ownership();
    loop {
        let page = storage.entries(&from, &until, limit)?;
        let share_bytes = max_bytes / (notes.len() + page.len()).max(1);
        for (key, value) in &page {
            let EntryKey::Notification { stream } = EntryKey::decode(key)? else {
                continue;
            };
            if !ownership.owns(stream) {
                continue;
            }
            // Before the watchers are read: a notification must not count as whole while patterns may add more of them.
            let is_matching = !scan(storage, &entry::only(EntryKey::Matching { stream }.encode()), 1)?.is_empty();
            let mut notification = notification(
                storage,
                stream,
                entry::decode(value)?,
                watchers,
                share_bytes,
                &may_notify,
            )?;
            notification.is_whole &= !is_matching;
            if is_matching || notification.is_whole || !notification.watchers.is_empty() {
                notes.push(notification);
            }
            if notes.len() == limit {
                return Ok(notes);
            }
        }
        match next_page_key(&page, limit) {
            Some(next) => from = next,
            None => return Ok(notes),
        }
    }
}

/// Builds a notification with at most `limit` watchers and about `max_bytes`, all of which `may_notify` accepts.
fn notification(
    storage: &dyn Storage,
    stream: &str,
    seen: StreamPosition,
    limit: usize,
    max_bytes: usize,
    may_notify: impl Fn(&str) -> bool,
) -> Result<Notification, StorageError> {
    let mut notification = Notification {
        stream: stream.to_owned(),
        seen,
        ..Notification::default()
    };
    let (mut from, until) = Kind::Watch.range_of(stream);
    let mut is_whole = true;
    let mut bytes = 0;
    // Watchers that were notified may already have set a new watch, so keep paging past them.
    loop {
        let page = storage.entries(&from, &until, WATCHERS_PER_READ)?;
        for (_, value) in &page {
            let watcher: Watcher = entry::decode(value)?;
            if !needs_notification(&notification.seen, &watcher) {
                continue;
            }
            if !may_notify(&watcher.id) {
                is_whole = false;
                continue;
            }
            if notification.watchers.len() == limit || bytes > max_bytes {
                return Ok(notification);
            }
            // Each watcher gets a command with the stream's name.
            bytes += stream.len() + value.len();
            notification.watchers.push(watcher);
        }
        match next_page_key(&page, WATCHERS_PER_READ) {
            Some(next) => from = next,
            None => break,
        }
    }
    notification.is_whole = is_whole;
    Ok(notification)
}

/// Whether a watcher needs the notification for `seen`. A watcher at a later position waits for the next
/// notification.
fn needs_notification(seen: &StreamPosition, watcher: &Watcher) -> bool {
    let watched = &watcher.seen;
    let is_later = if watched.incarnation == seen.incarnation {
        (watched.gone, watched.tail) > (seen.gone, seen.tail)
    } else {
        watched.incarnation > seen.incarnation
    };
    watcher.matched.is_some() || (watcher.lags(seen) && !is_later)
}
