//! Bounded reads of data that is known to exist in one incarnation of a stream.

use http::Extensions;
use weir_budget::Held;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName};

use crate::admission::permit::{MAX_CHUNK_BYTES, MIN_CHUNK_BYTES, ResponsePermit};
use crate::state::App;

pub(crate) const RECREATED: Fault = FaultReason::Recreated.fault();

/// One incarnation of a stream. All positions are at or before a tail that the request has seen.
pub(crate) struct IncarnationReader<'a> {
    pub(crate) app: &'a App,
    pub(crate) name: &'a StreamName,
    pub(crate) incarnation: Incarnation,
}

impl IncarnationReader<'_> {
    /// Reads at least one message. Any replica that has it will do, so only a lagging one waits for the read barrier.
    pub(crate) async fn read(&self, from: u64, max_bytes: u64) -> Result<Held<ReadResult>, ReadError> {
        let mut read = Read {
            from: ReadFrom::At(offset(from)),
            max_bytes,
            consistency: Consistency::Eventual,
            // A long response may take longer than the TTL.
            renews: true,
        };
        loop {
            let error = match self.app.streams().read(&self.app.client, self.name, read).await {
                Ok(result) if result.incarnation == self.incarnation && !result.is_empty() => {
                    return Ok(result.map(|described| described.value));
                }
                Ok(_) => RECREATED.into(),
                Err(ReadError::Fault(fault)) => {
                    if matches!(fault, Fault::Damaged { .. }) {
                        self.app.damaged_streams.insert(self.name, self.incarnation).await;
                    }
                    return Err(fault.into());
                }
                Err(error) => error,
            };
            if read.consistency == Consistency::Linearizable {
                return Err(error);
            }
            read.consistency = Consistency::Linearizable;
        }
    }

    /// Iterates over the messages between two boundaries while `accepts` returns true for their number, counted from 1, and
    /// their end. Returns how many were accepted, and the position after them.
    pub(super) async fn scan(
        &self,
        from: u64,
        until: u64,
        mut accepts: impl FnMut(u64, u64) -> bool,
    ) -> Result<(u64, u64), ReadError> {
        let mut count = 0;
        let mut position = from;
        while position < until {
            let permit = ResponsePermit::for_read(
                &self.app.client,
                &self.app.gate.responses,
                &Extensions::new(),
                until - position,
            );
            let chunk = self.read(position, permit.bytes()).await?;
            for length in chunk.runs.iter().flat_map(|run| &run.lengths) {
                let end = position + u64::from(*length);
                if !accepts(count + 1, end) {
                    return Ok((count, position));
                }
                count += 1;
                position = end;
            }
        }
        Ok((count, position))
    }

    /// The first message boundary at or after `position`. The result is at least the boundary `floor`.
    async fn round_up(&self, position: u64, floor: Offset) -> Result<u64, ReadError> {
        if position <= floor.position() {
            return Ok(floor.position());
        }
        Ok(self.read(position - 1, Read::TO_BOUNDARY).await?.next_offset.position())
    }

    /// The first boundary in this range after which no byte of the range is in the cold tier, if one is known.
    async fn local_boundary(&self, from: u64, until: u64) -> Option<u64> {
        let range = offset(from)..offset(until);
        let boundary = self
            .app
            .streams()
            .local_boundary(&self.app.client, self.name, self.incarnation, range)
            .await;
        boundary.map(|boundary| boundary.position())
    }

    /// Whether a message is known to begin here, without reading any.
    pub(crate) async fn is_known_boundary(&self, position: Offset) -> bool {
        let at = position.position();
        self.local_boundary(at, at + 1).await.is_some()
    }

    /// The last message boundary at or before `position`. Reads nothing before the boundary `floor`.
    pub(crate) async fn round_down(&self, position: Offset, floor: Offset) -> Result<Offset, ReadError> {
        if position > floor && self.is_known_boundary(position).await {
            return Ok(position);
        }
        let after = offset(self.round_up(position.position(), floor).await?);
        let messages = if after > position { 1 } else { 0 };
        self.rewind(after, messages, floor).await
    }

    /// The boundary that lies `messages` before the boundary `end`, or else `floor`.
    pub(crate) async fn rewind(&self, end: Offset, messages: u64, floor: Offset) -> Result<Offset, ReadError> {
        self.rewind_within(end, messages, u64::MAX, floor).await
    }

    /// As [`Self::rewind`], but goes back at most `max_bytes`. Scans backwards in growing windows, so the cost is proportional
    /// to the size of these messages. A window reaches into the cold tier only if its last message does.
    pub(crate) async fn rewind_within(
        &self,
        end: Offset,
        mut messages: u64,
        max_bytes: u64,
        floor: Offset,
    ) -> Result<Offset, ReadError> {
        let mut end = end.position();
        let mut window = MIN_CHUNK_BYTES;
        let lowest = end.saturating_sub(max_bytes).max(floor.position());
        while messages > 0 && end > lowest {
            let from = end.saturating_sub(window).max(lowest);
            let start = match self.local_boundary(from, end).await {
                Some(start) => start,
                None => self.round_up(from, floor).await?,
            };
            let (in_window, _) = self.scan(start, end, |_, _| true).await?;
            if in_window > messages {
                let (_, position) = self
                    .scan(start, end, |number, _| number <= in_window - messages)
                    .await?;
                return Ok(offset(position));
            }
            if in_window == 0 && from == lowest {
                break;
            }
            end = start;
            messages -= in_window;
            if in_window == 0 || window < MAX_CHUNK_BYTES {
                window *= 2;
            }
        }
        Ok(offset(end))
    }
}

/// Positions up to a stream's tail are always in range.
pub(super) fn offset(position: u64) -> Offset {
    Offset::new(position).unwrap_or(Offset::MAX)
}
