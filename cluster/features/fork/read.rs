//! Reads forks whose inherited data is in another group.

use tokio::task::coop::consume_budget;
use weir_budget::{Client, Held};
use weir_consensus::peer::MemoryPermit;
use weir_protocol::api::HeldRead;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault, Offset, Read, ReadError, ReadFrom, ReadResult, Run, StreamName};
use weir_storage::Fetched;

use super::ancestry::Ancestry;
use super::{Forks, ops};
use crate::replication::group::Group;

const RECREATED: Fault = FaultReason::Recreated.fault();

/// The part of a response that has been read so far.
struct PartialResponse {
    runs: Held<Vec<Run>>,
    at: Offset,
    bytes_left: u64,
}

impl PartialResponse {
    /// Adds messages up to `next`, if they fit. Only the first ones of a response may exceed its limit. Returns whether any
    /// bytes were added.
    fn try_add(&mut self, runs: Held<Vec<Run>>, next: Offset) -> bool {
        let bytes = next.position().saturating_sub(self.at.position());
        let fits = bytes <= self.bytes_left || self.runs.is_empty();
        if fits {
            // Only a message beyond the limit holds memory, and it fills the response.
            self.runs.memory = runs.memory;
            self.runs
                .extend(runs.value.into_iter().filter(|run| !run.lengths.is_empty()));
            self.at = next;
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
        }
        fits && bytes > 0
    }

    fn is_full(&self) -> bool {
        self.bytes_left == 0 && !self.runs.is_empty()
    }
}

impl Forks {
    /// Reads the source of a fork, including data that the source inherited itself.
    pub(super) async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
        let attempt = |group: std::sync::Arc<Group>| async move {
            let mut permit = MemoryPermit::default();
            match group.reader.read(client, name, read, &mut permit).await {
                Err(ReadError::Elsewhere) => self.read_inherited(client, &group, name, read, &mut permit).await,
                response => response,
            }
        };
        self.router.on(name, attempt).await
    }

    /// Reads a stream of `group`, whose local replica has just responded that the read begins in another group.
    pub(crate) async fn read_inherited(
        &self,
        client: &Client,
        group: &Group,
        name: &StreamName,
        read: Read,
        permit: &mut MemoryPermit,
    ) -> Result<HeldRead, ReadError> {
        permit.acquire_for_fork(read.max_bytes).await?;
        let inherited = group.reader.inherited(client, name, read).await?;
        let described = inherited.with(());
        let inherited = inherited.value;
        let start = read
            .from
            .offset_in(&inherited.history, described.window.earliest, inherited.tail)?;
        if start >= inherited.place.until {
            // A trim has passed the inherited part meanwhile.
            return group
                .reader
                .read(client, name, read, &mut MemoryPermit::default())
                .await;
        }
        let mut partial = PartialResponse {
            runs: Held::default(),
            at: start,
            bytes_left: read.max_bytes,
        };
        let range = &inherited.place;
        let mut can_continue = true;
        let limit = start.position().saturating_add(read.max_bytes);
        let mut ancestry = Ancestry::new(client, range.clone(), limit, &self.ancestries);
        while can_continue && partial.at < range.until && !partial.is_full() {
            let (runs, next) = self
                .fetch(client, &mut ancestry, partial.at, partial.bytes_left)
                .await?;
            can_continue = partial.try_add(runs, next);
        }
        let mut result = ReadResult {
            incarnation: inherited.incarnation,
            history: inherited.history,
            content_type: inherited.content_type,
            start,
            runs: Vec::new(),
            next_offset: partial.at,
            at_tail: partial.at == inherited.tail,
            closed: inherited.closed,
            ttl_deadline: inherited.ttl_deadline,
        };
        let has_all_inherited = can_continue && partial.at >= range.until;
        if has_all_inherited && !partial.is_full() && !result.at_tail {
            let rest = Read {
                from: ReadFrom::At(partial.at),
                max_bytes: partial.bytes_left,
                // The read that found the remote range has already passed the read barrier.
                consistency: Consistency::Eventual,
                renews: false,
            };
            // The memory permit taken above covers this read as well.
            match group
                .reader
                .read(client, name, rest, &mut MemoryPermit::default())
                .await
            {
                Ok(rest) if rest.incarnation != result.incarnation => return Err(RECREATED.into()),
                Ok(rest) => {
                    let ReadResult {
                        closed,
                        at_tail,
                        next_offset,
                        ..
                    } = **rest;
                    result.closed = closed;
                    result.history = rest.history.clone();
                    if partial.try_add(rest.map(|rest| rest.value.runs), next_offset) {
                        result.at_tail = at_tail;
                    }
                }
                // The result so far is valid. The next read reports the trim.
                Err(ReadError::OffsetTrimmed(_)) => {}
                Err(error) => return Err(error),
            }
        }
        result.next_offset = result.history.label(partial.at);
        Ok(partial.runs.map(|runs| described.with(ReadResult { runs, ..result })))
    }

    /// Fetches data from `from` on, from the source that has it.
    async fn fetch(
        &self,
        client: &Client,
        ancestry: &mut Ancestry,
        from: Offset,
        max_bytes: u64,
    ) -> Result<(Held<Vec<Run>>, Offset), ReadError> {
        loop {
            // Fetches from memory never wait, and a chain can have thousands.
            consume_budget().await;
            let range = ancestry.range_at(from);
            if range.is_lost() {
                return Err(ReadError::Fault(Fault::Damaged {
                    cause: format!(
                        "the messages that forks inherited from {} were lost in a recovery",
                        range.source
                    ),
                    from: Some(from),
                    resume: Some(range.until),
                }));
            }
            let fetched = self.router.on(&range.source, |group| async move {
                ops::fetch(client, &group, range, from, max_bytes, &mut MemoryPermit::default()).await
            });
            let Held { value, memory } = fetched.await?;
            match value {
                Fetched::Messages { runs, next_offset } => return Ok((Held { value: runs, memory }, next_offset)),
                Fetched::RemoteRange(next) => ancestry.descend(next)?,
                Fetched::Behind => {
                    return Err(FaultReason::SourceUnavailable.fault().into());
                }
            }
        }
    }
}
