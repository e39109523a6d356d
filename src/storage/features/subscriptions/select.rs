//! Reads subscriptions with those links that the caller needs, within a bound on memory.

use weir_subscription::{MAX_TOLD, Page, Pending, Subscription};

use super::excerpt::{Excerpt, Extent};
use super::index::Class;
use super::key::{EntryKey, Kind};
use super::read::{Links, load_unindexed};
use crate::contract::Storage;
use crate::types::error::StorageError;
use crate::types::limits::CHECKED_NAMES_BYTES;

/// With this much memory, a read has all links that the caller depends on: those that it names, its page, and those that a webhook
/// names as pending. Only with very long names do they exceed it.
pub const WAKE_BYTES: u64 = 20 << 20;

/// Which links of a subscription to read. Below version 7, all but the first also have all links that are not quiet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// None.
    Head,
    /// The links to these streams.
    Named(Vec<String>),
    /// A page of the links that need a watch, and the link that has caused the wake.
    Unwatched,
    /// A page of each kind of link that is not quiet, with all that a webhook names as pending.
    Active,
    /// The active links, and others up to [`MAX_TOLD`] in all.
    All,
    /// A page of the links after this stream, by name. It is empty after the last one.
    After(String),
}

/// The bounds of a read.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Whether the store's rules index links. Otherwise a read is not bounded.
    pub is_indexed: bool,
    /// The memory that the result may take, until it has become a response.
    pub max_bytes: u64,
}

impl Bounds {
    /// No bounds, by any rules.
    pub const NONE: Self = Self::new(false, u64::MAX);

    /// Bounds from their parts.
    #[must_use]
    pub const fn new(is_indexed: bool, max_bytes: u64) -> Self {
        Self { is_indexed, max_bytes }
    }
}

/// The result of a read.
#[derive(Debug, Clone, Default)]
pub struct Selected<T> {
    /// What was read.
    pub value: T,
    /// Its estimated memory.
    pub bytes: u64,
    /// Whether [`Bounds::max_bytes`] has left something out.
    pub is_cut: bool,
    /// The totals of all links of one subscription, if they are indexed.
    pub pending: Option<Pending>,
}

/// Reads a subscription.
///
/// # Errors
/// When the store cannot be read.
pub fn select(
    storage: &dyn Storage,
    id: &str,
    selection: &Selection,
    bounds: Bounds,
) -> Result<Selected<Option<Subscription>>, StorageError> {
    if !bounds.is_indexed
        && let Some(value) = select_unindexed(storage, id, selection)?
    {
        let value = Some(value);
        return Ok(Selected {
            value,
            ..Selected::default()
        });
    }
    let source = &storage;
    let Some(mut excerpt) = Excerpt::head(source, id)? else {
        return Ok(Selected::default());
    };
    if bounds.max_bytes < WAKE_BYTES {
        excerpt.limit_to(bounds.max_bytes);
    }
    match selection {
        Selection::Head => {}
        Selection::Named(streams) => streams.iter().try_for_each(|stream| excerpt.add_link(source, stream))?,
        Selection::Unwatched => {
            add_cause(storage, &mut excerpt)?;
            if excerpt
                .summary
                .is_some_and(|summary| summary.count(Class::Unwatched) > 0)
            {
                excerpt.add_class(source, Class::Unwatched, "", Extent::PAGE)?;
            }
        }
        Selection::Active | Selection::All => add_sent(storage, &mut excerpt)?,
        Selection::After(after) => add_after(storage, &mut excerpt, after)?,
    }
    excerpt.limit_to(bounds.max_bytes);
    if matches!(selection, Selection::Active | Selection::All) {
        add_waiting(storage, &mut excerpt)?;
    }
    // The owner's permissions are checked against these. With many, only the links that were read are, as a wake names no others.
    let has_token = excerpt
        .subscription
        .owner
        .as_ref()
        .is_some_and(|owner| owner.token.is_some());
    let is_acted_on = !matches!(selection, Selection::Head | Selection::After(_));
    let are_few = excerpt
        .summary
        .is_none_or(|summary| summary.named_bytes <= CHECKED_NAMES_BYTES);
    if *selection == Selection::All || (has_token && is_acted_on && are_few) {
        excerpt.add_named_streams(source)?;
    }
    if *selection == Selection::All {
        add_others(storage, &mut excerpt)?;
    }
    Ok(Selected {
        bytes: excerpt.bytes,
        is_cut: excerpt.is_cut,
        pending: excerpt
            .summary
            .map(|summary| Pending::new(summary.pending_streams, summary.pending_bytes)),
        value: Some(excerpt.subscription),
    })
}

