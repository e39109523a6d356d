//! Telling subscriptions of streams that have changed. A note stays until everybody was told.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use weir_subscription::{Action, Notification, Notify, Pattern, Refusal, Watcher};

use super::Service;
use super::pattern::is_gone;
use crate::group::Group;
use crate::limits::{NOTES_PER_ROUND, SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, WATCHERS_PER_NOTE};

impl Service {
    /// Delivers the group's notes, except to groups that did not respond just now. Returns how long it is until the
    /// next round.
    pub(super) async fn relay(&self, group: &Group) -> Result<Duration, Refusal> {
        let (routing, silent) = (self.router().context().routing.now(), Arc::clone(&self.silent_groups));
        let may_be_told = move |id: &str| !routing.control_group(id).is_some_and(|group| silent.has(&group));
        let notes = group.notes(NOTES_PER_ROUND, WATCHERS_PER_NOTE, may_be_told).await?;
        let is_full = |note: &Notification| note.watchers.len() == WATCHERS_PER_NOTE;
        let more = notes.len() == NOTES_PER_ROUND || notes.iter().any(is_full);
        let told = notes.into_iter().map(|note| self.tell(group, note));
        let told: Vec<bool> = join_all(told).await.into_iter().collect::<Result<_, _>>()?;
        Ok(match more {
            true => Duration::ZERO,
            false if told.contains(&false) => SUBSCRIPTION_PAUSE,
            false => SUBSCRIPTION_INTERVAL,
        })
    }

    /// Tells one subscription at once, wherever the streams are: who asks for it must not miss an answered append.
    pub(super) async fn catch_up(&self, id: &str) -> Result<(), Refusal> {
        let groups = self.router().groups();
        let told = groups.iter().map(async |group| {
            for note in group.notes_for(id).await?.unwrap_or_default().notes {
                for watcher in &note.watchers {
                    self.notify(group, &note, watcher).await?;
                }
            }
            Ok::<(), Refusal>(())
        });
        try_join_all(told).await.map(drop)
    }

    /// Tells the note's watchers, and removes the watches of those who were told. Returns whether all were.
    async fn tell(&self, group: &Group, mut note: Notification) -> Result<bool, Refusal> {
        if weir_mutant::is(weir_mutant::Mutant::ForgetNoteEarly) {
            group.command(&note.stream, Action::Settle(note.clone())).await?;
        }
        let told = note.watchers.iter().map(async |watcher| {
            let told = self.notify(group, &note, watcher).await;
            let subscriptions = self.router().control_group(&watcher.id)?.id();
            match &told {
                Ok(()) => self.silent_groups.end(&subscriptions),
                Err(refusal) => self.silent_groups.begin(subscriptions, refusal),
            }
            told
        });
        let mut told = join_all(told).await.into_iter();
        let count = note.watchers.len();
        note.watchers.retain(|_| told.next().is_some_and(|told| told.is_ok()));
        let are_all_told = note.watchers.len() == count;
        note.is_whole &= are_all_told;
        if note.is_whole || !note.watchers.is_empty() {
            let stream = note.stream.clone();
            group.command(&stream, Action::Settle(note)).await?;
        }
        Ok(are_all_told)
    }

    async fn notify(&self, group: &Group, note: &Notification, watcher: &Watcher) -> Result<(), Refusal> {
        let change = Notify {
            number: watcher.number,
            stream: note.stream.clone(),
            seen: note.seen,
            is_match: watcher.matched.is_some(),
        };
        match self.command(&watcher.id, Action::Notify(change)).await {
            Err(refusal) if is_gone(&refusal) => match &watcher.matched {
                // Its pattern should have gone with it.
                Some(pattern) => {
                    let pattern = Pattern {
                        id: watcher.id.clone(),
                        number: watcher.number,
                        pattern: pattern.clone(),
                        wake_stream: None,
                    };
                    group.command("", Action::DropPattern(pattern)).await.map(drop)
                }
                None => Ok(()),
            },
            result => result.map(drop),
        }
    }
}
