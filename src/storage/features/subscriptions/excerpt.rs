//! A subscription with a bounded part of its links, for commands and reads alike.

use std::collections::BTreeSet;

use bytes::Bytes;
use weir_subscription::{Linked, MAX_WAKE_STREAMS, StreamPositions, Subscription};

use super::index::{Class, Summary};
use super::key::{EntryKey, Kind};
use crate::contract::Storage;
use crate::overlay::Overlay;
use crate::types::entry::{self, Entry, KeyRange};
use crate::types::error::StorageError;

/// How many entries are read at a time.
const STEP: usize = 64;

/// The memory of a subscription and of a link beside their texts, from their entries to the JSON of a response.
const HEAD_BYTES: u64 = 4096;
const LINK_BYTES: u64 = 1800;

/// The most memory of one page of links. This and the estimates are part of the rules.
const PAGE_BYTES: u64 = 4 << 20;

/// Where entries are read from.
pub(super) trait Source {
    fn scan(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError>;

    fn value(&self, key: EntryKey<'_>) -> Result<Option<Bytes>, StorageError> {
        let (from, until) = entry::only(key.encode());
        Ok(self.scan(&from, &until, 1)?.pop().map(|(_, value)| value))
    }
}

impl Source for Overlay<'_> {
    fn scan(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.entries(from, until, limit)
    }
}

impl Source for &dyn Storage {
    fn scan(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.entries(from, until, limit)
    }
}

/// How much one scan adds at most.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) links: usize,
    pub(super) bytes: u64,
}

impl Extent {
    pub(super) const PAGE: Self = Self {
        links: MAX_WAKE_STREAMS,
        bytes: PAGE_BYTES,
    };
    /// A full page of links, whatever their size.
    pub(super) const WAKE: Self = Self {
        links: MAX_WAKE_STREAMS,
        bytes: u64::MAX,
    };
}

#[derive(Clone)]
pub(super) struct Excerpt {
    /// Its `config.streams` is empty until [`Self::add_named_streams`], if it has a summary.
    pub(super) subscription: Subscription,
    pub(super) summary: Option<Summary>,
    /// The links that were found where an earlier version has left them.
    pub(super) unindexed: BTreeSet<String>,
    /// The estimated memory so far.
    pub(super) bytes: u64,
    /// Nothing is added beyond this much memory.
    max_bytes: u64,
    /// Whether something was left out for that reason.
    pub(super) is_cut: bool,
}

impl Excerpt {
    /// The subscription without links.
    pub(super) fn head(source: &impl Source, id: &str) -> Result<Option<Self>, StorageError> {
        let Some(head) = source.value(EntryKey::Subscription { id })? else {
            return Ok(None);
        };
        Ok(Some(Self {
            subscription: entry::decode(&head)?,
            summary: Summary::decode_from(&head)?,
            unindexed: BTreeSet::new(),
            bytes: HEAD_BYTES + 4 * head.len() as u64,
            max_bytes: u64::MAX,
            is_cut: false,
        }))
    }

    pub(super) fn has_unindexed(&self) -> bool {
        self.summary.is_none_or(|summary| summary.has_unindexed)
    }

    /// Adds nothing beyond this much memory from now on.
    pub(super) fn limit_to(&mut self, max_bytes: u64) {
        self.max_bytes = max_bytes;
        self.is_cut |= self.bytes > max_bytes;
    }

    /// Counts memory, unless it does not fit.
    fn take(&mut self, bytes: u64) -> bool {
        if self.bytes + bytes > self.max_bytes {
            self.is_cut = true;
            return false;
        }
        self.bytes += bytes;
        true
    }

    /// Whether the names that the create had are certainly longer than these.
    pub(super) fn has_named_more_than(&self, streams: &[String]) -> bool {
        // A name is stored with a tag and its length.
        let most_bytes = streams.iter().map(|stream| stream.len() as u64 + 6).sum();
        self.summary.is_some_and(|summary| summary.named_bytes > most_bytes)
    }

    /// Adds the streams that the create has named.
    pub(super) fn add_named_streams(&mut self, source: &impl Source) -> Result<(), StorageError> {
        let bytes = self.summary.map_or(0, |summary| summary.named_bytes);
        if bytes == 0 || !self.take(4 * bytes) {
            return Ok(());
        }
        let id = &self.subscription.id;
        let [from, until] = [0, u16::MAX].map(|page| EntryKey::NamedStreams { id, page }.encode());
        let mut streams = Vec::new();
        for (_, named) in source.scan(&from, &until, usize::MAX)? {
            streams.extend(entry::decode::<StreamPositions>(&named)?.streams);
        }
        self.subscription.config.streams = streams;
        Ok(())
    }

