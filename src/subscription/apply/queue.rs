//! The rules of a worker subscription: see [`crate::Queue`].

use weir_protocol::slot;

use super::delivery::jittered;
use super::wake::backoff_ms;
use super::{Context, done};
use crate::command::{Action, Deliver, Delivery, Match, Notify, Response, StreamPositions, Watching};
use crate::error::{Code, Refusal};
use crate::limits::{EPOCHS_PER_LEASE, FIRST_RETRY_MS, LONGEST_RETRY_MS, RESTORED_GENERATIONS};
use crate::queue::{Lease, Names, Progress, Queue, Report, Skip, Take, Work};
use crate::state::{Linked, Subscription};
use crate::watch::StreamPosition;

impl Subscription {
    pub(super) fn step_queue(&mut self, action: Action, context: &Context) -> Result<Response, Refusal> {
        match action {
            Action::Take(take) => return Ok(self.take(&take, context)),
            Action::Report(report) => return Ok(self.report(report, context)),
            Action::Notify(change) => return self.follow_change(&change, context),
            Action::Retry(names) => self.retry(&names, context),
            Action::Skip(skip) => self.skip(&skip, context)?,
            Action::Match(scan) => self.enqueue_matching(&scan, context)?,
            Action::Watching(watching) => self.record_watches(&watching, context)?,
            Action::Watched(watched) => self.record_watches(&watched.watching, context)?,
            Action::Deliver(deliver) => self.posted(deliver, context)?,
            Action::Restore(restored) => self.restore_queue(&restored, context),
            Action::Update(update) => {
                self.update(update, context)?;
                self.queue_mut().post_at = 0;
            }
            Action::Expire(_) | Action::Rewatch(_) => {}
            _ => return Err(Refusal::of_worker_subscription()),
        }
        Ok(done())
    }

    fn queue_mut(&mut self) -> &mut Queue {
        self.queue.get_or_insert_default()
    }

    /// Leases the streams that have been ready for longest. The response has only their links.
    fn take(&mut self, take: &Take, context: &Context) -> Response {
        let is_ready = |(_, link): &(&String, &mut Linked)| link.ready_at().is_some_and(|at| at <= context.now);
        let mut ready = Vec::from_iter(self.links.iter_mut().filter(is_ready));
        ready.sort_by_key(|(_, link)| link.ready_at());
        ready.truncate(take.max_streams as usize);
        let epoch = self.generation + EPOCHS_PER_LEASE;
        let mut taken = std::collections::BTreeMap::new();
        for (stream, link) in ready {
            let has_gap = link.resumes_at() > link.position();
            let holder = take.worker.clone();
            let work = link.work.get_or_insert_default();
            let has_missed = has_gap || work.has_unseen_loss;
            let expired = work.lease.replace(Lease {
                epoch,
                holder,
                has_missed,
            });
            // A message may be what ends each worker. The first two attempts share their fate with the worker's other streams.
            if work.attempts > 2
                && let Some(expired) = expired
            {
                work.error = Some(format!("the worker '{}' stopped responding", expired.holder));
            }
            work.attempts = work.attempts.saturating_add(1);
            work.renew(stream, self.config.lease_ttl_ms, context);
            taken.insert(stream.clone(), link.clone());
        }
        if !taken.is_empty() {
            self.generation = epoch;
            self.releases = 0;
            let may_have_more = taken.len() == take.max_streams as usize;
            let queue = self.queue_mut();
            queue.active_at = context.now;
            queue.post_at = if may_have_more { context.now + FIRST_RETRY_MS } else { 0 };
        }
        Response::Subscription(Box::new(Self {
            id: self.id.clone(),
            number: self.number,
            config: self.config.clone(),
            match_at: self.match_at,
            queue: self.queue,
            links: taken,
            ..Self::default()
        }))
    }

