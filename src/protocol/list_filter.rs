//! Filters of the list of streams. This is Weir's own extension of the protocol.

use std::cmp::Reverse;
use std::collections::HashSet;

use crate::name::{MAX_NAME_BYTES, StreamName};
use crate::{ListPage, StreamSummary, Timestamp};

/// Selects streams of a list, besides its prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListFilter {
    /// Every stream.
    All,
    /// One level of the hierarchy. Names with a `/` after this many bytes lie in a folder, of which only the first stream
    /// is listed.
    Level(usize),
    /// The direct forks of a stream.
    ForksOf(StreamName),
    /// Every stream, in [`by_update`] order. A later page has the time of the last stream, whose name is
    /// [`crate::ListRequest::after`].
    Updated(Option<Timestamp>),
}

/// Sorts the most recently updated streams first, and those of one millisecond by name.
#[must_use]
pub fn by_update(stream: &StreamSummary) -> (Reverse<Timestamp>, &str) {
    (Reverse(stream.metadata.updated_at), stream.name.as_str())
}

/// Adds a part to a page in [`by_update`] order, of at most `limit` streams.
pub fn merge_by_update(page: &mut ListPage, part: ListPage, limit: usize) {
    page.streams.extend(part.streams);
    page.streams
        .sort_unstable_by(|left, right| by_update(left).cmp(&by_update(right)));
    // An eventual list may find a stream in a parent that lags, and in its child.
    let mut seen = HashSet::new();
    page.streams.retain(|stream| seen.insert(stream.name.clone()));
    page.more |= part.more || page.streams.len() > limit;
    page.streams.truncate(limit);
}

impl ListFilter {
    /// The folder that `name` stands for, with its final slash.
    #[must_use]
    pub fn folder<'a>(&self, name: &'a str) -> Option<&'a str> {
        let Self::Level(bytes) = *self else { return None };
        name.get(..=bytes + name.get(bytes..)?.find('/')?)
    }

    /// The value of [`crate::ListRequest::after`] that skips `name` and the rest of its folder.
    #[must_use]
    pub fn skip(&self, name: &str) -> String {
        match self.folder(name) {
            // No name in the folder is long enough to sort after this.
            Some(folder) => folder.to_owned() + &char::MAX.to_string().repeat(MAX_NAME_BYTES / char::MAX.len_utf8()),
            None => name.to_owned(),
        }
    }
}
