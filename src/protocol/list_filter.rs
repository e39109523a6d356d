//! Filters of the list of streams. This is Weir's own extension of the protocol.

use crate::name::{MAX_NAME_BYTES, StreamName};

/// Selects streams of a list, besides its prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListFilter {
    /// Every stream.
    All,
    /// One level of the hierarchy. Names with a `/` after this many bytes lie in a folder, of which only the first stream
    /// is listed.
    Level(usize),
    /// The direct forks of a stream.
    ForksOf(StreamName),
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
