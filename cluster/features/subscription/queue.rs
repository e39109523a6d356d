//! The operations of worker subscriptions: workers take streams and report on them, and operators retry or skip.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::sleep;
use weir_protocol::{Consistency, Offset, Read, ReadError, ReadFrom};
use weir_storage::features::subscriptions::Selection;
use weir_subscription::api::Patience;
use weir_subscription::{
    Action, Code, FailingStream, Linked, MAX_WAKE_STREAMS, Names, Progress, Refusal, Report, Response, Skip,
    StreamPosition, StreamPositions, Subscription, SubscriptionFailure, Take, Watching,
};

use super::Service;
use super::positions::Policy;
use super::service::{subscription_of, unexpected};
use crate::base::limits::EMPTY_TAKE_PAUSE;
use crate::replication::group::Group;

impl Service {
    pub(super) async fn take(
        &self,
        id: &str,
        take: Take,
        mut patience: Patience<'_>,
    ) -> Result<Subscription, SubscriptionFailure> {
        let mut head = self.load_queue(id, Selection::Head).await?;
        let mut turn = None;
        loop {
            if !self.has_ready_streams(&head)? {
                let ready = async {
                    // This node's waiting workers take turns. Otherwise each would propose a take for every message.
                    if turn.is_none() {
                        turn = Some(self.take_locks.lock(id).await);
                    }
                    self.until_ready(&head).await
                };
                tokio::select! {
                    biased;
                    () = &mut patience => break,
                    ready = ready => ready?,
                }
            }
            let mut taken = subscription_of(self.command(id, Action::Take(take.clone())).await?)?;
            if !taken.links.is_empty() {
                let epoch = self.states.borrow().epoch();
                for link in taken.links.values_mut() {
                    link.seen.incarnation = link.seen.incarnation.wrapping_add(epoch);
                }
                return Ok(taken);
            }
            // Another node's worker was faster, or this node's clock is ahead of the log's.
            tokio::select! {
                biased;
                () = &mut patience => break,
                () = sleep(EMPTY_TAKE_PAUSE) => head = self.load_queue(id, Selection::Head).await?,
            }
        }
        Ok(head)
    }

    /// As [`Self::take`] without patience, but sees every append that was acknowledged before.
    pub(super) async fn take_now(&self, id: &str, take: Take) -> Result<Subscription, SubscriptionFailure> {
        let head = self.load_queue(id, Selection::Head).await?;
        if !self.has_ready_streams(&head)? {
            if !head.watches_all() {
                return Ok(head);
            }
            // A notification that is on its way says nothing of later appends.
            let changed = self.catch_up(id).await?;
            let moved = self.positions(changed, None, Policy::Required).await?;
            if !moved.streams.is_empty() {
                let watching = Watching {
                    number: head.number,
                    set: StreamPositions::default(),
                    moved,
                };
                self.command(id, Action::Watching(watching)).await?;
            }
        }
        self.take(id, take, Box::pin(std::future::ready(()))).await
    }

    fn has_ready_streams(&self, head: &Subscription) -> Result<bool, SubscriptionFailure> {
        let now = self.router().control_group(&head.id)?.remote.reported_now();
        let ready_at = head.queue.and_then(|queue| queue.ready_at);
        Ok(ready_at.is_some_and(|at| at <= now.steady.as_millis()))
    }

    async fn until_ready(&self, head: &Subscription) -> Result<(), SubscriptionFailure> {
        let slot = weir_protocol::slot::of_control_path(&head.id);
        let wait = |group: Arc<Group>| async move { group.reader.wait_for_queue(head).await };
        while !self.router().on_slot(slot, wait).await? {}
        Ok(())
    }

