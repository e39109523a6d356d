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
use crate::limits::SUBSCRIPTION_STEPS_UNDER_WAY;

impl Service {
    pub(super) async fn acknowledge(
        &self,
        id: &str,
        token: &str,
        said: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, Refusal> {
        let token = self.authenticate_report(id, token, &said).await?;
        // A short-lived JWT may expire during the work. Its worker can finish, but not extend the lease.
        if !said.done && token.expires_at.is_some_and(|end| self.wall_seconds() >= end) {
            return Err(Refusal::new(
                Code::TokenInvalid,
                "the login that claimed the wake has expired",
            ));
        }
        let ack = |(stream, offset): &(StreamName, Offset)| Ack {
            stream: stream.to_string(),
            position: offset.position(),
        };
        let (fence, acks): (_, Vec<Ack>) = (token.fence, said.acks.iter().map(ack).collect());
        let known = self.load_acked(id, &acks).await?;
        known.check_worker(&fence, is_callback)?;
        self.require_active(&known)?;
        // Before any stream is read: the refusal must not depend on streams that the worker has no right to.
        if let Some(ack) = acks.iter().find(|ack| !known.links.contains_key(&ack.stream)) {
            let text = format!("'{}' is not linked to the subscription", ack.stream);
            return Err(Refusal::new(Code::InvalidOffset, text));
        }
        // A worker may have read beyond the known tail, and the end of its wake asks whether there is more.
        let mut streams: BTreeSet<String> = acks.iter().map(|ack| ack.stream.clone()).collect();
        if said.done {
            streams.extend(unwatched(&known));
        }
        let seen = self
            .positions(streams.into_iter().collect(), Some(&known), Policy::Required)
            .await?;
        self.check_boundaries(&known, &acks, &seen).await?;
        let acknowledge = Acknowledge {
            fence,
            acks,
            done: said.done,
            seen,
            is_callback,
        };
        match self.command(id, Action::Acknowledge(acknowledge)).await? {
            Response::NextWake(next) => Ok(next),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn release(&self, id: &str, token: &str, said: Acknowledgement) -> Result<(), Refusal> {
        let fence = self.authenticate_report(id, token, &said).await?.fence;
        let known = self.load(id, Links::Active).await?;
        known.check_worker(&fence, false)?;
        let now = self.router().control_group(id)?.reported_now().steady.as_millis();
        let has_wake = |wake: &Wake| wake.id == fence.wake_id && wake.lease_until.is_some_and(|until| until > now);
        let is_current = known.wake.as_ref().is_some_and(has_wake);
        if is_current {
            self.recheck(&known, Before::WakeEnds).await;
        }
        match self.command(id, Action::Release(fence)).await {
            // A stream that was created anew has ended the wake just now.
            Err(refusal) if is_current && refusal.code == Code::Fenced => Ok(()),
            released => released.map(drop),
        }
    }

    async fn authenticate_report(&self, id: &str, token: &str, said: &Acknowledgement) -> Result<WakeToken, Refusal> {
        let token = self.authenticate(id, token).await?;
        if token.fence.generation != said.generation || token.fence.wake_id != said.wake_id {
            return Err(Refusal::new(Code::Fenced, "the token belongs to another wake"));
        }
        Ok(token)
    }

    /// Reads a subscription with the links that `acks` name.
    async fn load_acked(&self, id: &str, acks: &[Ack]) -> Result<Subscription, Refusal> {
        let known = self.load(id, Links::Active).await?;
        // A worker must be able to acknowledge all that its wake names.
        let limit = MAX_STREAMS.max(known.link_count());
        if acks.len() > limit {
            return Err(Refusal::new(
                Code::InvalidRequest,
                format!("acks may have {limit} items"),
            ));
        }
        let streams = acks.iter().map(|ack| &ack.stream);
        if known.links_apart == 0 || streams.clone().all(|stream| known.links.contains_key(stream)) {
            return Ok(known);
        }
        self.load(id, Links::Named(streams.cloned().collect())).await
    }

    /// Refuses acks of what is no offset, or lies in the middle of a JSON message: nobody could read on from there.
    async fn check_boundaries(
        &self,
        known: &Subscription,
        acks: &[Ack],
        seen: &StreamPositions,
    ) -> Result<(), Refusal> {
        let refused = |ack: &Ack| {
            let text = format!("the offset of '{}' is none that the stream returned", ack.stream);
            Refusal::new(Code::InvalidOffset, text)
        };
        if let Some(ack) = acks.iter().find(|ack| ack.position == Offset::MAX.position()) {
            return Err(refused(ack));
        }
        // The state machine drops the acks of re-created streams, wherever they point.
        let is_same = |(stream, now): &(&String, &StreamPosition)| {
            let link = &known.links[*stream];
            link.recreated_in != Some(known.generation) && [0, now.incarnation].contains(&link.seen.incarnation)
        };
        let tails: BTreeMap<&String, u64> = seen
            .pairs()
            .filter(is_same)
            .map(|(stream, seen)| (stream, seen.tail))
            .collect();
        // The two ends need no look.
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
        reads.buffer_unordered(SUBSCRIPTION_STEPS_UNDER_WAY).try_collect().await
    }
}
