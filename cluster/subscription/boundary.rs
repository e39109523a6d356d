//! Which offsets workers may acknowledge.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_protocol::{Consistency, Offset, Read, ReadError, ReadFrom, Streams as _};
use weir_subscription::{Ack, Code, Refusal, StreamPositions};

use super::Service;
use super::look::name_of;
use crate::limits::SUBSCRIPTION_STEPS_UNDER_WAY;

impl Service {
    /// Refuses acks of what is no offset, or lies in the middle of a JSON message: nobody could read on from there.
    pub(super) async fn check_boundaries(&self, acks: &[Ack], seen: &StreamPositions) -> Result<(), Refusal> {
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