    /// Adds the link to a stream, if there is one.
    pub(super) fn add_link(&mut self, source: &impl Source, stream: &str) -> Result<(), StorageError> {
        if stream.is_empty() || self.subscription.links.contains_key(stream) {
            return Ok(());
        }
        let id = &self.subscription.id;
        // In this order, as a link may be indexed between the two reads.
        if self.has_unindexed()
            && let Some(link) = source.value(EntryKey::ActiveLink { id, stream })?
        {
            return self.insert(stream, &link, false);
        }
        match source.value(EntryKey::QuietLink { id, stream })? {
            Some(link) => self.insert(stream, &link, true),
            None => Ok(()),
        }
    }

    fn insert(&mut self, stream: &str, link: &Bytes, is_indexed: bool) -> Result<(), StorageError> {
        let bytes = LINK_BYTES + 8 * stream.len() as u64 + 3 * link.len() as u64;
        if !self.take(bytes) {
            return Ok(());
        }
        let link: Linked = entry::decode(link)?;
        self.subscription.links.insert(stream.to_owned(), link);
        if is_indexed {
            self.subscription.links_apart = self.subscription.links_apart.saturating_sub(1);
        } else {
            self.unindexed.insert(stream.to_owned());
        }
        Ok(())
    }

    /// Adds the links of a range of links or of the index. Returns the first stream that it has left out, if any.
    fn add_range(
        &mut self,
        source: &impl Source,
        (mut from, until): KeyRange,
        extent: Extent,
    ) -> Result<Option<String>, StorageError> {
        let max_bytes = self.bytes.saturating_add(extent.bytes);
        let mut left = extent.links;
        loop {
            let step = STEP.min(left.saturating_add(1));
            let entries = source.scan(&from, &until, step)?;
            for (key, value) in &entries {
                let key = EntryKey::decode(key)?;
                let Some(stream) = key.linked_stream() else { continue };
                let is_index = matches!(key, EntryKey::Indexed { .. } | EntryKey::Ready { .. });
                if !is_index && self.subscription.links.contains_key(stream) {
                    continue;
                }
                if left == 0 || self.bytes >= max_bytes || self.is_cut {
                    return Ok(Some(stream.to_owned()));
                }
                left -= 1;
                if is_index {
                    self.add_link(source, stream)?;
                } else {
                    self.insert(stream, value, matches!(key, EntryKey::QuietLink { .. }))?;
                }
            }
            match entries.last() {
                Some((last, _)) if entries.len() == step => from = entry::successor(last),
                _ => return Ok(None),
            }
        }
    }

    /// Adds the links of a class from the stream `first` on, and then those before it. Returns the next one, if any.
    pub(super) fn add_class(
        &mut self,
        source: &impl Source,
        class: Class,
        first: &str,
        extent: Extent,
    ) -> Result<Option<String>, StorageError> {
        let id = &self.subscription.id.clone();
        let (start, end) = class.range_of(id);
        let stream = first;
        let middle = EntryKey::Indexed { id, class, stream }.encode();
        let before = self.subscription.links.len();
        let next = self.add_range(source, (middle.clone(), end), extent)?;
        if next.is_some() || first.is_empty() {
            return Ok(next);
        }
        let links = extent.links.saturating_sub(self.subscription.links.len() - before);
        self.add_range(source, (start, middle), Extent { links, ..extent })
    }

    /// Adds the first links of a worker subscription that are ready by the time `last`.
    pub(super) fn add_ready(&mut self, source: &impl Source, last: u64, extent: Extent) -> Result<(), StorageError> {
        let first = self.subscription.queue.and_then(|queue| queue.ready_at);
        if let Some(first) = first.filter(|first| *first <= last) {
            self.add_range(
                source,
                EntryKey::ready_between(&self.subscription.id, first, last),
                extent,
            )?;
        }
        Ok(())
    }

    /// Adds links of one kind of key, after the stream `after`. Returns the next one, if any.
    pub(super) fn add_links(
        &mut self,
        source: &impl Source,
        kind: Kind,
        after: &str,
        extent: Extent,
    ) -> Result<Option<String>, StorageError> {
        let (start, until) = kind.range_of(&self.subscription.id);
        let from = entry::successor(&format!("{start}{after}"));
        self.add_range(source, (from, until), extent)
    }
}
