//! Reads forks whose inherited data is in another group.

use weir_consensus::peer::MemoryPermit;
use weir_protocol::{Consistency, Described, Fault, Offset, Read, ReadError, ReadFrom, ReadResult, Run, StreamName};
use weir_storage::{Fetched, RemoteRange};

use super::{Forks, ops};
use crate::group::Group;

const CHANGED: Fault = Fault::Unavailable("the stream was recreated during the request");

/// The part of a response that has been read so far.
struct Gathered {
    runs: Vec<Run>,
    at: Offset,
    left: u64,
}

impl Gathered {
    /// Adds messages up to `next`, if they fit. Only the first ones of a response may exceed its limit.
    fn take(&mut self, runs: Vec<Run>, next: Offset) -> bool {
        let bytes = next.position().saturating_sub(self.at.position());
        let fits = bytes <= self.left || self.runs.is_empty();
        if fits {
            self.runs.extend(runs.into_iter().filter(|run| !run.lengths.is_empty()));
            self.at = next;
            self.left = self.left.saturating_sub(bytes);
        }
        fits && bytes > 0
    }

    fn is_full(&self) -> bool {
        self.left == 0 && !self.runs.is_empty()
    }
}

impl Forks {
    /// Reads the source of a fork, including data that the source inherited itself.
    pub(super) async fn read(&self, name: &StreamName, read: Read) -> Result<Described<ReadResult>, ReadError> {
        let attempt = |group: std::sync::Arc<Group>| async move {
            let mut permit = MemoryPermit::default();
            match group.read(name, read, &mut permit).await {
                Err(ReadError::Elsewhere) => self.read_inherited(&group, name, read, &mut permit).await,
                response => response,
            }
        };
        self.router.on(name, attempt).await
    }

    /// Reads a stream of `group`, whose local replica has just responded that the read begins in another group.
    pub(crate) async fn read_inherited(
        &self,
        group: &Group,
        name: &StreamName,
        read: Read,
        permit: &mut MemoryPermit,
    ) -> Result<Described<ReadResult>, ReadError> {
        permit.acquire_for_fork(read.max_bytes).await?;
        let inherited = group.inherited(name, read).await?;
        let described = inherited.with(());
        let inherited = inherited.value;
        let start = read.from.resolve(described.window.earliest, inherited.tail)?;
        if start >= inherited.place.until {
            // A trim has passed the inherited part meanwhile.
            return group.read(name, read, &mut MemoryPermit::default()).await;
        }
        let mut gathered = Gathered {
            runs: Vec::new(),
            at: start,
            left: read.max_bytes,
        };
        let place = &inherited.place;
        let mut goes_on = true;
        let mut chain = vec![place.clone()];
        while goes_on && gathered.at < place.until && !gathered.is_full() {
            let (runs, next) = self.fetch(&mut chain, gathered.at, gathered.left).await?;
            goes_on = gathered.take(runs, next);
        }
        let mut result = ReadResult {
            incarnation: inherited.incarnation,
            content_type: inherited.content_type,
            start,
            runs: Vec::new(),
            next_offset: gathered.at,
            at_tail: gathered.at == inherited.tail,
            closed: inherited.closed,
            ttl_deadline: inherited.ttl_deadline,
        };
        if goes_on && gathered.at >= place.until && !gathered.is_full() && !result.at_tail {
            let rest = Read {
                from: ReadFrom::At(gathered.at),
                max_bytes: gathered.left,
                // The read that found the remote range has already passed the read barrier.
                consistency: Consistency::Eventual,
                renews: false,
            };
            // The memory permit taken above covers this read as well.
            match group.read(name, rest, &mut MemoryPermit::default()).await {
                Ok(rest) if rest.incarnation != result.incarnation => return Err(CHANGED.into()),
                Ok(Described { value: rest, .. }) => {
                    result.closed = rest.closed;
                    if gathered.take(rest.runs, rest.next_offset) {
                        result.at_tail = rest.at_tail;
                    }
                }
                // The result so far is valid. The next read reports the trim.
                Err(ReadError::OffsetTrimmed(_)) => {}
                Err(error) => return Err(error),
            }
        }
        result.runs = gathered.runs;
        result.next_offset = gathered.at;
        Ok(described.with(result))
    }

    /// Fetches data from `from` on. `chain` begins with the range that the fork inherited. Each further range is one that
    /// the source of the previous range inherited in turn. The last range has the data at `from`. After its end, reading
    /// continues in the range before it, so the chain is walked only once.
    async fn fetch(
        &self,
        chain: &mut Vec<RemoteRange>,
        from: Offset,
        max_bytes: u64,
    ) -> Result<(Vec<Run>, Offset), ReadError> {
        while chain.len() > 1 && chain.last().is_some_and(|place| place.until <= from) {
            chain.pop();
        }
        loop {
            let place = chain.last().ok_or(CHANGED)?;
            let fetched = self.router.on(&place.source, |group| async move {
                ops::fetch(&group, place, from, max_bytes, &mut MemoryPermit::default()).await
            });
            match fetched.await? {
                Fetched::Messages { runs, next_offset } => return Ok((runs, next_offset)),
                Fetched::RemoteRange(next) => chain.push(next),
                Fetched::Behind => {
                    return Err(Fault::Unavailable("the fork's source is temporarily unavailable").into());
                }
            }
        }
    }
}
