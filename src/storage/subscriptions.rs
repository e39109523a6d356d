//! Reads of subscriptions' records, for their leaders and for requests.

use weir_subscription::{Condition, MAX_TOLD, Notification, Notifications, Page, Secrets, Subscription};

use crate::contract::Storage;
use crate::entry::{self, LINKS, NOTES, QUIET_LINKS, SECRETS, UPKEEP, WEBHOOKS};
use crate::error::StorageError;
use crate::rules::{add_links, assemble, note};

/// Which of the queues: see [`weir_subscription::Due`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Queue {
    /// What a subscription's leader does.
    Upkeep,
    /// Webhooks.
    Webhooks,
}

/// A subscription with its links; of those on which nothing is to be done, no more than make [`MAX_TOLD`] in all.
///
/// # Errors
/// [`StorageError`].
pub fn get(storage: &dyn Storage, id: &str) -> Result<Option<Subscription>, StorageError> {
    let quiet = entry::of(QUIET_LINKS, id);
    // The first entry is the subscription itself.
    let mut entries = storage.entries_of(&entry::of(LINKS, id), &quiet, MAX_TOLD + 1)?;
    let quiet_links = entries.split_off(entries.partition_point(|(key, _)| key.starts_with(LINKS)));
    let mut subscription = assemble(entries)?;
    if let Some(subscription) = &mut subscription {
        add_links(subscription, &quiet.0, quiet_links, |_| {})?;
    }
    Ok(subscription)
}

/// A subscription without the links on which nothing is to be done.
///
/// # Errors
/// [`StorageError`].
pub fn without_quiet_links(storage: &dyn Storage, id: &str) -> Result<Option<Subscription>, StorageError> {
    let (from, until) = entry::of(LINKS, id);
    assemble(storage.entries(&from, &until, usize::MAX)?)
}

/// The names of all streams that a subscription is linked to.
///
/// # Errors
/// [`StorageError`].
pub fn linked(storage: &dyn Storage, id: &str) -> Result<Vec<String>, StorageError> {
    let mut names = Vec::new();
    for kind in [LINKS, QUIET_LINKS] {
        let (from, until) = entry::of(kind, id);
        let entries = storage.entries(&from, &until, usize::MAX)?;
        // The subscription itself has no name behind the mark.
        let links = entries.iter().filter_map(|(key, _)| key.strip_prefix(&from));
        names.extend(links.filter(|name| !name.is_empty()).map(ToOwned::to_owned));
    }
    Ok(names)
}

