//! Watches in a stream's group. The transaction that changes a watched stream also stores one notification.

use weir_mutant::Mutant;
use weir_protocol::{Feature, StreamName};
use weir_subscription::{Details, Nothing, Notification, Pattern, Response, Rules, StreamPosition, Watcher};

use super::key::{EntryKey, Kind};
use super::stored::value;
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::limits::{EXAMINED_PATTERNS, MATCHED_BYTES};
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};

pub(crate) fn done() -> Response {
    Response::Done(Nothing {})
}

/// Whether the rules have the watches of worker subscriptions.
fn keeps_watches(overlay: &Overlay<'_>) -> bool {
    overlay.rules().of_subscriptions().is_some_and(Rules::has_workers)
}

fn position_of(overlay: &Overlay<'_>, record: &StreamRecord) -> StreamPosition {
    let base = record.base.max(record.earliest()).position();
    StreamPosition {
        incarnation: record.id,
        tail: record.visible_tail().position(),
        gone: false,
        base,
        history: record.history.since(base).encode(),
        details: keeps_watches(overlay).then(|| Details {
            created_at: record.created_at.as_millis(),
            is_closed: record.closed,
            is_trimmed: base > record.base.position(),
        }),
        replaced: None,
    }
}

/// Sets a watch for the next change, unless the stream has already changed.
pub(crate) fn watch(
    overlay: &mut Overlay<'_>,
    stream: &str,
    mut watcher: Watcher,
    at: Moment,
    rules: Rules,
) -> Result<Response, StorageError> {
    let name = StreamName::new(stream).map_err(|error| StorageError::Damaged(error.to_string()))?;
    let record = overlay.load(&name)?;
    // A read that began before the TTL ended may still renew an expired stream. Otherwise its removal fires the watch.
    let counts_as_gone = |record: &StreamRecord| !rules.watches_expired_streams() && record.is_expired(at);
    let record = record.filter(|record| record.state == State::Live && !counts_as_gone(record));
    let current = match &record {
        Some(record) => position_of(overlay, record),
        None => last_position(overlay, stream, &watcher)?,
    };
    if watcher.stays && current.exists() && current.incarnation == watcher.seen.incarnation {
        // A busy stream would otherwise have moved at every attempt.
        if watcher.lags(&current) {
            store_notification(overlay, &name, current.clone())?;
        }
    } else if watcher.seen.differs(&current) {
        return Ok(Response::Moved(current));
    }
    if rules.fences_watches()
        && !current.exists()
        && let Some(notified) = value::<StreamPosition>(overlay, EntryKey::Notification { stream })?
        && notified.incarnation > watcher.seen.incarnation
    {
        // That incarnation is gone, so its notification must neither fire nor settle this watch.
        watcher.seen = StreamPosition { gone: true, ..notified };
    }
    put_watch(overlay, stream, &watcher)?;
    if let Some(mut record) = record.filter(|record| !record.is_watched) {
        record.is_watched = true;
        overlay.put_stream(&name, record);
    }
    Ok(done())
}

/// Where a stream that is gone has ended, as far as that is known.
fn last_position(overlay: &Overlay<'_>, stream: &str, watcher: &Watcher) -> Result<StreamPosition, StorageError> {
    let notified = match watcher.stays {
        true => value::<StreamPosition>(overlay, EntryKey::Notification { stream })?,
        false => None,
    };
    let last = notified.filter(|notified| notified.incarnation == watcher.seen.incarnation);
    Ok(StreamPosition {
        gone: true,
        ..last.unwrap_or_else(|| watcher.seen.clone())
    })
}

/// Stores a notification after an append to a watched stream. An unwatched stream costs only a flag check.
pub(crate) fn appended(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
) -> Result<(), StorageError> {
    if record.is_watched {
        record.is_watched = false;
        store_notification(overlay, name, position_of(overlay, record))?;
    }
    Ok(())
}

/// Stores a notification after a watched stream was closed.
pub(crate) fn closed(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
) -> Result<(), StorageError> {
    if keeps_watches(overlay) {
        appended(overlay, name, record)?;
    }
    Ok(())
}

/// Stores a notification after a watched stream was deleted or has expired.
pub(crate) fn gone(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
) -> Result<(), StorageError> {
    let mut is_watched = std::mem::take(&mut record.is_watched);
    if !is_watched && keeps_watches(overlay) && record.state == State::Live {
        // While a notification is on its way, the record has no flag for the watches that stay.
        let notified = value::<StreamPosition>(overlay, EntryKey::Notification { stream: name.as_str() })?;
        is_watched = notified.is_some_and(|notified| notified.incarnation == record.id);
    }
    if is_watched {
        let gone = StreamPosition {
            gone: true,
            ..position_of(overlay, record)
        };
        store_notification(overlay, name, gone)?;
    }
    Ok(())
}