    /// Moves cursors, and renews or ends leases. The response names the streams that the worker no longer has.
    fn report(&mut self, report: Report, context: &Context) -> Response {
        self.follow_all(&report.seen, context);
        let mut lost = Vec::new();
        for progress in report.streams {
            let link = self.links.get(&progress.stream);
            let is_held = link.and_then(|link| link.lease_of(progress.epoch)).is_some();
            if is_held || weir_mutant::is(weir_mutant::Mutant::HearAnyWorker) {
                self.queue_mut().active_at = context.now;
                self.record_progress(progress, context);
            } else {
                lost.push(progress.stream);
            }
        }
        Response::Lost(Names { streams: lost })
    }

    fn record_progress(&mut self, progress: Progress, context: &Context) {
        let Some(link) = self.links.get_mut(&progress.stream) else {
            return;
        };
        let has_moved = link.advance_to(&progress);
        let work = link.work.get_or_insert_default();
        let was_told = work.lease.as_ref().is_some_and(|lease| lease.has_missed);
        let ends_stream = progress.deleted && link.seen.gone && (was_told || !work.has_unseen_loss);
        if has_moved || ends_stream {
            if was_told && let Some(lease) = &mut work.lease {
                lease.has_missed = false;
                work.has_unseen_loss = false;
                self.missed_streams += 1;
            }
            work.attempts = 1;
            work.error = None;
        }
        if ends_stream {
            return self.end_stream(&progress.stream, context);
        }
        if progress.error.is_some() && !work.runs_skipped_step() {
            let delay = jittered(backoff_ms(work.attempts, LONGEST_RETRY_MS), context.random.1);
            work.lease = None;
            work.error = progress.error;
            work.ready_at = Some(context.now + delay);
        } else if progress.done || progress.error.is_some() {
            // The worker has not attempted the next step.
            work.attempts = work.attempts.saturating_sub(1);
            work.lease = None;
            work.ready_at = None;
            link.schedule(context);
        } else {
            work.renew(&progress.stream, self.config.lease_ttl_ms, context);
        }
    }

    /// Removes the link of a stream whose delete is handled, or passes it on to a later stream of that name.
    fn end_stream(&mut self, stream: &str, context: &Context) {
        let ended = self.links.remove(stream);
        if let Some(next) = ended.and_then(|link| link.work?.next) {
            self.links.insert(stream.to_owned(), Linked::queued(next, context));
        }
    }

    /// Ends the delays of failing streams.
    fn retry(&mut self, names: &Names, context: &Context) {
        for stream in &names.streams {
            let work = self.links.get_mut(stream).and_then(|link| link.work.as_mut());
            if let Some(work) = work.filter(|work| work.lease.is_none()) {
                work.ready_at = work.ready_at.min(Some(context.now));
            }
        }
        self.queue_mut().post_at = 0;
    }

    /// Passes over the step at which a stream fails: the report of missed messages, a message, the close or the delete.
    fn skip(&mut self, skip: &Skip, context: &Context) -> Result<(), Refusal> {
        let link = self.links.get_mut(&skip.stream).filter(|link| link.is_failing());
        let link = link.ok_or_else(|| Refusal::not_failing(&skip.stream))?;
        if link.position() != skip.from {
            return Err(Refusal::new(
                Code::InvalidOffset,
                format!("'{}' fails at another offset", skip.stream),
            ));
        }
        let mut work = Work {
            attempts: 0,
            error: None,
            ..link.work.clone().unwrap_or_default()
        };
        // A running attempt keeps its lease, or the next message would be handled beside it.
        if work.lease.is_none() {
            work.ready_at = None;
        }
        if link.resumes_at() > link.position() || work.has_unseen_loss {
            link.cursor = Some(link.resumes_at());
            work.has_unseen_loss = false;
            self.missed_streams += 1;
        } else if link.is_pending() {
            link.cursor = Some(skip.to.clamp(skip.from, link.seen.tail));
        } else if link.has_unhandled_close() {
            work.has_handled_close = true;
        } else if link.seen.gone {
            self.end_stream(&skip.stream, context);
            return Ok(());
        }
        link.work = Some(work);
        link.schedule(context);
        Ok(())
    }

