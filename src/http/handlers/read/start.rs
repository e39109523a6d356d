//! Finds where a read begins, and reads from there.

use http::HeaderMap;
use weir_protocol::api::HeldRead;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    Consistency, Described, Fault, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, headers,
};

use super::message_boundary;
use super::query::ReadRequest;
use super::tail::{self, TailEnd};
use crate::request::conditions;
use crate::response;
use crate::response::problem::{Code, Problem};
use crate::state::App;

/// How often a read of the last messages starts again after a concurrent trim.
pub(crate) const TAIL_ATTEMPTS: usize = 4;

/// A request's first read and, with `tail=N`, where the requested messages end.
pub(crate) type FirstRead = (Described<ReadResult>, Option<TailEnd>);

impl ReadRequest {
    /// Reports where the messages of `tail=N` begin, which is the `before` of the previous page.
    pub(crate) fn set_start(&self, headers: &mut HeaderMap, start: Offset) {
        if self.tail.is_some() {
            response::set(headers, headers::STREAM_START_OFFSET, &start);
        }
    }

    /// Executes the request's first read, which renews the stream's TTL, and checks the precondition. The caller must
    /// reserve the result's memory before it waits for anything: a large message has had its own only until now.
    pub(crate) async fn first_read(&self, app: &App, max_bytes: u64) -> Result<FirstRead, Problem> {
        let max_bytes = max_bytes.min(self.max_bytes);
        let (first, tail_end) = match self.tail {
            _ if self.from_snapshot => (Box::pin(self.read_from_snapshot(app, max_bytes)).await?, None),
            Some(tail) => Box::pin(tail::read(app, self, tail, max_bytes)).await?,
            None => (self.checked_read(app, self.from, max_bytes).await?, None),
        };
        app.read_cache.make_room(first.stored_bytes()).await;
        Ok((first.release(), tail_end))
    }

    /// The result names the snapshot that it begins with, even if another one has followed since.
    async fn read_from_snapshot(&self, app: &App, max_bytes: u64) -> Result<HeldRead, Problem> {
        for _ in 0..TAIL_ATTEMPTS {
            let end = self.checked_read(app, ReadFrom::Now, max_bytes).await?;
            // Without a snapshot, only the whole stream gives the state.
            let from = ReadFrom::At(end.snapshot.unwrap_or(Offset::ZERO));
            let mut first = match self.checked_read(app, from, max_bytes).await {
                Ok(first) => first,
                Err(problem) if is_offset_error(&problem) && end.snapshot.is_some() => continue,
                Err(problem) => return Err(problem),
            };
            // Retry if the stream was recreated between the two reads, or got its first snapshot.
            let has_new_snapshot = end.snapshot.is_none() && first.snapshot.is_some();
            if first.incarnation == end.incarnation && !has_new_snapshot {
                first.snapshot = end.snapshot;
                return Ok(first);
            }
        }
        Err(FaultReason::SnapshotTrimmed.fault().into())
    }

    async fn checked_read(&self, app: &App, from: ReadFrom, max_bytes: u64) -> Result<HeldRead, Problem> {
        let read = Read {
            from,
            max_bytes,
            consistency: self.consistency,
            renews: true,
        };
        self.read_incarnation(app, read).await
    }

    /// Reads the incarnation that the client requires, if it requires one.
    pub(crate) async fn read_incarnation(&self, app: &App, mut read: Read) -> Result<HeldRead, Problem> {
        let mut result = message_boundary::read(app, &self.name, read).await;
        if let Err(ReadError::Fault(Fault::Damaged { from, resume, .. })) = &mut result
            && let Ok(stream) = Box::pin(app.streams().head(&app.client, &self.name, read.consistency)).await
        {
            // The client may resume there.
            for offset in [from, resume].into_iter().flatten() {
                *offset = stream.history.label(*offset);
            }
        }
        let Some(required) = self.incarnation else {
            return Ok(result?);
        };
        if read.consistency == Consistency::Eventual && may_be_stale(&result, required) {
            // The next read may wait for this one's memory.
            drop(result);
            read.consistency = Consistency::Linearizable;
            result = Box::pin(message_boundary::read(app, &self.name, read)).await;
        }
        let actual = match &result {
            Ok(result) => result.incarnation,
            // An offset of another incarnation need not exist in this one.
            Err(
                ReadError::OffsetBeyondTail
                | ReadError::OffsetInvalid
                | ReadError::OffsetTrimmed(_)
                | ReadError::OtherHistory,
            ) => {
                let stream = app
                    .streams()
                    .head(&app.client, &self.name, Consistency::Linearizable)
                    .await?;
                stream.incarnation
            }
            Err(_) => return Ok(result?),
        };
        conditions::check_incarnation(self.incarnation, actual)?;
        Ok(result?)
    }
}

/// Whether a read failed because its offset is not, or no longer, valid in the stream.
fn is_offset_error(problem: &Problem) -> bool {
    let codes = [
        Code::OffsetTrimmed,
        Code::OffsetBeyondTail,
        Code::InvalidOffset,
        Code::OffsetGone,
    ];
    codes.into_iter().any(|code| problem.is(code))
}

/// Whether the result of an eventual read may come from a replica that does not have this incarnation yet. An error does not
/// say which incarnation it is about.
pub(crate) fn may_be_stale(result: &Result<HeldRead, ReadError>, incarnation: Incarnation) -> bool {
    match result {
        Ok(result) => result.incarnation != incarnation,
        Err(ReadError::Fault(_)) => false,
        Err(_) => true,
    }
}
