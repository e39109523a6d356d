//! The earliest offset never goes back, and never passes what trims and limits allow.
//!
//! Ages are measured on the history's clock, without any allowance for the nodes' wall clocks.

use super::answer;
use super::policies::Policies;
use super::stream::{Stream, Streams, tail};
use crate::check::verdict::Findings;
use crate::history::{From, Op, Operation, Outcome};

const NS_PER_SECOND: u64 = 1_000_000_000;

/// By how much the steady clocks of successive leaders may differ: they learn the time from each other's messages.
const STEADY_ERROR_NS: u64 = 100_000_000;

pub(super) fn check(streams: &Streams<'_>, policies: &Policies<'_>, findings: &mut Findings) {
    let bounds = Bounds { streams, policies };
    for stream in streams.values() {
        for operation in &stream.operations {
            // The response to a fork is about the source.
            let subject = match (&operation.op, stream.origin(streams)) {
                (Op::Fork { .. }, Some((source, _))) => source,
                _ => stream,
            };
            bounds.not_back(subject, operation, findings);
            bounds.not_ahead(subject, operation, findings);
            response(stream, operation, findings);
            limits(stream, operation, policies, findings);
        }
    }
}

/// The offset at which a read or a fork was asked to start.
const fn requested(op: &Op) -> Option<u64> {
    match op {
        Op::Read { from: From::At(at), .. } | Op::Live { from: From::At(at), .. } => Some(*at),
        Op::Fork { at, .. } => *at,
        _ => None,
    }
}

/// The response shows that the earliest offset was at least this when the operation ended.
fn at_least(operation: &Operation) -> Option<u64> {
    match &operation.outcome {
        Outcome::Ok(answer) => answer.earliest.max(answer.overtaken),
        Outcome::Fail(failure) => failure.earliest,
        Outcome::Info(_) => None,
    }
}

/// The response shows that the earliest offset was at most this when the operation began.
fn at_most(operation: &Operation) -> Option<u64> {
    let Some(answer) = answer(operation) else {
        return at_least(operation);
    };
    match operation.op {
        Op::Head { .. } | Op::Trim { .. } | Op::Read { .. } | Op::FinalRead { .. } => {
            Some(answer.earliest.unwrap_or(0).min(answer.start.unwrap_or(u64::MAX)))
        }
        Op::Live { .. } => answer.start,
        Op::Fork { .. } => answer.next,
        _ => None,
    }
}

struct Bounds<'a, 'h> {
    streams: &'a Streams<'h>,
    policies: &'a Policies<'h>,
}

