//! Links streams, and tracks their creation, growth and deletion.

use super::{Context, wakes_itself};
use crate::command::{Match, Notify, Rewatch, StreamPositions, Watched, Watching};
use crate::error::{Code, Refusal};
use crate::limits::{CATCH_UP_PAUSE_MS, MAX_LINKS, RESTORED_GENERATIONS};
use crate::rules::Rules;
use crate::state::{Linked, Subscription};
use crate::watch::StreamPosition;

impl Subscription {
    /// Links named streams. By default, existing ones are read from their tail. Later ones are read from their start.
    pub(super) fn link(&mut self, mut named: StreamPositions, rules: Rules) {
        for (stream, seen) in named.streams.into_iter().zip(named.seen) {
            let spelling = named.spellings.remove(&stream);
            let begin = if self.config.from_start {
                begin_at_base
            } else {
                begin_at_tail
            };
            let link = self.links.entry(stream).or_insert_with(|| begin(seen));
            link.explicit = true;
            if rules.keeps_spellings() && spelling.is_some() {
                link.spelling = spelling;
            }
        }
    }

    pub(super) fn link_named(&mut self, link: StreamPositions, context: &Context) -> Result<(), Refusal> {
        if context.rules.limits_growth() {
            self.check_new(&link.streams)?;
        }
        // After the first scan, an unlinked stream that matches is new. Its notification must not find a cursor at the tail.
        if self.match_at.is_none() || self.catches_up {
            let matches = self.matcher(context);
            for (stream, seen) in link.pairs().filter(|(stream, seen)| seen.exists() && matches(stream)) {
                let linked = self
                    .links
                    .entry(stream.clone())
                    .or_insert_with(|| begin_at_base(seen.clone()));
                linked.glob = true;
            }
        }
        self.link(link, context.rules);
        Ok(())
    }

    /// Returns a predicate for the streams that the pattern links.
    fn matcher(&self, context: &Context) -> impl Fn(&str) -> bool + use<> {
        let glob = if context.rules.derives_glob_links() {
            self.config.glob()
        } else {
            None
        };
        let wake_stream = self.config.wake_stream.clone();
        move |stream| wake_stream.as_deref() != Some(stream) && glob.as_ref().is_some_and(|glob| glob.matches(stream))
    }

    /// Validates named streams. Those that are already linked are exempt.
    fn check_new(&self, streams: &[String]) -> Result<(), Refusal> {
        let new = || streams.iter().filter(|stream| !self.links.contains_key(*stream));
        if !self.config.is_webhook() && new().any(|stream| self.config.wake_stream.as_ref() == Some(stream)) {
            return Err(wakes_itself());
        }
        let count = new().count();
        if count > 0 && self.link_count() + count > MAX_LINKS {
            let text = format!("a subscription may be linked to {MAX_LINKS} streams");
            return Err(Refusal::new(Code::TooMany, text));
        }
        Ok(())
    }

    /// Whether a stream that matches the pattern can be linked. If not, sets `is_full`, which operators can see.
    fn admit_match(&mut self, stream: &str, context: &Context) -> bool {
        let has_room =
            !context.rules.limits_growth() || self.link_count() < MAX_LINKS || self.links.contains_key(stream);
        if !has_room {
            self.is_full = true;
        }
        has_room
    }

    /// Schedules a scan for the streams that were left out, once there is room again.
    pub(super) fn schedule_catch_up(&mut self, context: &Context) {
        if self.is_full && self.match_at.is_none() && self.link_count() < MAX_LINKS {
            self.is_full = false;
            self.catches_up = true;
            self.match_at = Some(context.now + CATCH_UP_PAUSE_MS);
        }
    }