/// Stores a notification for a new stream, if a pattern matches it or a subscription waits for it.
pub(crate) fn created(overlay: &mut Overlay<'_>, name: &StreamName, record: &StreamRecord) -> Result<(), StorageError> {
    if overlay.rules().of_subscriptions().is_none() {
        return Ok(());
    }
    let (from, until) = Kind::Watch.range_of(name.as_str());
    let has_watch = !overlay.entries(&from, &until, 1)?.is_empty();
    let is_awaited = match_patterns(overlay, name.as_str(), "")? || has_watch;
    if is_awaited {
        store_notification(overlay, name, position_of(overlay, record))?;
    }
    Ok(())
}

fn store_notification(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    mut seen: StreamPosition,
) -> Result<(), StorageError> {
    let key = EntryKey::Notification { stream: name.as_str() };
    if keeps_watches(overlay)
        && let Some(undelivered) = value::<StreamPosition>(overlay, key)?
    {
        seen.replaced = if undelivered.incarnation == seen.incarnation {
            undelivered.replaced
        } else {
            Some(Box::new(undelivered.alone()))
        };
    }
    overlay.put_entry(key.encode(), entry::encode(&seen));
    Ok(())
}

/// After a notification was removed, makes the stream's next change fire the watches that have stayed.
fn watch_again(overlay: &mut Overlay<'_>, stream: &str, notified: &StreamPosition) -> Result<(), StorageError> {
    let (from, until) = Kind::Watch.range_of(stream);
    if !keeps_watches(overlay) || overlay.entries(&from, &until, 1)?.is_empty() {
        return Ok(());
    }
    let name = StreamName::new(stream).map_err(|error| StorageError::Damaged(error.to_string()))?;
    let is_same = |record: &StreamRecord| record.state == State::Live && record.id == notified.incarnation;
    let Some(mut record) = overlay.load(&name)?.filter(is_same) else {
        return Ok(());
    };
    let current = position_of(overlay, &record);
    if current.tail != notified.tail || current.is_closed() != notified.is_closed() {
        store_notification(overlay, &name, current)?;
    } else if !record.is_watched {
        record.is_watched = true;
        overlay.put_stream(&name, record);
    }
    Ok(())
}

/// Removes the watches that were notified. Removes the notification after the last of them, unless the stream has
/// changed again. If the stream is still being compared with patterns, does the next page of that instead.
pub(crate) fn settle(overlay: &mut Overlay<'_>, notification: &Notification) -> Result<Response, StorageError> {
    let stream = &notification.stream;
    let stored: Option<StreamPosition> = value(overlay, EntryKey::Notification { stream })?;
    let is_outdated = fences_watches(overlay)
        && stored
            .as_ref()
            .is_none_or(|stored| stored.incarnation != notification.seen.incarnation)
        && !weir_mutant::is(Mutant::SettleAnyIncarnation);
    for watcher in &notification.watchers {
        // A watch for a stream's creation is the same for every incarnation, so only the latest one settles it. Settling a
        // watch at its own position cancels it.
        if is_outdated && !watcher.seen.exists() && watcher.seen != notification.seen {
            continue;
        }
        settle_watch(overlay, notification, watcher)?;
    }
    let Some(stored) = stored else {
        return Ok(done());
    };
    let key = EntryKey::Notification { stream }.encode();
    if let Some(next) = value::<String>(overlay, EntryKey::Matching { stream })? {
        overlay.put_entry(EntryKey::Matching { stream }.encode(), None);
        match_patterns(overlay, stream, &next)?;
        // Rewriting it wakes the leader.
        overlay.put_entry(key, entry::encode(&stored));
    } else if notification.is_whole && stored == notification.seen {
        overlay.put_entry(key, None);
        watch_again(overlay, stream, &stored)?;
    }
    Ok(done())
}

