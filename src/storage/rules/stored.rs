//! How a subscription is stored: an entry without its links, and one per link. From version 4 on, links that only commands
//! about their stream need are kept apart, so that other commands need not read thousands of them.

use std::collections::{BTreeMap, BTreeSet};

use weir_subscription::{Action, Due, Linked, MAX_TOLD, Rules, Subscription};

use crate::entry::{self, Entry, KeyRange, LINKS, QUIET_LINKS, UPKEEP, WEBHOOKS};
use crate::error::StorageError;
use crate::overlay::Overlay;
use crate::rows::Rows;

/// A subscription as it was before a command, with the links that the command needs. There may be none.
pub(super) struct Stored {
    subscription: Option<Subscription>,
    /// Which of the links were kept apart.
    quiet: BTreeSet<String>,
}

impl Stored {
    pub(super) fn load<R: Rows>(
        overlay: &Overlay<'_, R>,
        id: &str,
        action: &Action,
        rules: Rules,
    ) -> Result<Self, StorageError> {
        let (from, until) = entry::of(LINKS, id);
        let mut subscription = assemble(overlay.entries(&from, &until, usize::MAX)?)?;
        let mut quiet = BTreeSet::new();
        if let Some(subscription) = subscription.as_mut().filter(|_| rules.stores_quiet_links_apart()) {
            let found = match action {
                Action::Create(_) | Action::Delete(_) => {
                    let (from, until) = entry::of(QUIET_LINKS, id);
                    // A create only tells of them.
                    let is_delete = matches!(action, Action::Delete(_));
                    overlay.entries(&from, &until, if is_delete { usize::MAX } else { MAX_TOLD })?
                }
                _ => {
                    let mut found = Vec::new();
                    for stream in action.streams() {
                        let key = entry::key(QUIET_LINKS, id, stream);
                        found.extend(overlay.entries(&key, &format!("{key}\0"), 1)?);
                    }
                    found
                }
            };
            add_links(subscription, &entry::key(QUIET_LINKS, id, ""), found, |stream| {
                quiet.insert(stream.to_owned());
            })?;
        }
        Ok(Self { subscription, quiet })
    }

    pub(super) fn exists(&self) -> bool {
        self.subscription.is_some()
    }

    pub(super) fn subscription(&self) -> Option<Subscription> {
        self.subscription.clone()
    }

    /// Writes what has changed: one link of thousands is one entry.
    pub(super) fn replace<R: Rows>(self, overlay: &mut Overlay<'_, R>, after: Option<Subscription>, rules: Rules) {
        let Self {
            subscription: before,
            quiet: was_quiet,
        } = self;
        if before == after {
            return;
        }
        let Some(id) = before.as_ref().or(after.as_ref()).map(|either| either.id.clone()) else {
            return;
        };
        let due = |state: &Option<Subscription>| state.as_ref().map(Subscription::due).unwrap_or_default();
        move_in_queues(overlay, &id, due(&before), due(&after));
        let is_webhook = after.as_ref().is_some_and(|after| after.config.is_webhook());
        let (before, mut old) = split(before, was_quiet.len());
        let (mut after, new) = split(after, 0);
        for (stream, link) in new {
            let is_quiet = rules.stores_quiet_links_apart() && link.is_quiet(is_webhook);
            if let Some(after) = after.as_mut().filter(|_| is_quiet) {
                after.links_apart += 1;
            }
            let (was, was_quiet) = (old.remove(&stream), was_quiet.contains(&stream));
            if was.is_some() && was_quiet != is_quiet {
                overlay.put_entry(key(&id, &stream, was_quiet), None);
            }
            if was.as_ref() != Some(&link) || was_quiet != is_quiet {
                overlay.put_entry(key(&id, &stream, is_quiet), entry::encode(&link));
            }
        }
        for stream in old.into_keys() {
            overlay.put_entry(key(&id, &stream, was_quiet.contains(&stream)), None);
        }
        if before != after {
            let head = after.as_ref().and_then(entry::encode);
            overlay.put_entry(key(&id, "", false), head);
        }
    }
}

fn key(id: &str, stream: &str, is_quiet: bool) -> String {
    entry::key(if is_quiet { QUIET_LINKS } else { LINKS }, id, stream)
}

/// A subscription from its entries: the first has all but its links.
pub(crate) fn assemble(entries: Vec<entry::Entry>) -> Result<Option<Subscription>, StorageError> {
    let mut entries = entries.into_iter();
    let Some((head, value)) = entries.next() else {
        return Ok(None);
    };
    let mut subscription: Subscription = entry::decode(&value)?;
    for (key, value) in entries {
        let stream = key.strip_prefix(&head).unwrap_or_default().to_owned();
        subscription.links.insert(stream, entry::decode(&value)?);
    }
    Ok(Some(subscription))
}

/// See [`crate::Storage::entries_of`].
pub(crate) fn entries_of(
    view: &impl Rows,
    first: &KeyRange,
    second: &KeyRange,
    limit: usize,
) -> Result<Vec<Entry>, StorageError> {
    let mut found = view.entries(&first.0, &first.1, usize::MAX)?;
    let room = limit.saturating_sub(found.len());
    found.extend(view.entries(&second.0, &second.1, room)?);
    Ok(found)
}

/// Adds links that were kept apart. Their keys begin with `head`.
pub(crate) fn add_links(
    subscription: &mut Subscription,
    head: &str,
    entries: Vec<entry::Entry>,
    mut added: impl FnMut(&str),
) -> Result<(), StorageError> {
    for (key, value) in entries {
        let stream = key.strip_prefix(head).unwrap_or_default();
        if subscription
            .links
            .insert(stream.to_owned(), entry::decode(&value)?)
            .is_none()
        {
            subscription.links_apart = subscription.links_apart.saturating_sub(1);
            added(stream);
        }
    }
    Ok(())
}

/// Takes the links out of a subscription, of which `quiet` are stored apart.
fn split(subscription: Option<Subscription>, quiet: usize) -> (Option<Subscription>, BTreeMap<String, Linked>) {
    match subscription {
        Some(mut subscription) => {
            let links = std::mem::take(&mut subscription.links);
            subscription.links_apart += quiet as u64;
            (Some(subscription), links)
        }
        None => (None, BTreeMap::new()),
    }
}

pub(super) fn move_in_queues<R: Rows>(overlay: &mut Overlay<'_, R>, id: &str, was: Due, is: Due) {
    for (queue, was, is) in [(UPKEEP, was.upkeep, is.upkeep), (WEBHOOKS, was.webhook, is.webhook)] {
        if was == is {
            continue;
        }
        if let Some(at) = was {
            overlay.put_entry(entry::place(queue, at, id), None);
        }
        if let Some(at) = is {
            overlay.put_entry(entry::place(queue, at, id), Some(bytes::Bytes::new()));
        }
    }
}
