//! The snapshot that HEAD shows begins a marked append, and is the last one unless that is trimmed. A fork has its source's.

use super::answer;
use super::stream::{Stream, Streams, written};
use crate::check::verdict::Findings;
use crate::history::{Op, Operation};

/// Where an append begins, if it is known to have stored its messages.
fn start(stream: &Stream<'_>, append: &Operation) -> Option<u64> {
    let next = answer(append).filter(|answer| !answer.duplicate)?.next?;
    next.checked_sub(stream.bytes(written(append)))
}

/// Whether an append that may have taken effect by this time is marked, and may begin at `position`.
fn may_begin_at(streams: &Streams<'_>, stream: &Stream<'_>, position: u64, time_ns: u64) -> bool {
    if let Some((source, _)) = stream.origin(streams).filter(|(_, boundary)| position < *boundary) {
        return may_begin_at(streams, source, position, time_ns);
    }
    let mut marked = stream.possible(time_ns).filter(|append| append.op.is_snapshot());
    marked.any(|append| start(stream, append).is_none_or(|start| start == position))
}

/// The last snapshot that was acknowledged by this time. A fork has its source's, unless a later one may have replaced that.
fn acknowledged(streams: &Streams<'_>, stream: &Stream<'_>, time_ns: u64) -> Option<u64> {
    let marked = stream.completed(time_ns).filter(|append| append.op.is_snapshot());
    marked.filter_map(|append| start(stream, append)).max().or_else(|| {
        let (source, boundary) = stream.origin(streams).filter(|(_, boundary)| *boundary < u64::MAX)?;
        let mut others = source
            .possible(stream.creation.return_ns)
            .filter(|append| append.op.is_snapshot());
        let is_last = others.all(|append| start(source, append).is_some_and(|start| start < boundary));
        let own = source
            .completed(stream.creation.invoke_ns)
            .filter(|append| append.op.is_snapshot());
        own.filter_map(|append| start(source, append)).max().filter(|_| is_last)
    })
}

pub(super) fn check(streams: &Streams<'_>, findings: &mut Findings) {
    for (name, stream) in streams {
        let heads = stream
            .operations
            .iter()
            .filter(|head| matches!(head.op, Op::Head { .. }));
        for (head, seen) in heads.filter_map(|head| Some((head, answer(head)?))) {
            let earliest = seen.earliest.unwrap_or(0);
            if let Some(snapshot) = seen.snapshot {
                findings.figure("snapshots", 1);
                if snapshot < earliest || !may_begin_at(streams, stream, snapshot, head.return_ns) {
                    findings.error("false-snapshot", &[head.index], || {
                        format!("{name}: no snapshot begins at {snapshot}")
                    });
                }
            }
            let wanted = acknowledged(streams, stream, head.invoke_ns).filter(|start| *start >= earliest);
            if let Some(wanted) = wanted.filter(|_| seen.snapshot < wanted) {
                findings.error("snapshot-lost", &[head.index], || {
                    format!("{name} has lost its snapshot at {wanted}")
                });
            }
        }
    }
}