/// Removes a watch that was notified, or moves it on if its subscription keeps it.
fn settle_watch(overlay: &mut Overlay<'_>, notification: &Notification, watcher: &Watcher) -> Result<(), StorageError> {
    let stream = &notification.stream;
    let id = &watcher.id;
    let is_kept = keeps_watches(overlay) && notification.kept.contains(&watcher.number);
    for number in [None, Some(watcher.number)] {
        let key = EntryKey::Watch { stream, id, number };
        // The watch may have been set again in the meantime. One that stays has moved on without its subscription's knowledge.
        let is_meant = |existing: &Watcher| {
            existing == watcher || (existing.stays && !is_kept && existing.seen.incarnation == watcher.seen.incarnation)
        };
        if let Some(existing) = value(overlay, key)?.filter(is_meant) {
            let kept = is_kept.then(|| Watcher {
                seen: notification.seen.alone(),
                matched: None,
                stays: true,
                ..existing
            });
            overlay.put_entry(key.encode(), kept.as_ref().and_then(entry::encode));
        }
    }
    Ok(())
}

pub(super) fn fences_watches(overlay: &Overlay<'_>) -> bool {
    overlay.rules().of_subscriptions().is_some_and(Rules::fences_watches)
}

fn put_watch(overlay: &mut Overlay<'_>, stream: &str, watcher: &Watcher) -> Result<(), StorageError> {
    let id = &watcher.id;
    let key = |number| EntryKey::Watch { stream, id, number };
    // An earlier version may have stored it without its number.
    remove_if(overlay, key(None), |existing: Watcher| {
        existing.number == watcher.number
    })?;
    let number = fences_watches(overlay).then_some(watcher.number);
    overlay.put_entry(key(number).encode(), entry::encode(watcher));
    Ok(())
}

fn remove_if<M: prost::Message + Default>(
    overlay: &mut Overlay<'_>,
    key: EntryKey<'_>,
    predicate: impl FnOnce(M) -> bool,
) -> Result<(), StorageError> {
    if value(overlay, key)?.is_some_and(predicate) {
        overlay.put_entry(key.encode(), None);
    }
    Ok(())
}

fn prefix(pattern: &Pattern) -> String {
    weir_subscription::Glob::parse(&pattern.pattern).map_or_else(|_| String::new(), |glob| glob.prefix())
}

pub(crate) fn set_pattern(overlay: &mut Overlay<'_>, pattern: &Pattern) -> Result<Response, StorageError> {
    let prefix = &prefix(pattern);
    let id = &pattern.id;
    // An earlier version may have stored it without its number.
    drop_pattern(overlay, pattern)?;
    let number = fences_watches(overlay).then_some(pattern.number);
    overlay.put_entry(
        EntryKey::Pattern { prefix, id, number }.encode(),
        entry::encode(pattern),
    );
    Ok(done())
}

/// Removes a pattern, unless it belongs to another subscription with the same id.
pub(crate) fn drop_pattern(overlay: &mut Overlay<'_>, pattern: &Pattern) -> Result<Response, StorageError> {
    let prefix = &prefix(pattern);
    let id = &pattern.id;
    for number in [None, Some(pattern.number)] {
        let key = EntryKey::Pattern { prefix, id, number };
        remove_if(overlay, key, |existing: Pattern| existing.number == pattern.number)?;
    }
    Ok(done())
}

/// Sets a watch for each pattern that matches a new stream's name, from the pattern with the key `first` on. Only patterns whose
/// literal prefix is a prefix of the name are read. If they are many, each [`settle`] of the notification examines
/// further ones. Returns whether a notification is needed.
fn match_patterns(overlay: &mut Overlay<'_>, stream: &str, first: &str) -> Result<bool, StorageError> {
    let (start, end) = Kind::Pattern.range();
    if overlay.entries(&start, &end, 1)?.is_empty() {
        return Ok(false);
    }
    let is_paged = overlay.rules().has(Feature::IndexedLinks);
    let mut left = if is_paged { EXAMINED_PATTERNS } else { usize::MAX };
    let mut matched_bytes = 0;
    let ends = stream.match_indices('/').map(|(at, _)| at);
    for end in [0].into_iter().chain(ends).chain([stream.len()]) {
        let (from, until) = Kind::Pattern.range_of(&stream[..end]);
        if first >= until.as_str() {
            continue;
        }
        for (key, value) in overlay.entries(first.max(&from), &until, left.saturating_add(1))? {
            if left == 0 || (is_paged && matched_bytes >= MATCHED_BYTES) {
                overlay.put_entry(EntryKey::Matching { stream }.encode(), entry::encode(&key));
                return Ok(true);
            }
            left -= 1;
            let pattern: Pattern = entry::decode(&value)?;
            if !pattern.matches(stream) {
                continue;
            }
            matched_bytes += stream.len() + value.len();
            let watcher = Watcher {
                matched: Some(pattern.pattern),
                id: pattern.id,
                number: pattern.number,
                ..Watcher::default()
            };
            put_watch(overlay, stream, &watcher)?;
        }
    }
    Ok(matched_bytes > 0)
}
