//! What a stream's group does for subscriptions: tells them once when the stream changes, in the transaction that changes it.

use weir_protocol::StreamName;
use weir_subscription::{Nothing, Notification, Pattern, Response, Rules, StreamPosition, Watcher};

use crate::entry::{self, NOTES};
use crate::error::StorageError;
use crate::limits::WATCHERS_PER_READ;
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
    overlay.put_entry(entry::key('w', stream, &watcher.id), entry::encode(&watcher));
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
    let (from, until) = entry::of('w', name.as_str());
    let mut is_awaited = !overlay.entries(&from, &until, 1)?.is_empty();
    for pattern in matching(overlay, name.as_str())? {
        is_awaited = true;
        let watcher = Watcher {
            matched: Some(pattern.pattern),
            id: pattern.id,
            number: pattern.number,
            seen: StreamPosition::default(),
        };
        overlay.put_entry(entry::key('w', name.as_str(), &watcher.id), entry::encode(&watcher));
    }
    if is_awaited {
        leave_note(overlay, name, seen(record));
    }
    Ok(())
}

fn leave_note<R: Rows>(overlay: &mut Overlay<'_, R>, name: &StreamName, seen: StreamPosition) {
    overlay.put_entry(format!("{NOTES}{name}"), entry::encode(&seen));
}

/// Removes the watches of those who were told, and the note after the last of them, unless there is news again.
pub(crate) fn settle<R: Rows>(overlay: &mut Overlay<'_, R>, note: &Notification) -> Result<Response, StorageError> {
    let is_there = |overlay: &Overlay<'_, R>, key: &str, value: Option<bytes::Bytes>| {
        let found = overlay.entries(key, &format!("{key}\0"), 1)?;
        Ok::<_, StorageError>(found.into_iter().next().map(|(_, found)| found) == value)
    };
    for watcher in &note.watchers {
        let key = entry::key('w', &note.stream, &watcher.id);
        // It may have been set anew meanwhile.
        if is_there(overlay, &key, entry::encode(watcher))? {
            overlay.put_entry(key, None);
        }
    }
    let key = format!("{NOTES}{}", note.stream);
    if note.is_whole && is_there(overlay, &key, entry::encode(&note.seen))? {
        overlay.put_entry(key, None);
    }
    Ok(done())
}

fn prefix(pattern: &Pattern) -> String {
    weir_subscription::Glob::parse(&pattern.pattern).map_or_else(|_| String::new(), |glob| glob.prefix())
}

pub(crate) fn set_pattern<R: Rows>(overlay: &mut Overlay<'_, R>, pattern: &Pattern) -> Result<Response, StorageError> {
    overlay.put_entry(entry::key('p', &prefix(pattern), &pattern.id), entry::encode(pattern));
    Ok(done())
}

/// Removes a pattern, unless another subscription with the same id has one there.
pub(crate) fn drop_pattern<R: Rows>(overlay: &mut Overlay<'_, R>, pattern: &Pattern) -> Result<Response, StorageError> {
    let key = entry::key('p', &prefix(pattern), &pattern.id);
    if let Some((key, value)) = overlay.entries(&key, &format!("{key}\0"), 1)?.pop() {
        let known: Pattern = entry::decode(&value)?;
        if known.number == pattern.number {
            overlay.put_entry(key, None);
        }
    }
    Ok(done())
}

/// The patterns that a name matches. Only those are looked at whose literal beginning is one of the name's.
fn matching<R: Rows>(overlay: &Overlay<'_, R>, name: &str) -> Result<Vec<Pattern>, StorageError> {
    let mut found = Vec::new();
    let (first, last) = entry::all('p');
    if overlay.entries(&first, &last, 1)?.is_empty() {
        return Ok(found);
    }
    let ends = name.match_indices('/').map(|(at, _)| at);
    for end in [0].into_iter().chain(ends).chain([name.len()]) {
        let (from, until) = entry::of('p', &name[..end]);
        for (_, value) in overlay.entries(&from, &until, usize::MAX)? {
            let pattern: Pattern = entry::decode(&value)?;
            if pattern.matches(name) {
                found.push(pattern);
            }
        }
    }
    Ok(found)
}

/// Reads what is to be told of a note: `limit` watchers at most, and only those whose ids `may_be_told`.
pub(crate) fn note(
    entries: impl Fn(&str, &str, usize) -> Result<Vec<entry::Entry>, StorageError>,
    (key, value): &entry::Entry,
    limit: usize,
    may_be_told: impl Fn(&str) -> bool,
) -> Result<Notification, StorageError> {
    let stream = key.strip_prefix(NOTES).unwrap_or_default();
    let mut note = Notification {
        stream: stream.to_owned(),
        seen: entry::decode(value)?,
        ..Notification::default()
    };
    let (mut from, until) = entry::of('w', stream);
    let mut is_whole = true;
    // Those who were told watch what comes next, before those who were not.
    loop {
        let page = entries(&from, &until, WATCHERS_PER_READ)?;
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
            Some((last, _)) => from = format!("{last}\0"),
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