/// Up to `limit` subscriptions after the id `after` that begin with `prefix`; fewer if they have very many links.
///
/// # Errors
/// [`StorageError`].
pub fn list(storage: &dyn Storage, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, StorageError> {
    let mut from = match after.filter(|after| *after >= prefix) {
        Some(after) => entry::of('s', after).1,
        None => format!("s{prefix}"),
    };
    let mut page = Page::default();
    let mut links = 0;
    // Their links lie between them.
    while let Some((key, _)) = storage.entries(&from, "t", 1)?.pop() {
        let id = key.split(entry::MARK).next().and_then(|id| id.strip_prefix('s'));
        let id = id.unwrap_or_default().to_owned();
        if !id.starts_with(prefix) {
            break;
        }
        if page.subscriptions.len() == limit || links >= MAX_TOLD {
            page.more = true;
            break;
        }
        if let Some(subscription) = get(storage, &id)? {
            links += subscription.links.len();
            page.subscriptions.push(subscription);
        }
        from = entry::of('s', &id).1;
    }
    Ok(page)
}

/// Conditions of the subscriptions among up to `limit` entries from the key `from` on, and the key to go on from, if any. It
/// begins with the empty key.
///
/// # Errors
/// [`StorageError`].
pub fn conditions(
    storage: &dyn Storage,
    from: &str,
    limit: usize,
) -> Result<(Vec<Condition>, Option<String>), StorageError> {
    let (first, until) = entry::all('s');
    let entries = storage.entries(from.max(&first), &until, limit)?;
    let next = entries.last().filter(|_| entries.len() == limit);
    let next = next.map(|(key, _)| format!("{key}\0"));
    // Links have the stream behind the mark.
    let heads = entries.iter().filter(|(key, _)| key.ends_with(entry::MARK));
    let conditions = heads.map(|(_, value)| Ok(entry::decode::<Subscription>(value)?.condition()));
    Ok((conditions.collect::<Result<_, StorageError>>()?, next))
}

/// The cluster's secrets, if this store has them.
///
/// # Errors
/// [`StorageError`].
pub fn secrets(storage: &dyn Storage) -> Result<Option<Secrets>, StorageError> {
    let found = storage.entries(SECRETS, "k\0", 1)?;
    found.first().map(|(_, value)| entry::decode(value)).transpose()
}

/// When a subscription is due, in milliseconds of the steady clock, and its id.
pub type QueueEntry = (u64, String);

/// The former name of [`QueueEntry`].
pub type Place = QueueEntry;

/// The first `limit` places of a queue that are `wanted`.
///
/// # Errors
/// [`StorageError`].
pub fn queued(
    storage: &dyn Storage,
    queue: Queue,
    limit: usize,
    wanted: impl Fn(&QueueEntry) -> bool,
) -> Result<Vec<QueueEntry>, StorageError> {
    let (mut from, until) = entry::all(match queue {
        Queue::Upkeep => UPKEEP,
        Queue::Webhooks => WEBHOOKS,
    });
    let damaged = || StorageError::Damaged("a place in a queue of subscriptions".to_owned());
    let parse = |key: &str| {
        let (at, id) = key.get(1..17).zip(key.get(17..)).ok_or_else(damaged)?;
        Ok::<_, StorageError>((u64::from_str_radix(at, 16).map_err(|_| damaged())?, id.to_owned()))
    };
    let mut places = Vec::new();
    loop {
        let page = storage.entries(&from, &until, limit)?;
        for (key, _) in &page {
            places.extend(Some(parse(key)?).filter(&wanted));
            if places.len() == limit {
                return Ok(places);
            }
        }
        match page.last().filter(|_| page.len() == limit) {
            Some((last, _)) => from = format!("{last}\0"),
            None => return Ok(places),
        }
    }
}

/// Notifications that a subscription has not received yet.
///
/// # Errors
/// [`StorageError`].
pub fn notes_for(storage: &dyn Storage, id: &str) -> Result<Option<Notifications>, StorageError> {
    let (from, until) = entry::all(NOTES);
    let mut notes = Vec::new();
    for (key, value) in storage.entries(&from, &until, usize::MAX)? {
        let stream = key.strip_prefix(NOTES).unwrap_or_default();
        let watch = entry::key('w', stream, id);
        let Some((_, watcher)) = storage.entries(&watch, &format!("{watch}\0"), 1)?.pop() else {
            continue;
        };
        notes.push(Notification {
            stream: stream.to_owned(),
            seen: entry::decode(&value)?,
            watchers: vec![entry::decode(&watcher)?],
            is_whole: false,
        });
    }
    Ok((!notes.is_empty()).then_some(Notifications { notes }))
}

/// How many watches there are.
///
/// # Errors
/// [`StorageError`].
pub fn watches(storage: &dyn Storage) -> Result<usize, StorageError> {
    let (from, until) = entry::all('w');
    Ok(storage.entries(&from, &until, usize::MAX)?.len())
}

/// Whether anything is queued or to be told.
///
/// # Errors
/// [`StorageError`].
pub fn has_work(storage: &dyn Storage) -> Result<bool, StorageError> {
    for kind in [NOTES, UPKEEP, WEBHOOKS] {
        let (from, until) = entry::all(kind);
        if !storage.entries(&from, &until, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Up to `limit` streams that have changed, each with `watchers` of those who are to be told at most. Subscriptions that may
/// not be told now are passed over, and so are streams that concern no others.
///
/// # Errors
/// [`StorageError`].
pub fn notes(
    storage: &dyn Storage,
    limit: usize,
    watchers: usize,
    may_be_told: impl Fn(&str) -> bool,
) -> Result<Vec<Notification>, StorageError> {
    let entries = |from: &str, until: &str, limit| storage.entries(from, until, limit);
    let (mut from, until) = entry::all(NOTES);
    let mut notes = Vec::new();
    loop {
        let page = entries(&from, &until, limit)?;
        for found in &page {
            let note = note(entries, found, watchers, &may_be_told)?;
            if note.is_whole || !note.watchers.is_empty() {
                notes.push(note);
            }
            if notes.len() == limit {
                return Ok(notes);
            }
        }
        match page.last().filter(|_| page.len() == limit) {
            Some((last, _)) => from = format!("{last}\0"),
            None => return Ok(notes),
        }
    }
}