    pub(super) async fn report(&self, id: &str, mut report: Report) -> Result<Vec<String>, SubscriptionFailure> {
        let names = report.streams.iter().map(|progress| progress.stream.clone());
        let subscription = self.load_queue(id, Selection::Named(names.collect())).await?;
        let leased = report.streams.iter().filter_map(|progress| {
            let link = subscription.links.get(&progress.stream)?;
            link.lease_of(progress.epoch).map(|_| (progress, link))
        });
        let leased = Vec::from_iter(leased);
        let behind = leased.iter().filter(|(progress, link)| may_be_behind(link, progress));
        let behind = behind.map(|(progress, _)| progress.stream.clone()).collect();
        // A group that is unavailable must not end the leases of the other groups' streams.
        let current = self.positions(behind, Some(&subscription), Policy::BestEffort).await?;
        // Only a notification knows how far an earlier incarnation had grown.
        let is_same = |(stream, now): &(&String, &StreamPosition)| {
            subscription.links[*stream].seen.incarnation == now.incarnation
        };
        let current = BTreeMap::from_iter(current.pairs().filter(is_same));
        for (progress, link) in leased {
            check_offset(progress, link, current.get(&progress.stream).copied())?;
        }
        report.seen = StreamPositions::from_iter(current.into_iter().map(|(name, now)| (name.clone(), now.clone())));
        match self.command(id, Action::Report(report)).await? {
            Response::Lost(lost) => Ok(lost.streams),
            other => Err(unexpected(&other).into()),
        }
    }

    pub(super) async fn retry(&self, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure> {
        let named = failing.stream.map(|stream| stream.to_string());
        let selection = named
            .clone()
            .map_or(Selection::Active, |stream| Selection::Named(vec![stream]));
        let links = self.load_queue(id, selection).await?.links.into_iter();
        let streams = links.filter(|(_, link)| link.is_failing()).map(|(stream, _)| stream);
        let streams = Vec::from_iter(streams.take(MAX_WAKE_STREAMS));
        if streams.is_empty()
            && let Some(stream) = named
        {
            return Err(Refusal::not_failing(&stream).into());
        }
        self.command(id, Action::Retry(Names { streams })).await.map(drop)
    }

    pub(super) async fn skip(&self, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure> {
        let name = failing.stream;
        let name = name.ok_or_else(|| Refusal::new(Code::InvalidRequest, "skip needs the path of a stream"))?;
        let stream = name.to_string();
        let subscription = self.load_queue(id, Selection::Named(vec![stream.clone()])).await?;
        let link = subscription.links.get(&stream).filter(|link| link.is_failing());
        let link = link.ok_or_else(|| Refusal::not_failing(&stream))?;
        let from = failing.acked_offset.map_or(link.position(), Offset::position);
        let read = Read {
            from: Offset::new(link.resumes_at()).map_or(ReadFrom::Start, ReadFrom::At),
            max_bytes: 1,
            consistency: Consistency::Linearizable,
            renews: false,
        };
        let to = match Box::pin(self.streams().read(&self.client, &name, read)).await {
            Ok(next) if next.incarnation.id == link.seen.incarnation => next.next_offset.position(),
            Err(ReadError::Fault(weir_protocol::Fault::Damaged {
                resume: Some(resume), ..
            })) => resume.position(),
            Err(ReadError::Fault(fault)) => return Err(fault.into()),
            // The message is gone, which the next worker is told.
            _ => from,
        };
        self.command(id, Action::Skip(Skip { stream, from, to }))
            .await
            .map(drop)
    }

    /// Reads a worker subscription that is not suspended. Its memory is not kept, as the selections here are small.
    async fn load_queue(&self, id: &str, selection: Selection) -> Result<Subscription, SubscriptionFailure> {
        let subscription = self.load(id, selection).await?.release();
        if !subscription.config.is_worker {
            return Err(Refusal::of_other_type().into());
        }
        self.require_active(&subscription)?;
        Ok(subscription)
    }
}

/// Whether the worker knows more of a stream than its link: it has read further, or has found nothing to read, as after a trim.
fn may_be_behind(link: &Linked, progress: &Progress) -> bool {
    let is_ahead = progress.position > link.seen.tail || (progress.closed && !link.seen.is_closed());
    let has_found_nothing =
        progress.done && progress.error.is_none() && progress.position <= link.position() && !progress.closed;
    !link.seen.gone && (is_ahead || has_found_nothing)
}

/// Refuses an offset that the stream has not returned, as the cursor would skip messages.
fn check_offset(progress: &Progress, link: &Linked, current: Option<&StreamPosition>) -> Result<(), Refusal> {
    let known = current.unwrap_or(&link.seen);
    let offset = Offset::new(progress.position).unwrap_or(Offset::MAX);
    let is_wrong = if progress.position > known.tail {
        current.is_some()
    } else {
        progress.position > known.base && !known.history().admits(offset.with_tag(progress.tag))
    };
    if is_wrong && known.exists() {
        let text = format!("the offset for '{}' was not returned by that stream", progress.stream);
        return Err(Refusal::new(Code::InvalidOffset, text));
    }
    Ok(())
}
