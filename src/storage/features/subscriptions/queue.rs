//! Applies a command to a worker subscription, and keeps its streams in the order in which they are ready.

use std::collections::BTreeSet;

use bytes::Bytes;
use weir_protocol::{StreamName, TailEvent};
use weir_subscription::{
    Action, Change, Command, Linked, MAX_WAKE_STREAMS, Now, Refusal, Response, Rules, Subscription,
};

use super::excerpt::{Excerpt, Extent};
use super::indexed::save;
use super::key::EntryKey;
use crate::overlay::Overlay;
use crate::types::error::StorageError;

/// The name under which waiting takes learn that a subscription's streams are ready earlier. They watch it like a stream.
#[must_use]
pub fn signal_of(subscription: &Subscription) -> Option<StreamName> {
    StreamName::new(&format!("worker subscription {:x}", subscription.number)).ok()
}

/// Wakes the waiting takes.
pub(super) fn signal(overlay: &mut Overlay<'_>, subscription: &Subscription) {
    if subscription.config.is_worker
        && let Some(name) = signal_of(subscription)
    {
        overlay.notify(&name, TailEvent::Gone);
    }
}

pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    mut before: Excerpt,
    command: Command,
    now: Now,
    rules: Rules,
) -> Result<Result<Response, Refusal>, StorageError> {
    for stream in command.action.iter().flat_map(Action::streams) {
        before.add_link(overlay, stream)?;
    }
    if let Some(Action::Take(take)) = &command.action {
        let links = MAX_WAKE_STREAMS.min(take.max_streams as usize);
        before.add_ready(overlay, now.steady, Extent { links, ..Extent::PAGE })?;
    }
    let (change, result) = Subscription::apply_to_excerpt(Some(before.subscription.clone()), command, now, rules);
    if let Change::Put(mut after) = change
        && *after != before.subscription
    {
        reorder(overlay, &before.subscription, &mut after)?;
        save(overlay, Some(before), *after, false);
    }
    Ok(result)
}

/// Moves the changed links in the index of times, and updates the totals that follow from the links.
fn reorder(overlay: &mut Overlay<'_>, before: &Subscription, after: &mut Subscription) -> Result<(), StorageError> {
    fn times(subscription: &Subscription) -> BTreeSet<(u64, &str)> {
        let links = subscription.links.iter();
        links
            .filter_map(|(stream, link)| Some((link.ready_at()?, stream.as_str())))
            .collect()
    }
    let recount = |total: u64, counts: fn(&Linked) -> bool| {
        let count =
            |subscription: &Subscription| subscription.links.values().filter(|link| counts(link)).count() as u64;
        (total + count(after)).saturating_sub(count(before))
    };
    let id = &before.id;
    let old = times(before);
    let new = times(after);
    for &(at, stream) in old.difference(&new) {
        overlay.put_entry(EntryKey::Ready { id, at, stream }.encode(), None);
    }
    for &(at, stream) in new.difference(&old) {
        overlay.put_entry(EntryKey::Ready { id, at, stream }.encode(), Some(Bytes::new()));
    }
    let mut queue = after.queue.unwrap_or_default();
    let was_ready_at = queue.ready_at;
    queue.failing_streams = recount(queue.failing_streams, Linked::is_failing);
    queue.unwatched_streams = recount(queue.unwatched_streams, Linked::lacks_watch);
    queue.ready_at = was_ready_at.into_iter().chain(new.first().map(|(at, _)| *at)).min();
    if let Some(first) = queue
        .ready_at
        .filter(|first| old.difference(&new).any(|(at, _)| at == first))
    {
        let (from, until) = EntryKey::ready_between(id, first, u64::MAX);
        queue.ready_at = match overlay.entries(&from, &until, 1)?.first() {
            Some((key, _)) if let EntryKey::Ready { at, .. } = EntryKey::decode(key)? => Some(at),
            _ => None,
        };
    }
    after.queue = Some(queue);
    if queue.ready_at.is_some_and(|at| was_ready_at.is_none_or(|was| at < was)) {
        signal(overlay, after);
    }
    Ok(())
}
