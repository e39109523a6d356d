//! An offset has one message for all time, also through forks. Streams keep their tails, their ends and their producers.
//!
//! A message's id determines its length, so every response tells the offset of each of its messages.

use std::collections::{BTreeMap, HashMap};

use super::answer;
use super::stream::{Stream, Streams, tail, written};
use crate::check::verdict::Findings;
use crate::history::{Answer, Failure, MessageId, Op, Operation, Outcome};

/// The stream that a message was written to, and its offset.
type Place<'h> = (&'h str, u64);

/// Where messages were seen, each with the event that showed it first.
#[derive(Default)]
struct Layout<'h> {
    messages: HashMap<Place<'h>, (MessageId, u64)>,
    places: HashMap<MessageId, (Place<'h>, u64)>,
}

pub(super) fn check(streams: &Streams<'_>, findings: &mut Findings) {
    let mut layout = Layout::default();
    for stream in streams.values() {
        for operation in &stream.operations {
            match &operation.outcome {
                Outcome::Ok(answer) => {
                    let (start, messages) = extent(stream, operation, answer, findings);
                    let mut offset = start;
                    for message in messages {
                        layout.put(owner(streams, stream, offset), offset, *message, operation, findings);
                        offset += stream.bytes([message]);
                    }
                    end(stream, operation, answer, findings);
                }
                Outcome::Fail(failure) => refusal(stream, operation, failure, findings),
                Outcome::Info(_) => {}
            }
        }
        final_reads(stream, findings);
    }
}

/// The stream whose write lies at this offset: `stream` itself, or an ancestor.
fn owner<'s, 'h>(streams: &'s Streams<'h>, stream: &'s Stream<'h>, offset: u64) -> &'s Stream<'h> {
    match stream.origin(streams) {
        Some((source, boundary)) if offset < boundary => owner(streams, source, offset),
        _ => stream,
    }
}

/// The messages that an operation stored or read, and their start. They must fill the response's range exactly.
fn extent<'o>(
    stream: &Stream<'_>,
    operation: &'o Operation,
    answer: &'o Answer,
    findings: &mut Findings,
) -> (u64, &'o [MessageId]) {
    let (name, events) = (stream.name, [operation.index]);
    if answer.garbage > 0 {
        findings.error("garbage", &events, || format!("{name}: bytes that nobody wrote"));
    }
    let Some(next) = answer.next.filter(|_| !answer.duplicate) else {
        return (0, &[]);
    };
    let messages = match written(operation) {
        [] => &answer.messages,
        written => written,
    };
    let bytes = stream.bytes(messages);
    let start = answer.start.unwrap_or(next.saturating_sub(bytes));
    if start + bytes != next {
        findings.error("skipped", &events, || {
            format!("{name}: {bytes} bytes from {start} to {next}")
        });
        return (0, &[]);
    }
    (start, messages)
}

impl<'h> Layout<'h> {
    fn put(&mut self, owner: &Stream<'h>, offset: u64, message: MessageId, by: &Operation, findings: &mut Findings) {
        let (name, place) = (by.op.stream(), (owner.name, offset));
        let is_inherited = owner.name != name;
        findings.figure(if is_inherited { "inherited-messages" } else { "messages" }, 1);
        let (first, index) = *self.messages.entry(place).or_insert((message, by.index));
        if first != message {
            findings.error("changed", &[index, by.index], || {
                format!("{name}: offset {offset} has {first} and {message}")
            });
        }
        let (first, index) = *self.places.entry(message).or_insert((place, by.index));
        if first != place {
            findings.error("duplicate", &[index, by.index], || {
                format!("{message} is at {first:?} and at {place:?}")
            });
        }
        if !owner
            .possible(by.return_ns)
            .any(|write| written(write).contains(&message))
        {
            findings.error("phantom", &[by.index], || {
                format!("{name}: {message} at {offset} was not written to {}", owner.name)
            });
        }
    }
}

/// The tail does not go back, and a closed stream stays closed.
fn end(stream: &Stream<'_>, operation: &Operation, now: &Answer, findings: &mut Findings) {
    let (name, Some(tail)) = (stream.name, tail(operation)) else {
        return;
    };
    let earlier = stream.completed(stream.fresh_ns(operation));
    let ends = earlier.filter_map(|earlier| Some((answer(earlier)?.next?, answer(earlier)?.closed, earlier.index)));
    let Some((known, was_closed, index)) = ends.max() else {
        return;
    };
    let events = [index, operation.index];
    if tail < known {
        findings.error("lost", &events, || format!("{name}: the tail was {known}, then {tail}"));
    } else if was_closed && (tail > known || !now.closed) {
        findings.error("reopened", &events, || format!("{name} was closed at {known}"));
    }
}

/// Only a delete ends a stream, and the retry of a stored write is a duplicate while the stream is open.
fn refusal(stream: &Stream<'_>, operation: &Operation, failure: &Failure, findings: &mut Findings) {
    let (name, code) = (stream.name, &failure.code);
    let mut earlier = stream
        .completed(stream.fresh_ns(operation))
        .filter(|earlier| answer(earlier).is_some());
    if matches!(failure.status, Some(404 | 410)) {
        let mut possible = stream.possible(operation.return_ns);
        if failure.earliest.is_none()
            && !possible.any(|other| matches!(other.op, Op::Delete { .. }))
            && let Some(seen) = earlier.next()
        {
            findings.error("vanished", &[seen.index, operation.index], || {
                format!("{name}: {code}, but nobody deleted it")
            });
        }
    } else if matches!(failure.status, Some(403 | 409 | 413))
        && !failure.closed
        && !written(operation).is_empty()
        && let Some(first) = earlier.find(|earlier| earlier.op == operation.op)
    {
        findings.error("retry-refused", &[first.index, operation.index], || {
            format!("{name}: {code} for a producer's duplicate")
        });
    }
}

/// Every node serves all that remains of the stream in the end, or says that there is no such stream.
fn final_reads(stream: &Stream<'_>, findings: &mut Findings) {
    let reads = stream
        .operations
        .iter()
        .filter(|read| matches!(read.op, Op::FinalRead { .. }));
    let last: BTreeMap<_, _> = reads.filter_map(|read| Some((read.node?, read))).collect();
    for (node, read) in last {
        let is_served = match &read.outcome {
            Outcome::Ok(answer) => answer.up_to_date,
            Outcome::Fail(failure) => matches!(failure.status, Some(404 | 410)) && failure.earliest.is_none(),
            Outcome::Info(_) => false,
        };
        if !is_served {
            let is_fork = matches!(stream.creation.op, Op::Fork { .. });
            findings.error(
                if is_fork { "fork-unreadable" } else { "unreadable" },
                &[read.index],
                || format!("{}: n{node} did not serve it after healing", stream.name),
            );
        }
    }
}
