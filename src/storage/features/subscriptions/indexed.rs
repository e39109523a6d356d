//! Applies a command to an excerpt of its subscription, from version 7 on.
//!
//! Most commands need only the links that they name. One that turns out to change the wake is applied again, with a page of each
//! class. What is left beyond that keeps the subscription due, and its leader works it off with further commands.

use std::collections::BTreeMap;

use bytes::Bytes;
use weir_subscription::{
    Action, Change, Code, Command, Linked, Now, Refusal, Response, Rules, STILL_DELETING, StreamPositions, Subscription,
};

use super::excerpt::{Excerpt, Extent, Source as _};
use super::index::{Class, Summary};
use super::key::{EntryKey, Kind, Queue};
use super::stored::move_in_queues;
use super::{queue, turns};
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::limits::{NAMES_PER_ENTRY, REMOVED_LINK_ENTRIES, SPARE_PENDING_LINKS};

/// Removes more of what a deleted subscription has left. Returns the refusal of a create that must wait for the rest.
pub(super) fn clear_leftovers(
    overlay: &mut Overlay<'_>,
    id: &str,
    action: &Action,
) -> Result<Option<Refusal>, StorageError> {
    let may_clear = matches!(action, Action::Create(_) | Action::Expire(_));
    if may_clear && overlay.value(due_now(id))?.is_some() && !remove_links(overlay, id)? {
        return Ok(Some(Refusal::new(Code::Unavailable, STILL_DELETING)));
    }
    Ok(None)
}

fn due_now(id: &str) -> EntryKey<'_> {
    let queue = Queue::Upkeep;
    EntryKey::Queued { queue, at: 0, id }
}

/// Removes a page of a deleted subscription's entries. Returns whether that was the last; until then the id stays due.
fn remove_links(overlay: &mut Overlay<'_>, id: &str) -> Result<bool, StorageError> {
    let mut left = REMOVED_LINK_ENTRIES;
    for kind in [Kind::Subscription, Kind::Index, Kind::QuietLink] {
        let (from, until) = kind.range_of(id);
        for (key, _) in overlay.entries(&from, &until, left)? {
            overlay.put_entry(key, None);
            left -= 1;
        }
    }
    let is_done = left > 0;
    overlay.put_entry(due_now(id).encode(), (!is_done).then(Bytes::new));
    Ok(is_done)
}

/// What decides whether a command needs more links than those that it names.
fn wake_of(subscription: &Subscription) -> (u64, Option<(&str, Option<&str>)>) {
    let wake = subscription.wake.as_ref();
    let wake = wake.map(|wake| (wake.stream.as_str(), wake.holder.as_deref()));
    (subscription.generation, wake)
}

pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    before: Option<Excerpt>,
    command: Command,
    now: Now,
    rules: Rules,
) -> Result<Result<Response, Refusal>, StorageError> {
    let run = |before: Option<&Excerpt>, command| {
        let subscription = before.map(|before| before.subscription.clone());
        Subscription::apply_to_excerpt(subscription, command, now, rules)
    };
    let (Some(mut before), Some(action)) = (before, &command.action) else {
        let (change, result) = run(None, command);
        if let Change::Put(new) = change {
            save(overlay, None, *new, false);
        }
        return Ok(result);
    };
    match action {
        Action::Delete(_) => {
            dequeue(overlay, &before);
            queue::signal(overlay, &before.subscription);
            remove_links(overlay, &command.key)?;
            return Ok(run(Some(&before), command).1);
        }
        // A small request must not make every replica read megabytes of names.
        Action::Create(create) if before.has_named_more_than(&create.config.streams) => {
            return Ok(Err(Refusal::exists(&command.key)));
        }
        Action::Create(_) => before.add_named_streams(overlay)?,
        _ => {}
    }
    if before.subscription.config.is_worker {
        return queue::apply(overlay, before, command, now, rules);
    }
    let has_unindexed = add_named_links(overlay, &mut before, action)?;
    let is_webhook = before.subscription.config.is_webhook();
    let is_claim = matches!(action, Action::Claim(_));
    // The result of a webhook concerns all links that were sent.
    let mut needs_pages = is_webhook && matches!(action, Action::Deliver(_));
    let mut applied = None;
    if !needs_pages {
        let (change, result) = run(Some(&before), command.clone());
        if let Change::Put(after) = &change {
            let may_need_wake = after.wake.is_none() && before.summary.is_some_and(Summary::needs_wake);
            needs_pages = may_need_wake || wake_of(after) != wake_of(&before.subscription);
        }
        applied = Some((change, result));
    }
    let mut next_pending = String::new();
    if needs_pages {
        let known = before.subscription.links.len();
        next_pending = add_pages(overlay, &mut before, is_claim)?.unwrap_or_default();
        if before.subscription.links.len() > known {
            applied = None;
        }
    }
    let (change, mut result) = applied.unwrap_or_else(|| run(Some(&before), command));
    let Change::Put(mut after) = change else {
        return Ok(result);
    };
    // The next turn is that of the first stream that the wake has left out, or that was not even read.
    let first = &before.subscription.resume_at;
    if is_claim && let Ok(Response::Subscription(claimed)) = &mut result {
        after.resume_at = turns::earliest(first, [turns::limit_claim(claimed, first), next_pending]);
    } else if is_webhook && after.generation != before.subscription.generation {
        let left_out = std::mem::take(&mut after.resume_at);
        after.resume_at = turns::earliest(first, [left_out, next_pending]);
    } else if needs_pages {
        turns::skip_unlinked(&mut after);
    }
    if after.wake.is_none() {
        // Nothing is pending then, and the stream may be deleted.
        after.resume_at.clear();
    }
    save(overlay, Some(before), *after, has_unindexed);
    Ok(result)
}

/// Adds the links that an action and the wake name, and a page of those that are not indexed yet. Returns whether more of the
/// latter are left.
fn add_named_links(overlay: &Overlay<'_>, excerpt: &mut Excerpt, action: &Action) -> Result<bool, StorageError> {
    let has_more = excerpt.has_unindexed()
        && excerpt
            .add_links(overlay, Kind::Subscription, "", Extent::PAGE)?
            .is_some();
    let cause = excerpt.subscription.wake.as_ref().map(|wake| wake.stream.clone());
    for stream in action.streams().into_iter().chain(&cause) {
        excerpt.add_link(overlay, stream)?;
    }
    let is_whole = excerpt.summary.is_none() && !has_more;
    for stream in &excerpt.unindexed {
        let Some(link) = excerpt.subscription.links.get_mut(stream) else {
            continue;
        };
        // The repair of an even earlier version may have been about to do this.
        link.watched = false;
        // The webhook that is answered next may not have named the link. It is then sent again.
        if !is_whole && Class::of(link, true) == Some(Class::Sent) {
            link.sent = None;
        }
    }
    Ok(has_more)
}

/// Adds what the beginning or the end of a wake needs. Returns the first pending stream that is left out, if any.
fn add_pages(overlay: &Overlay<'_>, excerpt: &mut Excerpt, is_claim: bool) -> Result<Option<String>, StorageError> {
    let summary = excerpt.summary.unwrap_or_default();
    let chooses_streams = is_claim || excerpt.subscription.config.is_webhook();
    // The command may leave none of the links that it names pending.
    let beyond_named = excerpt.subscription.links.len() + SPARE_PENDING_LINKS;
    let resume_at = excerpt.subscription.resume_at.clone();
    let mut next_pending = None;
    for class in Class::ALL.into_iter().filter(|class| summary.count(*class) > 0) {
        match class {
            Class::Pending => {
                let mut extent = Extent::PAGE;
                extent.links = if chooses_streams {
                    extent.links.max(beyond_named)
                } else {
                    beyond_named
                };
                next_pending = excerpt.add_class(overlay, class, &resume_at, extent)?;
            }
            Class::Unwatched if !chooses_streams => {}
            Class::Sent => drop(excerpt.add_class(overlay, class, "", Extent::WAKE)?),
            Class::Unwatched | Class::Deferred | Class::Failing => {
                drop(excerpt.add_class(overlay, class, "", Extent::PAGE)?)
            }
        }
    }
    Ok(next_pending)
}