/// `None` also if the subscription is indexed.
fn select_unindexed(
    storage: &dyn Storage,
    id: &str,
    selection: &Selection,
) -> Result<Option<Subscription>, StorageError> {
    let load = |links| load_unindexed(storage, id, &links, MAX_TOLD);
    match selection {
        Selection::Head => load(Links::None),
        Selection::Named(streams) => load(Links::Named(streams.clone())),
        Selection::Unwatched | Selection::Active => load(Links::Active),
        Selection::All => load(Links::All),
        // Each command reads all active links, so pages would only multiply that.
        Selection::After(after) if after.is_empty() => load_unindexed(storage, id, &Links::All, usize::MAX),
        Selection::After(_) => load(Links::None),
    }
}

fn add_cause(storage: &dyn Storage, excerpt: &mut Excerpt) -> Result<(), StorageError> {
    match excerpt.subscription.wake.as_ref().map(|wake| wake.stream.clone()) {
        Some(cause) => excerpt.add_link(&storage, &cause),
        None => Ok(()),
    }
}

/// Adds the links that a webhook's response may acknowledge. The reads do not share a snapshot, so the order matters: a link may be
/// indexed, but never the reverse. Within one wake, no link joins those that were sent.
fn add_sent(storage: &dyn Storage, excerpt: &mut Excerpt) -> Result<(), StorageError> {
    let source = &storage;
    if excerpt.has_unindexed() {
        excerpt.add_links(source, Kind::Subscription, "", Extent::PAGE)?;
    }
    excerpt.add_class(source, Class::Sent, "", Extent::WAKE)?;
    add_cause(storage, excerpt)
}

/// Adds a page of each other class.
fn add_waiting(storage: &dyn Storage, excerpt: &mut Excerpt) -> Result<(), StorageError> {
    let source = &storage;
    let resume_at = excerpt.subscription.resume_at.clone();
    for (class, first) in [
        (Class::Failing, ""),
        (Class::Pending, resume_at.as_str()),
        (Class::Unwatched, ""),
        (Class::Deferred, ""),
    ] {
        // Removed entries of the index take time to skip until they have left the memtable.
        if excerpt.has_unindexed() || excerpt.summary.is_some_and(|summary| summary.count(class) > 0) {
            excerpt.add_class(source, class, first, Extent::PAGE)?;
        }
    }
    excerpt.add_ready(source, u64::MAX, Extent::PAGE)
}

/// Adds links by name, up to [`MAX_TOLD`] in all.
fn add_others(storage: &dyn Storage, excerpt: &mut Excerpt) -> Result<(), StorageError> {
    let room = |excerpt: &Excerpt| Extent {
        links: MAX_TOLD.saturating_sub(excerpt.subscription.links.len()),
        bytes: u64::MAX,
    };
    if excerpt.has_unindexed() {
        excerpt.add_links(&storage, Kind::Subscription, "", room(excerpt))?;
    }
    if excerpt.subscription.links_apart > 0 {
        excerpt.add_links(&storage, Kind::QuietLink, "", room(excerpt))?;
    }
    Ok(())
}

fn add_after(storage: &dyn Storage, excerpt: &mut Excerpt, after: &str) -> Result<(), StorageError> {
    let mut ends = Vec::new();
    for kind in [Kind::Subscription, Kind::QuietLink] {
        ends.extend(excerpt.add_links(&storage, kind, after, Extent::PAGE)?);
    }
    if let Some(end) = ends.iter().min() {
        excerpt.subscription.links.split_off(end);
    }
    Ok(())
}

/// Which subscriptions to list.
#[derive(Debug, Clone, Copy, Default)]
pub struct Filter<'a> {
    /// Their ids begin with this.
    pub prefix: &'a str,
    /// Their ids follow this one.
    pub after: Option<&'a str>,
    /// They are linked to this stream. That costs one lookup per subscription.
    pub linked_to: Option<&'a str>,
}