    /// Links the streams that existed when the pattern was registered.
    fn enqueue_matching(&mut self, scan: &Match, context: &Context) -> Result<(), Refusal> {
        self.check_number(scan.number)?;
        if self.match_at.is_none() {
            return Ok(());
        }
        for (stream, seen) in scan.found.pairs() {
            if self.links.contains_key(stream) {
                continue;
            }
            let mut link = Linked::queued(seen.clone(), context);
            if !self.config.from_start && !self.catches_up {
                link.cursor = Some(seen.tail);
                link.work = Some(Work {
                    has_handled_close: seen.is_closed(),
                    ..Work::default()
                });
            }
            self.links.insert(stream.clone(), link);
        }
        if scan.is_last {
            self.match_at = None;
            self.catches_up = false;
        }
        Ok(())
    }

    /// Handles a notification. The response says whether its watch stays.
    fn follow_change(&mut self, change: &Notify, context: &Context) -> Result<Response, Refusal> {
        self.check_number(change.number)?;
        let Notify { stream, seen, .. } = change;
        if change.is_match && !self.links.contains_key(stream) {
            let link = Linked {
                // Otherwise the stream's group has rules by which no watch stays.
                watched: seen.details.is_some(),
                // An earlier stream of this name may have come and gone before its notification was delivered.
                ..Linked::queued(seen.replaced.as_deref().unwrap_or(seen).clone(), context)
            };
            self.links.insert(stream.clone(), link);
        }
        self.follow(stream, seen, context);
        // News does not wait for the delay after earlier webhooks.
        let queue = self.queue_mut();
        queue.post_at = queue.post_at.min(context.now + FIRST_RETRY_MS);
        Ok(Response::KeepsWatch(seen.exists() && self.links.contains_key(stream)))
    }

    fn record_watches(&mut self, watching: &Watching, context: &Context) -> Result<(), Refusal> {
        self.check_number(watching.number)?;
        for (stream, seen) in watching.set.pairs() {
            if let Some(link) = self.links.get_mut(stream) {
                link.watched |= link.seen.incarnation == seen.incarnation;
            }
        }
        self.follow_all(&watching.moved, context);
        Ok(())
    }

    /// Records positions that were looked up. Unlike a notification, they do not say how far a deleted stream had grown.
    fn follow_all(&mut self, positions: &StreamPositions, context: &Context) {
        for (stream, seen) in positions.pairs() {
            if let Some(link) = self.links.get_mut(stream)
                && link.lacks_watch()
                && !link.seen.is_closed()
                && (seen.gone || seen.incarnation > link.seen.incarnation)
            {
                link.work.get_or_insert_default().has_unseen_loss = true;
            }
            self.follow(stream, seen, context);
        }
    }

    /// Records a linked stream's position. Positions may arrive in any order.
    fn follow(&mut self, stream: &str, seen: &StreamPosition, context: &Context) {
        if let Some(replaced) = &seen.replaced {
            self.follow(stream, replaced, context);
        }
        if seen.incarnation == 0 {
            return;
        }
        let Some(link) = self.links.get_mut(stream) else {
            return;
        };
        let was_gone = link.seen.gone;
        link.seen.merge(seen);
        let work = link.work.get_or_insert_default();
        if seen.incarnation > link.seen.incarnation {
            link.seen.gone = true;
            let next = work.next.get_or_insert_with(|| seen.alone());
            if next.incarnation < seen.incarnation {
                work.has_unseen_loss |= next.tail > next.base;
                *next = seen.alone();
            }
            next.merge(seen);
        }
        if link.seen.gone && !was_gone && work.lease.is_none() {
            // The message that has failed is gone too.
            work.ready_at = work.ready_at.min(Some(context.now));
            work.attempts = 0;
            work.error = None;
        }
        link.schedule(context);
    }

