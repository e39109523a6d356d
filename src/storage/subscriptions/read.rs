//! Reads of subscriptions' records, for their leaders and for requests.

use weir_subscription::{
    Condition, MAX_TOLD, Notification, Notifications, Page, Secrets, StreamPosition, Subscription, Watcher,
};

use super::key::{EntryKey, Kind, Queue};
use super::stored::{add_links, assemble};
use crate::contract::Storage;
use crate::entry::{self, Entry, KeyRange};
use crate::error::StorageError;
use crate::limits::WATCHERS_PER_READ;

/// Which links of a subscription to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Links {
    /// None.
    None,
    /// Those that are not quiet: see [`weir_subscription::Linked::is_quiet`].
    Active,
    /// The active ones, and those of these streams.
    Named(Vec<String>),
    /// The active ones, and quiet ones up to [`MAX_TOLD`] in all.
    All,
}

fn scan(storage: &dyn Storage, (from, until): &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError> {
    storage.entries(from, until, limit)
}

/// Reads a subscription.
///
/// # Errors
/// [`StorageError`].
pub fn load(storage: &dyn Storage, id: &str, links: &Links) -> Result<Option<Subscription>, StorageError> {
    let active = Kind::Subscription.range_of(id);
    assemble(match links {
        Links::None => scan(storage, &EntryKey::Subscription { id }.range(), 1)?,
        Links::Active => scan(storage, &active, usize::MAX)?,
        Links::Named(streams) => return load_named(storage, id, streams),
        // The first entry is the subscription itself.
        Links::All => storage.entries_of(&active, &Kind::QuietLink.range_of(id), MAX_TOLD + 1)?,
    })
}

fn load_named(storage: &dyn Storage, id: &str, streams: &[String]) -> Result<Option<Subscription>, StorageError> {
    let Some(mut subscription) = load(storage, id, &Links::Active)? else {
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

/// [`load`] with [`Links::All`].
///
/// # Errors
/// [`StorageError`].
pub fn get(storage: &dyn Storage, id: &str) -> Result<Option<Subscription>, StorageError> {
    load(storage, id, &Links::All)
}

/// [`load`] with [`Links::Active`].
///
/// # Errors
/// [`StorageError`].
pub fn without_quiet_links(storage: &dyn Storage, id: &str) -> Result<Option<Subscription>, StorageError> {
    load(storage, id, &Links::Active)
}

/// The names of all streams that a subscription is linked to.
///
/// # Errors
/// [`StorageError`].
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

/// Up to `limit` subscriptions after the id `after` that begin with `prefix`; fewer if they have very many links.
///
/// # Errors
/// [`StorageError`].
pub fn list(storage: &dyn Storage, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, StorageError> {
    list_linked(storage, prefix, after, limit, None)
}

fn is_linked(storage: &dyn Storage, id: &str, stream: &str) -> Result<bool, StorageError> {
    let [active, quiet] =
        [EntryKey::ActiveLink { id, stream }, EntryKey::QuietLink { id, stream }].map(EntryKey::range);
    Ok(!storage.entries_of(&active, &quiet, 1)?.is_empty())
}

/// As [`list`], and with `stream` only those that are linked to it. That takes a lookup for each subscription.
///
/// # Errors
/// [`StorageError`].
pub fn list_linked(
    storage: &dyn Storage,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
    stream: Option<&str>,
) -> Result<Page, StorageError> {
    let mut from = match after.filter(|after| *after >= prefix) {
        Some(after) => Kind::Subscription.range_of(after).1,
        None => EntryKey::Subscription { id: prefix }.encode(),
    };
    let mut page = Page::default();
    let mut links = 0;
    // Their links lie between them.
    while let Some((key, _)) = storage.entries(&from, &Kind::Subscription.range().1, 1)?.pop() {
        let id = match EntryKey::decode(&key)? {
            EntryKey::Subscription { id } | EntryKey::ActiveLink { id, .. } if id.starts_with(prefix) => id,
            _ => break,
        };
        from = Kind::Subscription.range_of(id).1;
        if let Some(stream) = stream
            && !is_linked(storage, id, stream)?
        {
            continue;
        }
        if page.subscriptions.len() == limit || links >= MAX_TOLD {
            page.more = true;
            break;
        }
        if let Some(subscription) = get(storage, id)? {
            links += subscription.links.len();
            page.subscriptions.push(subscription);
        }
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
    let (first, until) = Kind::Subscription.range();
    let entries = storage.entries(from.max(&first), &until, limit)?;
    let next = entries.last().filter(|_| entries.len() == limit);
    let next = next.map(|(key, _)| entry::successor(key));
    let heads = entries
        .iter()
        .filter(|(key, _)| matches!(EntryKey::decode(key), Ok(EntryKey::Subscription { .. })));
    let conditions = heads.map(|(_, value)| Ok(entry::decode::<Subscription>(value)?.condition()));
    Ok((conditions.collect::<Result<_, StorageError>>()?, next))
}

/// The cluster's secrets, if this store has them.
///
/// # Errors
/// [`StorageError`].
pub fn secrets(storage: &dyn Storage) -> Result<Option<Secrets>, StorageError> {
    let found = scan(storage, &EntryKey::Secrets.range(), 1)?;
    found.first().map(|(_, value)| entry::decode(value)).transpose()
}

/// When a subscription is due, in milliseconds of the steady clock, and its id.
pub type QueueEntry = (u64, String);

/// The former name of [`QueueEntry`].
pub type Place = QueueEntry;

/// The first `limit` entries of a queue that are `wanted`.
///
/// # Errors
/// [`StorageError`].
pub fn queued(
    storage: &dyn Storage,
    queue: Queue,
    limit: usize,
    wanted: impl Fn(&QueueEntry) -> bool,
) -> Result<Vec<QueueEntry>, StorageError> {
    let (mut from, until) = Kind::from(queue).range();
    let mut entries = Vec::new();
    loop {
        let page = storage.entries(&from, &until, limit)?;
        for (key, _) in &page {
            if let EntryKey::Queued { at, id, .. } = EntryKey::decode(key)? {
                entries.extend(Some((at, id.to_owned())).filter(&wanted));
            }
            if entries.len() == limit {
                return Ok(entries);
            }
        }
        match page.last().filter(|_| page.len() == limit) {
            Some((last, _)) => from = entry::successor(last),
            None => return Ok(entries),
        }
    }
}

/// Notifications that a subscription has not received yet.
///
/// # Errors
/// [`StorageError`].
pub fn notes_for(storage: &dyn Storage, id: &str) -> Result<Option<Notifications>, StorageError> {
    let (from, until) = Kind::Notification.range();
    let mut notes = Vec::new();
    for (key, value) in storage.entries(&from, &until, usize::MAX)? {
        let EntryKey::Notification { stream } = EntryKey::decode(&key)? else {
            continue;
        };
        let number = None;
        let watchers = scan(storage, &EntryKey::Watch { stream, id, number }.range(), usize::MAX)?;
        if watchers.is_empty() {
            continue;
        }
        notes.push(Notification {
            stream: stream.to_owned(),
            seen: entry::decode(&value)?,
            watchers: watchers
                .iter()
                .map(|(_, value)| entry::decode(value))
                .collect::<Result<_, _>>()?,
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
    let (from, until) = Kind::Watch.range();
    Ok(storage.entries(&from, &until, usize::MAX)?.len())
}

/// Whether anything is queued or to be told.
///
/// # Errors
/// [`StorageError`].
pub fn has_work(storage: &dyn Storage) -> Result<bool, StorageError> {
    for kind in Kind::WORK {
        let (from, until) = kind.range();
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
    let (mut from, until) = Kind::Notification.range();
    let mut notes = Vec::new();
    loop {
        let page = storage.entries(&from, &until, limit)?;
        for (key, value) in &page {
            let EntryKey::Notification { stream } = EntryKey::decode(key)? else {
                continue;
            };
            let note = notification(storage, stream, entry::decode(value)?, watchers, &may_be_told)?;
            if note.is_whole || !note.watchers.is_empty() {
                notes.push(note);
            }
            if notes.len() == limit {
                return Ok(notes);
            }
        }
        match page.last().filter(|_| page.len() == limit) {
            Some((last, _)) => from = entry::successor(last),
            None => return Ok(notes),
        }
    }
}

/// Reads what is to be told of a note: `limit` watchers at most, and only those whose ids `may_be_told`.
fn notification(
    storage: &dyn Storage,
    stream: &str,
    seen: StreamPosition,
    limit: usize,
    may_be_told: impl Fn(&str) -> bool,
) -> Result<Notification, StorageError> {
    let mut note = Notification {
        stream: stream.to_owned(),
        seen,
        ..Notification::default()
    };
    let (mut from, until) = Kind::Watch.range_of(stream);
    let mut is_whole = true;
    // Those who were told watch what comes next, before those who were not.
    loop {
        let page = storage.entries(&from, &until, WATCHERS_PER_READ)?;
        for (_, value) in &page {
            let watcher: Watcher = entry::decode(value)?;
            if !is_news(&note.seen, &watcher) {
                continue;
            }
            if !may_be_told(&watcher.id) {
                is_whole = false;
                continue;
            }
            if note.watchers.len() == limit {
                return Ok(note);
            }
            note.watchers.push(watcher);
        }
        match page.last().filter(|_| page.len() == WATCHERS_PER_READ) {
            Some((last, _)) => from = entry::successor(last),
            None => break,
        }
    }
    note.is_whole = is_whole;
    Ok(note)
}

/// Whether a watcher is to be told that the stream was so. One that knows a later state waits for another note.
fn is_news(seen: &StreamPosition, watcher: &Watcher) -> bool {
    let known = &watcher.seen;
    let is_later = match known.incarnation == seen.incarnation {
        true => (known.gone, known.tail) > (seen.gone, seen.tail),
        false => known.incarnation > seen.incarnation,
    };
    watcher.matched.is_some() || (known.differs(seen) && !is_later)
}
