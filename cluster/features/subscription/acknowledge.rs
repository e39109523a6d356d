//! Applies a worker's acks, heartbeats and releases.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_budget::Held;
use weir_protocol::{Consistency, Offset, Read, ReadError, ReadFrom, StreamName};
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{
    Ack, Acknowledge, Acknowledgement, Action, Code, Fence, MAX_STREAMS, MAX_WAKE_STREAMS, Now, Refusal, Response,
    Rules, StreamPosition, StreamPositions, Subscription, SubscriptionFailure, Wake, WakeToken,
};

use super::positions::{Policy, name_of, unwatched};
use super::recheck::Before;
use super::service::{missing, unexpected};
use super::{Service, ops};
use crate::base::limits::SUBSCRIPTION_STEPS_IN_FLIGHT;

/// What all pages of a worker's acks have in common.
struct AckRequest<'a> {
    id: &'a str,
    fence: Fence,
    is_callback: bool,
    /// All of them, with the tags that the command does not keep.
    offsets: &'a [(StreamName, Offset)],
}

impl Service {
    pub(super) async fn acknowledge(
        &self,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, SubscriptionFailure> {
        let token = self.authenticate_report(id, token, &report).await?;
        // A short-lived JWT may expire during the work. Its worker can finish, but not extend the lease.
        if !report.done && token.expires_at.is_some_and(|end| self.wall_seconds() >= end) {
            return Err(Refusal::new(Code::TokenInvalid, "the token or JWT that claimed the wake has expired").into());
        }
        let ack = |(stream, offset): &(StreamName, Offset)| Ack {
            stream: stream.to_string(),
            position: offset.position(),
        };
        let fence = token.fence;
        let mut acks: Vec<Ack> = report.acks.iter().map(ack).collect();
        let request = AckRequest {
            id,
            fence,
            is_callback,
            offsets: &report.acks,
        };
        if acks.len() <= MAX_WAKE_STREAMS {
            return self.apply_acks(&request, &acks, report.done).await;
        }
        // One command takes a page of acks. All pages are checked first, so that a wrong ack changes nothing.
        acks.sort_by(|left, right| (&left.stream, left.position).cmp(&(&right.stream, right.position)));
        let pages = acks.chunks(acks.len().div_ceil(acks.len().div_ceil(MAX_WAKE_STREAMS)));
        for page in pages.clone() {
            let (subscription, action) = self.prepare_acks(&request, page, false).await?;
            let never_expired = Now { steady: 0, wall: 0 };
            Subscription::apply(
                Some(subscription.release()),
                ops::command(id, action),
                never_expired,
                Rules::V5,
            )
            .1?;
        }
        let last = pages.len() - 1;
        let mut has_next_wake = false;
        for (number, page) in pages.enumerate() {
            has_next_wake = self.apply_acks(&request, page, report.done && number == last).await?;
        }
        Ok(has_next_wake)
    }

    async fn apply_acks(
        &self,
        request: &AckRequest<'_>,
        acks: &[Ack],
        done: bool,
    ) -> Result<bool, SubscriptionFailure> {
        let (subscription, action) = self.prepare_acks(request, acks, done).await?;
        // The action has a position for each link.
        let _memory = subscription.map(drop);
        match self.command(request.id, action).await? {
            Response::NextWake(next) => Ok(next),
            other => Err(unexpected(&other).into()),
        }
    }

    /// Checks acks against their streams. Returns the subscription with their links, and the action that applies them.
    async fn prepare_acks(
        &self,
        request: &AckRequest<'_>,
        acks: &[Ack],
        done: bool,
    ) -> Result<(Held<Subscription>, Action), SubscriptionFailure> {
        let mut streams: BTreeSet<String> = acks.iter().map(|ack| ack.stream.clone()).collect();
        let selection = Selection::Named(streams.iter().cloned().collect());
        let found = self.find_with_totals(request.id, &selection).await?;
        let (mut subscription, pending) = found.ok_or_else(|| missing(request.id))?;
        // A worker must be able to acknowledge all that its wake names.
        let limit = MAX_STREAMS.max(subscription.link_count());
        if request.offsets.len() > limit {
            return Err(Refusal::new(Code::InvalidRequest, format!("acks may have at most {limit} items")).into());
        }
        subscription.check_worker(&request.fence, request.is_callback)?;
        self.require_active(&subscription)?;
        // Check this before reading any stream, so that the error reveals nothing about streams the worker may not
        // read.
        if let Some(ack) = acks.iter().find(|ack| !subscription.links.contains_key(&ack.stream)) {
            let text = format!("'{}' is not linked to the subscription", ack.stream);
            return Err(Refusal::new(Code::InvalidOffset, text).into());
        }
        // The worker may have read beyond the known tail, and ending the wake needs to know whether more data is pending. With
        // a backlog there is, and the next claim reads the positions.
        let has_backlog = pending.is_some_and(|pending| pending.streams > (acks.len() + MAX_WAKE_STREAMS) as u64);
        if done && (request.is_callback || !has_backlog) {
            if subscription.links_apart > 0 {
                let active = self.load(request.id, Selection::Active);
                for (stream, link) in subscription.followed_by(active).await?.links {
                    subscription.links.entry(stream).or_insert(link);
                }
            }
            streams.extend(unwatched(&subscription));
        }
        let seen = self
            .positions(streams.into_iter().collect(), Some(&subscription), Policy::Required)
            .await?;
        self.check_boundaries(&mut subscription, request, acks, &seen).await?;
        let acknowledge = Acknowledge {
            fence: request.fence.clone(),
            acks: acks.to_vec(),
            done,
            seen,
            is_callback: request.is_callback,
        };
        Ok((subscription, Action::Acknowledge(acknowledge)))
    }

    pub(super) async fn release(
        &self,
        id: &str,
        token: &str,
        report: Acknowledgement,
    ) -> Result<(), SubscriptionFailure> {
        let fence = self.authenticate_report(id, token, &report).await?.fence;
        let subscription = self.load(id, Selection::Active).await?;
        subscription.check_worker(&fence, false)?;
        let now = self
            .router()
            .control_group(id)?
            .remote
            .reported_now()
            .steady
            .as_millis();
        let has_wake = |wake: &Wake| wake.id == fence.wake_id && wake.lease_until.is_some_and(|until| until > now);
        let is_current = subscription.wake.as_ref().is_some_and(has_wake);
        if is_current {
            self.recheck(&subscription, Before::WakeEnds).await;
        }
        match self.command(id, Action::Release(fence)).await {
            // Recreating a stream has just ended the wake.
            Err(refusal) if is_current && refusal.code() == Code::Fenced => Ok(()),
            released => released.map(drop),
        }
    }

    async fn authenticate_report(
        &self,
        id: &str,
        token: &str,
        report: &Acknowledgement,
    ) -> Result<WakeToken, SubscriptionFailure> {
        let token = self.authenticate(id, token).await?;
        if token.fence.generation != report.generation || token.fence.wake_id != report.wake_id {
            return Err(Refusal::new(Code::Fenced, "the token belongs to another wake").into());
        }
        Ok(token)
    }

    /// Rejects acks whose offset is malformed, from another history or inside a JSON message, since reading could not resume there.
    async fn check_boundaries(
        &self,
        subscription: &mut Held<Subscription>,
        request: &AckRequest<'_>,
        acks: &[Ack],
        seen: &StreamPositions,
    ) -> Result<(), SubscriptionFailure> {
        let refused = |stream: &str| {
            let text = format!("the offset for '{stream}' was not returned by that stream");
            SubscriptionFailure::from(Refusal::new(Code::InvalidOffset, text))
        };
        if let Some(ack) = acks.iter().find(|ack| ack.position == Offset::MAX.position()) {
            return Err(refused(&ack.stream));
        }
        // The state machine drops the acks of re-created streams, wherever they point.
        let is_same_incarnation = |(stream, current): &(&String, &StreamPosition)| {
            let link = &subscription.links[*stream];
            link.recreated_in != Some(subscription.generation)
                && [0, current.incarnation].contains(&link.seen.incarnation)
        };
        let current = BTreeMap::from_iter(
            seen.pairs()
                .filter(is_same_incarnation)
                .map(|(stream, seen)| (stream.as_str(), seen)),
        );
        for (stream, offset) in request.offsets {
            // No cursor lies before the base.
            let is_foreign = |seen: &&StreamPosition| offset.position() > seen.base && !seen.history().admits(*offset);
            if current.get(stream.as_str()).is_some_and(is_foreign) {
                return Err(refused(stream.as_str()));
            }
        }
        // The start and the tail are always message boundaries.
        let is_inside = |ack: &&Ack| {
            let seen = current.get(ack.stream.as_str());
            seen.is_some_and(|seen| (1..seen.tail).contains(&ack.position))
        };
        let inside: Vec<Ack> = acks.iter().filter(is_inside).cloned().collect();
        if !inside.is_empty() {
            // A message there may be large.
            subscription.memory = None;
        }
        let reads = stream::iter(inside).map(async |ack| {
            let read = Read {
                from: Offset::new(ack.position).map_or(ReadFrom::Start, ReadFrom::At),
                max_bytes: 1,
                consistency: Consistency::Linearizable,
                renews: false,
            };
            match Box::pin(self.streams().read(&self.client, &name_of(&ack.stream)?, read)).await {
                Err(ReadError::OffsetInvalid) => Err(refused(&ack.stream)),
                Err(ReadError::Fault(fault)) => Err(fault.into()),
                _ => Ok(()),
            }
        });
        reads.buffer_unordered(SUBSCRIPTION_STEPS_IN_FLIGHT).try_collect().await
    }
}
