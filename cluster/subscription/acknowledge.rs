//! Applies a worker's acks, heartbeats and releases.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_protocol::{Consistency, Offset, Read, ReadError, ReadFrom, Streams as _};
use weir_storage::subscriptions::Links;
use weir_subscription::{Ack, Acknowledge, Acknowledgement, Action, Code, Refusal, Response, StreamPositions, Wake};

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
        let known = self.load(id, Links::Active).await?;
        let fence = self.claims(token, &said).await?;
        let acks: Vec<Ack> = said
            .acks
            .into_iter()
            .map(|(stream, offset)| Ack {
                stream: stream.to_string(),
                position: offset.position(),
            })
            .collect();
        // A worker may have read beyond the tail that is known, and its wake's end asks whether there is more.
        let mut streams: BTreeSet<String> = acks.iter().map(|ack| ack.stream.clone()).collect();
        if said.done {
            streams.extend(unwatched(&known));
        }
        let seen = self
            .positions(streams.into_iter().collect(), Some(&known), Policy::Required)
            .await?;
        // A worker of before learns first that its wake is over.
        if known.wake.is_some_and(|wake| wake.id == fence.wake_id) {
            self.check_boundaries(&acks, &seen).await?;
        }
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
        let known = self.load(id, Links::Active).await?;
        let fence = self.claims(token, &said).await?;
        let now = self.router().context().time.steady().as_millis();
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

    /// Refuses acks of what is no offset, or lies in the middle of a JSON message: nobody could read on from there.
    async fn check_boundaries(&self, acks: &[Ack], seen: &StreamPositions) -> Result<(), Refusal> {
        let refused = |ack: &Ack| {
            let text = format!("the offset of '{}' is none that the stream returned", ack.stream);
            Refusal::new(Code::InvalidOffset, text)
        };
        if let Some(ack) = acks.iter().find(|ack| ack.position == Offset::MAX.position()) {
            return Err(refused(ack));
        }
        let tails: BTreeMap<&String, u64> = seen.pairs().map(|(stream, seen)| (stream, seen.tail)).collect();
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