    /// Records the result of a webhook, which only tells a receiver to take streams.
    fn posted(&mut self, deliver: Deliver, context: &Context) -> Result<(), Refusal> {
        self.check_number(deliver.fence.number)?;
        self.record_response(&deliver, context);
        let attempts = if deliver.delivery() == Delivery::Failed {
            self.failures = self.failures.saturating_add(1);
            self.last_failure = deliver.failure;
            self.failures
        } else {
            self.failures = 0;
            self.last_failure.clear();
            if deliver.fence.generation != self.generation {
                // The receiver has taken streams already.
                return Ok(());
            }
            self.releases = self.releases.saturating_add(1);
            self.releases
        };
        self.queue_mut().post_at = context.now + jittered(backoff_ms(attempts, LONGEST_RETRY_MS), context.random.1);
        Ok(())
    }

    /// Resets links to the streams of a restored backup, and fences the workers of the old cluster.
    fn restore_queue(&mut self, restored: &StreamPositions, context: &Context) {
        for (stream, now) in restored.pairs() {
            let Some(link) = self.links.get_mut(stream) else {
                continue;
            };
            let before = link.work.take().unwrap_or_default();
            let mut work = Work {
                has_handled_close: before.has_handled_close,
                ..Work::default()
            };
            if now.exists() && now.incarnation == link.seen.incarnation {
                link.seen = now.clone();
                link.cursor = link.cursor.map(|cursor| cursor.min(now.tail));
                work.has_handled_close &= now.is_closed();
            } else {
                let is_lost = |next: StreamPosition| next.tail > next.base && next.incarnation != now.incarnation;
                work.has_unseen_loss = before.has_unseen_loss || before.next.is_some_and(is_lost);
                // The restored cluster reuses incarnation ids that the old one assigned after the backup.
                link.seen.incarnation = 0;
                link.seen.gone = true;
                work.next = now.exists().then(|| now.clone());
            }
            link.watched = false;
            link.work = Some(work);
            link.schedule(context);
        }
        self.catches_up = true;
        self.match_at = Some(context.now);
        self.generation += RESTORED_GENERATIONS * EPOCHS_PER_LEASE;
    }
}

impl Work {
    /// Puts the stream off for a lease, and in a repeated attempt for a random part of another.
    ///
    /// If a message ends the process, the worker's other streams would otherwise be taken with it, and share its blame, for ever.
    fn renew(&mut self, stream: &str, lease_ms: u64, context: &Context) {
        let mut ready_at = context.now + lease_ms;
        if self.attempts > 1 {
            let part = slot::of_name(&format!("{stream} {}", context.random.1));
            ready_at += lease_ms * u64::from(part) / u64::from(slot::SLOTS);
        }
        self.ready_at = Some(ready_at);
    }
}

impl Linked {
    /// The link to a stream of which nothing is handled. What a fork has inherited is left to its source.
    fn queued(seen: StreamPosition, context: &Context) -> Self {
        let is_trimmed = seen.details.is_some_and(|details| details.is_trimmed);
        let mut link = Self {
            glob: true,
            cursor: (seen.base > 0 && !is_trimmed).then_some(seen.base),
            seen: seen.alone(),
            work: Some(Work::default()),
            ..Self::default()
        };
        link.schedule(context);
        link
    }

    /// Makes the stream ready if there is something to do, unless it has a time already.
    fn schedule(&mut self, context: &Context) {
        let has_work = self.seen.gone || self.is_pending() || self.has_unhandled_close();
        if has_work && let Some(work) = &mut self.work {
            work.ready_at.get_or_insert(context.now);
        }
    }

    /// Returns whether the worker has handled anything new. A position that could not be confirmed is handled again.
    fn advance_to(&mut self, progress: &Progress) -> bool {
        if self.seen.gone {
            self.seen.tail = self.seen.tail.max(progress.position);
        }
        let has_moved = (self.position() + 1..=self.seen.tail).contains(&progress.position);
        if has_moved {
            self.cursor = Some(progress.position);
        }
        let ends = progress.closed && self.has_unhandled_close() && self.position() == self.seen.tail;
        if ends && let Some(work) = &mut self.work {
            work.has_handled_close = true;
        }
        has_moved || ends
    }
}