impl<'h> Bounds<'_, 'h> {
    fn not_back(&self, stream: &Stream<'h>, operation: &Operation, findings: &mut Findings) {
        if let Some(seen) = at_most(operation)
            && let Some((known, index)) = self.floor(stream, stream.fresh_ns(operation))
            && seen < known
        {
            findings.error("trim-undone", &[index, operation.index], || {
                format!("{} began at {known}, then at {seen} or before", stream.name)
            });
        }
    }

    fn not_ahead(&self, stream: &Stream<'h>, operation: &Operation, findings: &mut Findings) {
        let Some(seen) = at_least(operation).filter(|seen| *seen > 0) else {
            return;
        };
        findings.checked("earliest-offsets", 1);
        let allowed = self.ceiling(stream, operation.return_ns);
        if seen > allowed {
            findings.error("dropped-early", &[operation.index], || {
                format!(
                    "{} begins at {seen}, but trims and limits allow only {allowed}",
                    stream.name
                )
            });
        } else if seen > self.trimmed(stream, operation.return_ns) {
            findings.figure("earliest-offsets-by-limits", 1);
        }
    }

    /// The highest earliest offset known at this time, and the event that showed it.
    fn floor(&self, stream: &Stream<'h>, time_ns: u64) -> Option<(u64, u64)> {
        let own = stream
            .completed(time_ns)
            .filter_map(|seen| Some((at_least(seen)?, seen.index)));
        let origin = stream.origin(self.streams);
        let inherited = origin.and_then(|(source, _)| self.floor(source, stream.creation.invoke_ns));
        own.max().max(inherited)
    }

    /// The highest earliest offset allowed at this time.
    fn ceiling(&self, stream: &Stream<'h>, time_ns: u64) -> u64 {
        let tail_at = |time_ns| stream.tail_at_most(self.streams, time_ns);
        let limits = self.policies.limits(stream, time_ns).into_iter();
        let excess = limits.filter_map(|(retain, last_ns)| {
            let by_size = retain.bytes.map(|bytes| tail_at(last_ns).saturating_sub(bytes));
            let by_age = retain
                .seconds
                .map(|seconds| tail_at((last_ns + STEADY_ERROR_NS).saturating_sub(seconds * NS_PER_SECOND)));
            by_size.max(by_age)
        });
        excess.fold(self.trimmed(stream, time_ns), u64::max)
    }

    /// The part of the ceiling that comes from clients' trims, and from the source at the time of the fork.
    fn trimmed(&self, stream: &Stream<'h>, time_ns: u64) -> u64 {
        let inherited = stream.origin(self.streams).map_or(0, |(source, boundary)| {
            boundary.min(self.ceiling(source, time_ns.min(stream.creation.return_ns)))
        });
        let trims = stream.possible(time_ns).filter_map(|trim| match trim.op {
            Op::Trim { before: None, .. } => Some(stream.tail_at_most(self.streams, time_ns.min(trim.return_ns))),
            Op::Trim { before, .. } => before,
            _ => None,
        });
        trims.fold(inherited, u64::max)
    }
}

/// A trim reaches its offset, and only those who are behind the earliest offset are turned away.
fn response(stream: &Stream<'_>, operation: &Operation, findings: &mut Findings) {
    let (name, events) = (stream.name, [operation.index]);
    let (figure, position, earliest) = match (&operation.op, &operation.outcome) {
        (Op::Trim { before, .. }, Outcome::Ok(answer)) => {
            findings.figure("trims", 1);
            let known_tail = || stream.completed(operation.invoke_ns).filter_map(tail).max();
            let (wanted, earliest) = (before.or_else(known_tail).unwrap_or(0), answer.earliest.unwrap_or(0));
            if earliest < wanted {
                findings.error("trim-ignored", &events, || {
                    format!("{name} begins at {earliest} after a trim before {wanted}")
                });
            }
            return;
        }
        (_, Outcome::Ok(answer)) => ("readers-overtaken", answer.next.or(answer.start), answer.overtaken),
        // A long-poll from the start may be overtaken while it waits.
        (Op::Live { from: From::Start, .. }, Outcome::Fail(failure)) => {
            ("readers-overtaken", Some(0), failure.earliest)
        }
        (Op::FinalRead { .. }, _) | (_, Outcome::Info(_)) => return,
        (op, Outcome::Fail(failure)) => ("offsets-refused", requested(op), failure.earliest),
    };
    if let Some(earliest) = earliest {
        findings.figure(figure, 1);
        if position.is_none_or(|position| position >= earliest) {
            findings.error("wrongly-refused", &events, || {
                format!(
                    "{name}: {} was turned away, though not behind {earliest}",
                    operation.op.f()
                )
            });
        }
    }
}

/// HEAD shows the limits in force.
fn limits(stream: &Stream<'_>, operation: &Operation, policies: &Policies<'_>, findings: &mut Findings) {
    let (Op::Head { .. }, Some(head)) = (&operation.op, answer(operation)) else {
        return;
    };
    let mut possible = policies.limits(stream, operation.return_ns).into_iter();
    if !possible.any(|(retain, last_ns)| retain == head.retain && last_ns >= operation.invoke_ns) {
        findings.error("wrong-limits", &[operation.index], || {
            format!("{}: {:?} was not in force", stream.name, head.retain)
        });
    }
}