    /// Removes an explicit link. If the pattern also matches, the link and its cursor stay for as long as the stream
    /// exists.
    pub(super) fn unlink(&mut self, stream: &str, context: &Context) {
        let matches = self.matcher(context);
        if let Some(link) = self.links.get_mut(stream) {
            link.explicit = false;
            if link.seen.exists() && matches(stream) {
                link.glob = true;
            }
            if !link.glob || (link.seen.gone && context.rules.drops_deleted_streams()) {
                self.links.remove(stream);
                if context.rules.fences_watches() {
                    self.unlinks += 1;
                }
            }
        }
    }

    /// Links the streams that existed when the pattern was registered.
    pub(super) fn link_matching(&mut self, scan: Match, context: &Context) -> Result<(), Refusal> {
        self.check_number(scan.number)?;
        if context.rules.ignores_late_matches() && self.match_at.is_none() {
            // Another scan has finished. Streams created since then are read from their start, and their notifications
            // may still be in flight.
            return Ok(());
        }
        for (stream, seen) in scan.found.pairs() {
            if !self.admit_match(stream, context) {
                continue;
            }
            let is_from_start = self.catches_up || self.config.from_start;
            let begin = if is_from_start { begin_at_base } else { begin_at_tail };
            let link = self.links.entry(stream.clone()).or_insert_with(|| begin(seen.clone()));
            link.glob = true;
        }
        if scan.is_last {
            self.match_at = None;
            self.catches_up = false;
        }
        Ok(())
    }

    /// Handles a change of a watched stream, or a new stream that matches the pattern.
    pub(super) fn notified(&mut self, change: Notify, context: &Context) -> Result<(), Refusal> {
        self.check_number(change.number)?;
        if change.is_match && self.admit_match(&change.stream, context) {
            let link = self.links.entry(change.stream.clone()).or_default();
            link.glob = true;
        }
        if let Some(link) = self.links.get_mut(&change.stream) {
            link.watched = false;
        }
        let has_news = self.is_news(&change.stream, &change.seen);
        self.observe(&change.stream, &change.seen, context);
        self.revise_wake(context);
        if has_news {
            self.hasten_wake(context);
        }
        self.wake(Some(&change.stream), context);
        Ok(())
    }

    /// Records which watches were set, and which streams had already changed.
    pub(super) fn watching(&mut self, watching: Watching, context: &Context) -> Result<(), Refusal> {
        self.check_number(watching.number)?;
        for (stream, seen) in watching.set.pairs() {
            // If a notification arrived first, the watch has already fired.
            if let Some(link) = self.links.get_mut(stream)
                && !link.seen.differs(seen)
                && (link.seen.incarnation == seen.incarnation || !context.rules.fences_watches())
            {
                link.watched = true;
            }
        }
        let has_news = watching.moved.pairs().any(|(stream, seen)| self.is_news(stream, seen));
        self.observe_all(&watching.moved, context);
        self.revise_wake(context);
        if has_news {
            self.hasten_wake(context);
        }
        self.wake(None, context);
        Ok(())
    }

    /// Whether a linked stream has data that the subscription does not know of.
    fn is_news(&self, stream: &str, seen: &StreamPosition) -> bool {
        let known = self
            .links
            .get(stream)
            .map(|link| (link.seen.incarnation, link.seen.tail));
        seen.exists() && seen.tail > seen.base && known.is_some_and(|known| known < (seen.incarnation, seen.tail))
    }

    pub(super) fn watched(&mut self, mut watched: Watched, context: &Context) -> Result<(), Refusal> {
        if watched.unlinks != self.unlinks {
            watched.watching.set = StreamPositions::default();
        }
        self.watching(watched.watching, context)
    }

    /// Recovers the watches and links that earlier versions may have lost.
    pub(super) fn rewatch(&mut self, rewatch: &Rewatch, context: &Context) {
        for link in self.links.values_mut() {
            link.watched = false;
        }
        if rewatch.rescans && self.config.pattern.is_some() && self.match_at.is_none() {
            self.catches_up = true;
            self.match_at = Some(context.now);
        }
    }