fn is_linked(storage: &dyn Storage, id: &str, stream: &str) -> Result<bool, StorageError> {
    let [active, quiet] =
        [EntryKey::ActiveLink { id, stream }, EntryKey::QuietLink { id, stream }].map(EntryKey::range);
    Ok(!storage.entries_of(&active, &quiet, 1)?.is_empty())
}

/// Visits the ids of the store's subscriptions, until `visit` returns `false`.
fn visit_ids(
    storage: &dyn Storage,
    filter: Filter<'_>,
    mut visit: impl FnMut(&str) -> Result<bool, StorageError>,
) -> Result<(), StorageError> {
    let prefix = filter.prefix;
    let mut from = match filter.after.filter(|after| *after >= prefix) {
        Some(after) => Kind::Subscription.range_of(after).1,
        None => EntryKey::Subscription { id: prefix }.encode(),
    };
    let ownership = storage.ownership();
    // Seek from one subscription to the next, to skip the links in between.
    while let Some((key, _)) = storage.entries(&from, &Kind::Subscription.range().1, 1)?.pop() {
        let key = EntryKey::decode(&key)?;
        let id = match key {
            EntryKey::Subscription { id } | EntryKey::ActiveLink { id, .. } if id.starts_with(prefix) => id,
            _ => break,
        };
        from = Kind::Subscription.range_of(id).1;
        let is_deleted = key.linked_stream().is_some();
        if is_deleted || !ownership.owns_subscription(id) {
            continue;
        }
        if let Some(stream) = filter.linked_to
            && !is_linked(storage, id, stream)?
        {
            continue;
        }
        if !visit(id)? {
            break;
        }
    }
    Ok(())
}

/// The ids of up to `limit` subscriptions after the id `after`.
///
/// # Errors
/// When the store cannot be read.
pub fn ids(storage: &dyn Storage, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
    let mut ids = Vec::new();
    let filter = Filter {
        after,
        ..Filter::default()
    };
    visit_ids(storage, filter, |id| {
        ids.push(id.to_owned());
        Ok(ids.len() < limit)
    })?;
    Ok(ids)
}

/// Counts the subscriptions whose ids lie below a path, up to `limit`. That includes those of roots at or below it.
///
/// # Errors
/// When the store cannot be read.
pub fn count_below(storage: &dyn Storage, path: &str, limit: u64) -> Result<u64, StorageError> {
    let prefix = if path.is_empty() {
        String::new()
    } else {
        format!("{path}/")
    };
    let filter = Filter {
        prefix: &prefix,
        ..Filter::default()
    };
    let has_own =
        !path.is_empty() && storage.ownership().owns_subscription(path) && Excerpt::head(&storage, path)?.is_some();
    let mut count = u64::from(has_own);
    visit_ids(storage, filter, |_| {
        count += 1;
        Ok(count < limit)
    })?;
    Ok(count)
}

/// Up to `limit` subscriptions with [`Selection::All`]; fewer if they have very many links. Only the first one may be cut.
///
/// # Errors
/// When the store cannot be read.
pub fn select_page(
    storage: &dyn Storage,
    filter: Filter<'_>,
    limit: usize,
    bounds: Bounds,
) -> Result<Selected<Page>, StorageError> {
    let mut page = Selected::<Page>::default();
    let mut links = 0;
    visit_ids(storage, filter, |id| {
        let listed = &mut page.value.subscriptions;
        if listed.len() == limit || links >= MAX_TOLD || page.is_cut {
            page.value.more = true;
            return Ok(false);
        }
        let left = Bounds::new(bounds.is_indexed, bounds.max_bytes.saturating_sub(page.bytes));
        let selected = select(storage, id, &Selection::All, left)?;
        page.is_cut = selected.is_cut;
        if selected.is_cut && !listed.is_empty() {
            page.value.more = true;
            return Ok(false);
        }
        if let Some(subscription) = selected.value {
            links += subscription.links.len();
            page.bytes += selected.bytes;
            listed.push(subscription);
        }
        Ok(true)
    })?;
    Ok(page)
}