/// Takes a subscription out of both queues.
fn dequeue(overlay: &mut Overlay<'_>, excerpt: &Excerpt) {
    let head = &excerpt.subscription;
    move_in_queues(overlay, &head.id, head.due(), Default::default());
    overlay.put_entry(due_now(&head.id).encode(), None);
}

/// Writes the entries that have changed.
pub(super) fn save(overlay: &mut Overlay<'_>, before: Option<Excerpt>, mut after: Subscription, has_unindexed: bool) {
    let id = &after.id.clone();
    let mut summary = before.as_ref().and_then(|before| before.summary).unwrap_or_default();
    summary.has_unindexed = has_unindexed;
    let mut old_links = BTreeMap::new();
    let mut old_head = None;
    if let Some(mut before) = before {
        old_links = std::mem::take(&mut before.subscription.links);
        for stream in &before.unindexed {
            old_links.remove(stream);
            overlay.put_entry(EntryKey::ActiveLink { id, stream }.encode(), None);
        }
        before.subscription.links_apart += old_links.len() as u64;
        before.subscription.config.streams.clear();
        match before.summary {
            Some(summary) => old_head = Some((before.subscription, summary)),
            None => dequeue(overlay, &before),
        }
    }
    let is_webhook = after.config.is_webhook();
    for (stream, link) in std::mem::take(&mut after.links) {
        after.links_apart += 1;
        let old = old_links.remove(&stream);
        replace_link(overlay, &mut summary, (id, &stream), is_webhook, old, Some(link));
    }
    for (stream, old) in old_links {
        replace_link(overlay, &mut summary, (id, &stream), is_webhook, Some(old), None);
    }
    // A create may name 10,000 streams, which no other command needs.
    let streams = std::mem::take(&mut after.config.streams);
    if old_head.is_none() {
        summary.named_bytes = save_named_streams(overlay, id, &streams);
    }
    let was_due = old_head.as_ref().map(|(head, summary)| summary.due(head));
    move_in_queues(overlay, id, was_due.unwrap_or_default(), summary.due(&after));
    if old_head.is_none_or(|(head, old_summary)| head != after || old_summary != summary) {
        overlay.put_entry(
            EntryKey::Subscription { id }.encode(),
            Some(summary.encode_with(&after)),
        );
    }
}

/// Returns their stored size.
fn save_named_streams(overlay: &mut Overlay<'_>, id: &str, streams: &[String]) -> u64 {
    let mut bytes = 0;
    for (page, streams) in (0..).zip(streams.chunks(NAMES_PER_ENTRY)) {
        let named = entry::encode(&StreamPositions {
            streams: streams.to_vec(),
            ..StreamPositions::default()
        });
        bytes += named.as_ref().map_or(0, |named| named.len() as u64);
        overlay.put_entry(EntryKey::NamedStreams { id, page }.encode(), named);
    }
    bytes
}

/// Changes a link, its entry in the index, and the totals.
fn replace_link(
    overlay: &mut Overlay<'_>,
    summary: &mut Summary,
    (id, stream): (&str, &str),
    is_webhook: bool,
    old: Option<Linked>,
    new: Option<Linked>,
) {
    if old == new {
        return;
    }
    overlay.put_entry(
        EntryKey::QuietLink { id, stream }.encode(),
        new.as_ref().and_then(entry::encode),
    );
    let old_class = old.as_ref().and_then(|link| Class::of(link, is_webhook));
    let new_class = new.as_ref().and_then(|link| Class::of(link, is_webhook));
    let key = |class| EntryKey::Indexed { id, class, stream }.encode();
    if let Some(link) = old {
        summary.remove(&link, old_class);
    }
    if let Some(link) = new {
        summary.add(&link, new_class);
    }
    if old_class != new_class {
        if let Some(class) = old_class {
            overlay.put_entry(key(class), None);
        }
        if let Some(class) = new_class {
            overlay.put_entry(key(class), Some(Bytes::new()));
        }
    }
}