    /// Lets idle links become quiet, so that later commands need not read them.
    pub(super) fn park_idle_links(&mut self, context: &Context) {
        if !context.rules.parks_idle_links() {
            return;
        }
        self.watches_during_wakes = true;
        if self.wake.is_none() && self.config.is_webhook() {
            for link in self.links.values_mut().filter(|link| link.is_idle()) {
                link.sent = Some(link.position());
            }
        }
    }

    pub(super) fn observe_all(&mut self, seen: &StreamPositions, context: &Context) {
        for (stream, seen) in seen.pairs() {
            self.observe(stream, seen, context);
        }
    }

    /// Resets links to the streams of a restored backup. Its groups were copied at different times, so a cursor may lie
    /// beyond a stream's tail, a watch may have fired already, and a group may lack the pattern.
    pub(super) fn restore(&mut self, restored: &StreamPositions, context: &Context) {
        for (stream, now) in restored.pairs() {
            let Some(link) = self.links.get_mut(stream) else {
                continue;
            };
            link.watched = false;
            link.sent = None;
            if !now.exists() {
                // The restored cluster reuses incarnation ids that the old one assigned after the backup.
                link.seen = StreamPosition {
                    gone: true,
                    ..StreamPosition::default()
                };
                link.cursor = None;
            } else if now.incarnation == link.seen.incarnation {
                if context.rules.follows_trims() {
                    link.advance(now);
                }
                link.seen = now.clone();
                link.cursor = link.cursor.map(|cursor| cursor.min(now.tail));
            } else {
                link.seen = now.clone();
                link.cursor = begin_at_base(now.clone()).cursor;
            }
        }
        if self.config.pattern.is_some() {
            self.catches_up = true;
            self.match_at = Some(context.now);
        }
        // Fence the old cluster's workers. Also, the restored wake stream may have events of later generations, and
        // would reject appends with an earlier one.
        self.generation += RESTORED_GENERATIONS;
        self.next_wake(context);
    }

    /// Records a linked stream's position. Ignores one that is older than the known position.
    pub(super) fn observe(&mut self, stream: &str, seen: &StreamPosition, context: &Context) {
        let Some(link) = self.links.get_mut(stream) else {
            return;
        };
        let previous = link.seen.clone();
        if seen.incarnation < previous.incarnation || seen.incarnation == 0 {
            return;
        }
        let mut missed = 0;
        if seen.incarnation == previous.incarnation {
            if context.rules.follows_trims() {
                link.advance(seen);
            } else {
                link.seen.tail = previous.tail.max(seen.tail);
            }
            link.seen.gone |= seen.gone;
        } else {
            missed += u64::from(link.is_pending());
            link.seen = StreamPosition {
                details: None,
                ..seen.alone()
            };
            link.trimmed_bytes = 0;
            link.cursor = begin_at_base(seen.clone()).cursor;
        }
        if context.rules.counts_missed_streams() {
            let is_news = !previous.gone || seen.incarnation != previous.incarnation;
            self.missed_streams += missed + u64::from(is_news && seen.gone && link.seen.tail > link.position());
        }
        if ![0, seen.incarnation].contains(&previous.incarnation) {
            link.sent = None;
            // Offsets restart, so a worker that read the old incarnation must not acknowledge the new one.
            match &self.wake {
                Some(_) if !context.rules.fences_per_stream() => self.next_wake(context),
                Some(wake) if wake.holder.is_some() || self.config.is_webhook() => {
                    link.recreated_in = Some(self.generation)
                }
                _ => {}
            }
        }
        if self.wake.is_none() && seen.gone {
            self.end_wake();
        }
    }
}

fn begin_at_tail(seen: StreamPosition) -> Linked {
    Linked {
        cursor: seen.exists().then_some(seen.tail),
        seen,
        ..Linked::default()
    }
}

/// A link for which all of the stream's own data is pending.
fn begin_at_base(seen: StreamPosition) -> Linked {
    Linked {
        cursor: (seen.base > 0).then_some(seen.base),
        seen,
        ..Linked::default()
    }
}
