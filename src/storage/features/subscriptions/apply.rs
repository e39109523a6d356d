//! Applies subscription commands: runs the state machine of `weir_subscription` on the store's entries.

use weir_protocol::Feature;
use weir_subscription::{
    Action, Change, Code, Command, MAX_SUBSCRIPTIONS, Now, Refusal, Reply, Response, Rules, Subscription,
};

use super::excerpt::Excerpt;
use super::key::{EntryKey, Kind};
use super::stored::{Stored, value};
use super::{indexed, repair, secrets, watch};
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::moment::Moment;

pub(crate) fn apply(overlay: &mut Overlay<'_>, command: Command, at: Moment) -> Result<Reply, StorageError> {
    let Some(rules) = overlay.rules().of_subscriptions() else {
        let refusal = Refusal::new(Code::NotSupported, "the cluster's version does not know subscriptions");
        return Ok(refusal.into());
    };
    let Command { key, action, .. } = command;
    let Some(action) = action else {
        return Ok(Reply::default());
    };
    if action.needs_workers() && !rules.has_workers() {
        let refusal = Refusal::new(Code::NotSupported, Feature::WorkerSubscriptions.refusal());
        return Ok(refusal.into());
    }
    Ok(match action {
        Action::Watch(watcher) => watch::watch(overlay, &key, watcher, at, rules)?.into(),
        Action::Settle(notification) => watch::settle(overlay, &notification)?.into(),
        Action::SetPattern(pattern) => watch::set_pattern(overlay, &pattern)?.into(),
        Action::DropPattern(pattern) => watch::drop_pattern(overlay, &pattern)?.into(),
        Action::KeepSecrets(new) => secrets::keep(overlay, &new)?.into(),
        // Programs that know only version 3 see no action here.
        Action::RotateKey(_) | Action::TurnKeys(_) if !rules.rotates_keys() => Reply::default(),
        Action::RotateKey(seed) => {
            secrets::change(overlay, |secrets| secrets.rotate(seed, at.steady.as_millis()))?.into()
        }
        Action::TurnKeys(_) => secrets::change(overlay, |secrets| secrets.turn(at.steady.as_millis()))?.into(),
        Action::Watched(_) | Action::Repair(_) | Action::Rewatch(_) if !rules.fences_watches() => Reply::default(),
        Action::Update(_) if !rules.adapts_deliveries() => Reply::default(),
        Action::Repair(_) => repair::step(overlay, at)?.into(),
        action => {
            let now = Now {
                steady: at.steady.as_millis(),
                wall: at.wall.as_millis(),
            };
            let command = Command {
                key,
                action: Some(action),
                ..command
            };
            change(overlay, command, now, rules)?.into()
        }
    })
}

/// Applies a command of one subscription.
fn change(
    overlay: &mut Overlay<'_>,
    command: Command,
    now: Now,
    rules: Rules,
) -> Result<Result<Response, Refusal>, StorageError> {
    let id = &command.key;
    let Some(action) = &command.action else {
        return Ok(Subscription::apply(None, command, now, rules).1);
    };
    if overlay.rules().has(Feature::IndexedLinks) {
        let before = Excerpt::head(overlay, id)?;
        if before.is_none()
            && let Some(refusal) = indexed::clear_leftovers(overlay, id, action)?
        {
            return Ok(Err(refusal));
        }
        if let Some(refusal) = count(overlay, before.is_some(), action)? {
            return Ok(Err(refusal));
        }
        return indexed::apply(overlay, before, command, now, rules);
    }
    let before = Stored::load(overlay, id, action, rules)?;
    if rules.limits_growth()
        && let Some(refusal) = count(overlay, before.exists(), action)?
    {
        return Ok(Err(refusal));
    }
    let (change, result) = Subscription::apply(before.subscription(), command, now, rules);
    match change {
        Change::None => {}
        Change::Put(after) => before.replace(overlay, Some(*after), rules),
        Change::Remove => before.replace(overlay, None, rules),
    }
    Ok(result)
}

/// How many entries are read at once to count the subscriptions.
const PAGE: usize = 256;

/// Updates the group's subscription count, and enforces its limit. A store without a stored count computes it once.
fn count(overlay: &mut Overlay<'_>, exists: bool, action: &Action) -> Result<Option<Refusal>, StorageError> {
    let is_new = match action {
        Action::Create(_) if !exists => true,
        Action::Delete(_) if exists => false,
        _ => return Ok(None),
    };
    let count = match value(overlay, EntryKey::Count)? {
        Some(count) => count,
        None => count_all(overlay)?,
    };
    if is_new && count >= MAX_SUBSCRIPTIONS {
        let text = format!("a group of streams may have {MAX_SUBSCRIPTIONS} subscriptions, and this one has them");
        return Ok(Some(Refusal::new(Code::TooMany, text)));
    }
    let count = if is_new { count + 1 } else { count.saturating_sub(1) };
    overlay.put_entry(EntryKey::Count.encode(), entry::encode(&count));
    Ok(None)
}

/// Counts the subscriptions page by page, as there may be a million with many links each.
fn count_all(overlay: &Overlay<'_>) -> Result<u64, StorageError> {
    let (mut from, until) = Kind::Subscription.range();
    let mut count = 0;
    loop {
        let page = overlay.entries(&from, &until, PAGE)?;
        if page.is_empty() {
            return Ok(count);
        }
        for (key, _) in &page {
            if let EntryKey::Subscription { id } = EntryKey::decode(key)? {
                count += 1;
                // The next page begins after its links.
                from = Kind::Subscription.range_of(id).1;
            }
            from = from.max(entry::successor(key));
        }
    }
}
