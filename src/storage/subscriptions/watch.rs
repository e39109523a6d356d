//! What a stream's group does for subscriptions: tells them once when the stream changes, in the transaction that changes it.

use weir_protocol::StreamName;
use weir_subscription::{Nothing, Notification, Pattern, Response, Rules, StreamPosition, Watcher};

use super::key::{EntryKey, Kind};
use super::stored::value;
use crate::entry;
use crate::error::StorageError;
use crate::moment::Moment;
use crate::overlay::Overlay;
use crate::record::{State, StreamRecord};
use crate::rows::Rows;

pub(crate) fn done() -> Response {
    Response::Done(Nothing {})
}

fn seen(record: &StreamRecord) -> StreamPosition {
    StreamPosition {
        incarnation: record.id,
        tail: record.tail.position(),
        gone: false,
        base: record.base.position(),
    }
}

/// Has a subscription told of the next change, unless the stream has changed already.
pub(crate) fn watch<R: Rows>(
    overlay: &mut Overlay<'_, R>,
    stream: &str,
    watcher: Watcher,
    at: Moment,
    rules: Rules,
) -> Result<Response, StorageError> {
    let name = StreamName::new(stream).map_err(|error| StorageError::Damaged(error.to_string()))?;
    let record = overlay.load(&name)?;
    // A read from before the end of its TTL may still renew an expired stream. If none does, its removal is told.
    let is_over = |record: &StreamRecord| !rules.watches_expired_streams() && record.is_expired(at);
    let record = record.filter(|record| record.state == State::Live && !is_over(record));
    let now = match &record {
        Some(record) => seen(record),
        None => StreamPosition {
            gone: true,
            ..watcher.seen
        },
    };
    if watcher.seen.differs(&now) {
        return Ok(Response::Moved(now));
    }
    overlay.put_entry(watch_key(stream, &watcher).encode(), entry::encode(&watcher));
    if let Some(mut record) = record.filter(|record| !record.is_watched) {
        record.is_watched = true;
        overlay.put_stream(&name, record);
    }
    Ok(done())
}

/// After an append: leaves a note for those who watch. Costs nothing where nobody does.
pub(crate) fn appended<R: Rows>(overlay: &mut Overlay<'_, R>, name: &StreamName, record: &mut StreamRecord) {
    if std::mem::take(&mut record.is_watched) {
        leave_note(overlay, name, seen(record));
    }
}

/// After a stream has gone.
pub(crate) fn gone<R: Rows>(overlay: &mut Overlay<'_, R>, name: &StreamName, record: &mut StreamRecord) {
    if std::mem::take(&mut record.is_watched) {
        let gone = StreamPosition {
            gone: true,
            ..seen(record)
        };
        leave_note(overlay, name, gone);
    }
}

/// After a create: links the stream to the subscriptions whose pattern it matches, and tells those who waited for it.
pub(crate) fn created<R: Rows>(
    overlay: &mut Overlay<'_, R>,
    name: &StreamName,
    record: &StreamRecord,
) -> Result<(), StorageError> {
    if overlay.rules().of_subscriptions().is_none() {
        return Ok(());
    }
    let (from, until) = Kind::Watch.range_of(name.as_str());
    let mut is_awaited = !overlay.entries(&from, &until, 1)?.is_empty();
    for pattern in matching(overlay, name.as_str())? {
        is_awaited = true;
        let watcher = Watcher {
            matched: Some(pattern.pattern),
            id: pattern.id,
            number: pattern.number,
            seen: StreamPosition::default(),
        };
        overlay.put_entry(watch_key(name.as_str(), &watcher).encode(), entry::encode(&watcher));
    }
    if is_awaited {
        leave_note(overlay, name, seen(record));
    }
    Ok(())
}

fn leave_note<R: Rows>(overlay: &mut Overlay<'_, R>, name: &StreamName, seen: StreamPosition) {
    let stream = name.as_str();
    overlay.put_entry(EntryKey::Notification { stream }.encode(), entry::encode(&seen));
}

/// Removes the watches of those who were told, and the note after the last of them, unless there is news again.
pub(crate) fn settle<R: Rows>(overlay: &mut Overlay<'_, R>, note: &Notification) -> Result<Response, StorageError> {
    let stream = &note.stream;
    for watcher in &note.watchers {
        let key = watch_key(stream, watcher);
        // It may have been set anew meanwhile.
        if value(overlay, key)?.as_ref() == Some(watcher) {
            overlay.put_entry(key.encode(), None);
        }
    }
    let key = EntryKey::Notification { stream };
    if note.is_whole && value(overlay, key)? == Some(note.seen) {
        overlay.put_entry(key.encode(), None);
    }
    Ok(done())
}

fn watch_key<'a>(stream: &'a str, watcher: &'a Watcher) -> EntryKey<'a> {
    EntryKey::Watch {
        stream,
        id: &watcher.id,
    }
}

fn prefix(pattern: &Pattern) -> String {
    weir_subscription::Glob::parse(&pattern.pattern).map_or_else(|_| String::new(), |glob| glob.prefix())
}

pub(crate) fn set_pattern<R: Rows>(overlay: &mut Overlay<'_, R>, pattern: &Pattern) -> Result<Response, StorageError> {
    let (prefix, id) = (&prefix(pattern), &pattern.id);
    overlay.put_entry(EntryKey::Pattern { prefix, id }.encode(), entry::encode(pattern));
    Ok(done())
}

/// Removes a pattern, unless another subscription with the same id has one there.
pub(crate) fn drop_pattern<R: Rows>(overlay: &mut Overlay<'_, R>, pattern: &Pattern) -> Result<Response, StorageError> {
    let (prefix, id) = (&prefix(pattern), &pattern.id);
    let key = EntryKey::Pattern { prefix, id };
    if value(overlay, key)?.is_some_and(|known: Pattern| known.number == pattern.number) {
        overlay.put_entry(key.encode(), None);
    }
    Ok(done())
}

/// The patterns that a name matches. Only those are looked at whose literal beginning is one of the name's.
fn matching<R: Rows>(overlay: &Overlay<'_, R>, name: &str) -> Result<Vec<Pattern>, StorageError> {
    let mut found = Vec::new();
    let (first, last) = Kind::Pattern.range();
    if overlay.entries(&first, &last, 1)?.is_empty() {
        return Ok(found);
    }
    let ends = name.match_indices('/').map(|(at, _)| at);
    for end in [0].into_iter().chain(ends).chain([name.len()]) {
        let (from, until) = Kind::Pattern.range_of(&name[..end]);
        for (_, value) in overlay.entries(&from, &until, usize::MAX)? {
            let pattern: Pattern = entry::decode(&value)?;
            if pattern.matches(name) {
                found.push(pattern);
            }
        }
    }
    Ok(found)
}
