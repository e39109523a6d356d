//! What the history tells of a stream's origin and tail.

use std::collections::{BTreeMap, BTreeSet};

use super::{answer, is_refused};
use crate::client::payload::Format;
use crate::history::{Consistency, History, Mark, MessageId, Op, Operation, Retain};

pub(super) type Streams<'h> = BTreeMap<&'h str, Stream<'h>>;

pub(super) struct Stream<'h> {
    pub(super) name: &'h str,
    /// The create or fork.
    pub(super) creation: &'h Operation,
    /// All operations, in the order of their invokes.
    pub(super) operations: Vec<&'h Operation>,
    /// When all replicas had caught up; 0 if they never did.
    converged_ns: u64,
}

pub(super) fn gather(history: &History) -> Streams<'_> {
    let converged_ns = history.marked(Mark::Converged).unwrap_or(0);
    let mut streams = Streams::new();
    for operation in &history.operations {
        if operation.op.is_retention() && !operation.op.is_admin() {
            let name = operation.op.stream();
            let stream = streams.entry(name).or_insert_with(|| Stream {
                name,
                creation: operation,
                operations: Vec::new(),
                converged_ns,
            });
            stream.operations.push(operation);
        }
    }
    streams
}

/// The messages that an operation writes.
pub(super) fn written(operation: &Operation) -> &[MessageId] {
    match &operation.op {
        Op::CreateRetaining { messages, .. } | Op::Append { messages, .. } => messages,
        _ => &[],
    }
}

/// The tail that a response reports.
pub(super) fn tail(operation: &Operation) -> Option<u64> {
    let answer = answer(operation)?;
    let is_read = matches!(operation.op, Op::Read { .. } | Op::Live { .. } | Op::FinalRead { .. });
    answer.next.filter(|_| !is_read || answer.up_to_date)
}

impl<'h> Stream<'h> {
    /// A fork's source and boundary. An unacknowledged fork is never written, so all of it counts as inherited.
    pub(super) fn origin<'s>(&self, streams: &'s Streams<'h>) -> Option<(&'s Self, u64)> {
        let Op::Fork { source, at, .. } = &self.creation.op else {
            return None;
        };
        let boundary = at.or(tail(self.creation)).unwrap_or(u64::MAX);
        Some((streams.get(source.as_str())?, boundary))
    }

    pub(super) fn own_limits(&self) -> Option<Retain> {
        match self.creation.op {
            Op::CreateRetaining { retain, .. } if !retain.is_unlimited() => Some(retain),
            _ => None,
        }
    }

    pub(super) fn bytes<'m>(&self, messages: impl IntoIterator<Item = &'m MessageId>) -> u64 {
        let format = Format::of(self.name);
        messages.into_iter().map(|id| format.stored_bytes(*id)).sum()
    }

    /// The operation must reflect everything that completed before this time.
    pub(super) fn fresh_ns(&self, operation: &Operation) -> u64 {
        match operation.op {
            Op::Read {
                consistency: Consistency::Eventual,
                ..
            } => 0,
            Op::FinalRead { .. } => self.converged_ns,
            _ => operation.invoke_ns,
        }
    }

    /// The operations that had completed at this time.
    pub(super) fn completed(&self, time_ns: u64) -> impl Iterator<Item = &'h Operation> {
        let all = self.operations.iter().copied();
        all.filter(move |operation| operation.return_ns < time_ns)
    }

    /// The operations that may have taken effect by this time.
    pub(super) fn possible(&self, time_ns: u64) -> impl Iterator<Item = &'h Operation> {
        let all = self.operations.iter().copied();
        all.filter(move |operation| operation.invoke_ns <= time_ns && !is_refused(operation))
    }

    /// An upper bound of the tail at this time: no more than was sent by then, or than anyone saw afterwards.
    pub(super) fn tail_at_most(&self, streams: &Streams<'h>, time_ns: u64) -> u64 {
        if time_ns < self.creation.invoke_ns {
            return 0;
        }
        let sent: BTreeSet<&MessageId> = self.possible(time_ns).flat_map(written).collect();
        let inherited = self.origin(streams).map_or(0, |(_, boundary)| boundary);
        let later = self.operations.iter().filter(|later| self.fresh_ns(later) > time_ns);
        later
            .filter_map(|later| tail(later))
            .fold(inherited.saturating_add(self.bytes(sent)), u64::min)
    }
}
