//! Applies a worker's acks, heartbeats and releases.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_protocol::{Consistency, Offset, Read, ReadError, ReadFrom, StreamName, Streams as _};
use weir_storage::subscriptions::Links;
use weir_subscription::{
    Ack, Acknowledge, Acknowledgement, Action, Code, MAX_STREAMS, Refusal, Response, StreamPosition, StreamPositions,
    Subscription, Wake, WakeToken,
};

use super::Service;
use super::positions::{Policy, name_of, unwatched};
use super::recheck::Before;
use super::service::unexpected;
use crate::limits::SUBSCRIPTION_STEPS_IN_FLIGHT;

impl Service {
    pub(super) async fn acknowledge(
        &self,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, Refusal> {
        let token = self.authenticate_report(id, token, &report).await?;
        // A short-lived JWT may expire during the work. Its worker can finish, but not extend the lease.
        if !report.done && token.expires_at.is_some_and(|end| self.wall_seconds() >= end) {
            return Err(Refusal::new(
                Code::TokenInvalid,
                "the token or JWT that claimed the wake has expired",
            ));
        }
        let ack = |(stream, offset): &(StreamName, Offset)| Ack {
            stream: stream.to_string(),
            position: offset.position(),
        };
        let fence = token.fence;
        let acks: Vec<Ack> = report.acks.iter().map(ack).collect();
        let subscription = self.load_acked(id, &acks).await?;
        subscription.check_worker(&fence, is_callback)?;
        self.require_active(&subscription)?;
        // Check this before reading any stream, so that the error reveals nothing about streams the worker may not
        // read.
        if let Some(ack) = acks.iter().find(|ack| !subscription.links.contains_key(&ack.stream)) {
            let text = format!("'{}' is not linked to the subscription", ack.stream);
            return Err(Refusal::new(Code::InvalidOffset, text));
        }
        // The worker may have read beyond the known tail, and ending the wake needs to know whether more data is
        // pending.
        let mut streams: BTreeSet<String> = acks.iter().map(|ack| ack.stream.clone()).collect();
        if report.done {
            streams.extend(unwatched(&subscription));
        }
        let seen = self
            .positions(streams.into_iter().collect(), Some(&subscription), Policy::Required)
            .await?;
        self.check_boundaries(&subscription, &acks, &seen).await?;
        let acknowledge = Acknowledge {
            fence,
            acks,
            done: report.done,
            seen,
            is_callback,
        };
        match self.command(id, Action::Acknowledge(acknowledge)).await? {
            Response::NextWake(next) => Ok(next),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn release(&self, id: &str, token: &str, report: Acknowledgement) -> Result<(), Refusal> {
        let fence = self.authenticate_report(id, token, &report).await?.fence;
        let subscription = self.load(id, Links::Active).await?;
        subscription.check_worker(&fence, false)?;
        let now = self.router().control_group(id)?.reported_now().steady.as_millis();
        let has_wake = |wake: &Wake| wake.id == fence.wake_id && wake.lease_until.is_some_and(|until| until > now);
        let is_current = subscription.wake.as_ref().is_some_and(has_wake);
        if is_current {
            self.recheck(&subscription, Before::WakeEnds).await;
        }
        match self.command(id, Action::Release(fence)).await {
            // Recreating a stream has just ended the wake.
            Err(refusal) if is_current && refusal.code == Code::Fenced => Ok(()),
            released => released.map(drop),
        }
    }

    async fn authenticate_report(&self, id: &str, token: &str, report: &Acknowledgement) -> Result<WakeToken, Refusal> {
        let token = self.authenticate(id, token).await?;
        if token.fence.generation != report.generation || token.fence.wake_id != report.wake_id {
            return Err(Refusal::new(Code::Fenced, "the token belongs to another wake"));
        }
        Ok(token)
    }

    /// Reads a subscription with the links that `acks` name.
    async fn load_acked(&self, id: &str, acks: &[Ack]) -> Result<Subscription, Refusal> {
        let subscription = self.load(id, Links::Active).await?;
        // A worker must be able to acknowledge all that its wake names.
        let limit = MAX_STREAMS.max(subscription.link_count());
        if acks.len() > limit {
            return Err(Refusal::new(
                Code::InvalidRequest,
                format!("acks may have at most {limit} items"),
            ));
        }
        let streams = acks.iter().map(|ack| &ack.stream);
        if subscription.links_apart == 0 || streams.clone().all(|stream| subscription.links.contains_key(stream)) {
            return Ok(subscription);
        }
        self.load(id, Links::Named(streams.cloned().collect())).await
    }

    /// Rejects acks whose offset is malformed or inside a JSON message, since reading could not resume there.
    async fn check_boundaries(
        &self,
        subscription: &Subscription,
        acks: &[Ack],
        seen: &StreamPositions,
    ) -> Result<(), Refusal> {
        let refused = |ack: &Ack| {
            let text = format!("the offset for '{}' was not returned by that stream", ack.stream);
            Refusal::new(Code::InvalidOffset, text)
        };
        if let Some(ack) = acks.iter().find(|ack| ack.position == Offset::MAX.position()) {
            return Err(refused(ack));
        }
        // The state machine drops the acks of re-created streams, wherever they point.
        let is_same_incarnation = |(stream, current): &(&String, &StreamPosition)| {
            let link = &subscription.links[*stream];
            link.recreated_in != Some(subscription.generation)
                && [0, current.incarnation].contains(&link.seen.incarnation)
        };
        let tails: BTreeMap<&String, u64> = seen
            .pairs()
            .filter(is_same_incarnation)
            .map(|(stream, seen)| (stream, seen.tail))
            .collect();
        // The start and the tail are always message boundaries.
        let is_inside = |ack: &&Ack| {
            tails
                .get(&ack.stream)
                .is_some_and(|tail| (1..*tail).contains(&ack.position))
        };
        let inside: Vec<Ack> = acks.iter().filter(is_inside).cloned().collect();
        let reads = stream::iter(inside).map(async |ack| {
            let read = Read {
                from: Offset::new(ack.position).map_or(ReadFrom::Start, ReadFrom::At),
                max_bytes: 1,
                consistency: Consistency::Linearizable,
                renews: false,
            };
            match self.streams().read(&name_of(&ack.stream)?, read).await {
                Err(ReadError::OffsetInvalid) => Err(refused(&ack)),
                Err(ReadError::Fault(fault)) => Err(fault.into()),
                _ => Ok(()),
            }
        });
        reads.buffer_unordered(SUBSCRIPTION_STEPS_IN_FLIGHT).try_collect().await
    }
}
