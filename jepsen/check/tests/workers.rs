//! A worker subscription: errors planted in what its workers are told.

use std::ops::Range;

use super::build::*;
use super::{Planted, all_are_found, judge, said};
use crate::check::Verdict;
use crate::history::{Answer, Body, Handled, Leased, Op, QueueRequest, Told};

const STREAM: &str = "work/s";

fn request(b: &mut Build, times: Range<u64>, request: QueueRequest, told: Told) {
    let answer = Answer {
        status: 200,
        told: Some(told),
        ..Answer::default()
    };
    let subscription = "w".to_owned();
    b.op(times, 1, Op::Queue { subscription, request }, Body::Ok(answer));
}

/// A subscription with a lease of a second, and a stream with two messages of 10 bytes.
fn begin(b: &mut Build) {
    let (pattern, lease_ms) = ("work/*".to_owned(), 1000);
    request(b, 1..2, QueueRequest::Create { pattern, lease_ms }, Told::default());
    b.create(STREAM, 3..4);
    b.append(STREAM, 5..6, &[1], 10);
    b.append(STREAM, 7..8, &[2], 20);
}

const TAKE: QueueRequest = QueueRequest::Take {
    max_streams: 1,
    wait_ms: 0,
};

fn take(b: &mut Build, at: u64, epoch: u64, position: u64, messages: &[u64]) {
    let leased = Leased {
        stream: STREAM.to_owned(),
        epoch,
        position,
        messages: ms(messages),
        ..Leased::default()
    };
    let told = Told {
        leased: vec![leased],
        ..Told::default()
    };
    request(b, at..at + 1, TAKE, told);
}

fn done(b: &mut Build, at: u64, epoch: u64, position: u64, messages: &[u64]) {
    let handled = Handled {
        stream: STREAM.to_owned(),
        epoch,
        position,
        messages: ms(messages),
        done: true,
        ..Handled::default()
    };
    request(b, at..at + 1, QueueRequest::Report(vec![handled]), Told::default());
}

fn end(b: &mut Build, idle: bool) {
    let told = Told {
        idle,
        ..Told::default()
    };
    request(b, 5000..5001, TAKE, told);
    b.finals(STREAM, &[1, 2], 20);
}

/// The first worker handles the first message. The second one begins at `position` with `messages`.
fn two_turns(b: &mut Build, position: u64, messages: &[u64]) {
    begin(b);
    take(b, 10, 1, 0, &[1, 2]);
    done(b, 20, 1, 10, &[1]);
    take(b, 30, 2, position, messages);
    done(b, 40, 2, 20, messages);
    end(b, true);
}

pub(super) const PLANTED: &[Planted] = &[
    ("a message is skipped", "workers", "skipped", |b| two_turns(b, 20, &[])),
    ("a message is never handled", "workers", "unhandled", |b| {
        two_turns(b, 10, &[])
    }),
    ("the cursor moves back", "workers", "went-back", |b| {
        two_turns(b, 0, &[1, 2])
    }),
    ("messages come in another order", "workers", "out-of-order", |b| {
        two_turns(b, 10, &[2, 1])
    }),
    ("a lease is cut short", "workers", "two-workers", |b| {
        begin(b);
        take(b, 10, 1, 0, &[1, 2]);
        take(b, 20, 2, 0, &[1, 2]);
        done(b, 30, 2, 20, &[1, 2]);
        end(b, true);
    }),
    ("a worker is heard after a takeover", "workers", "not-fenced", |b| {
        begin(b);
        take(b, 10, 1, 0, &[1, 2]);
        take(b, 2000, 2, 0, &[1, 2]);
        done(b, 2010, 1, 20, &[1, 2]);
        end(b, true);
    }),
    ("a stream is never offered", "workers", "never-idle", |b| {
        begin(b);
        end(b, false);
    }),
];

#[test]
fn planted_errors_are_found() {
    all_are_found(PLANTED);
}

#[test]
fn workers_that_take_turns_are_accepted() {
    let (_, judgement) = judge(|b| two_turns(b, 10, &[2]));
    assert_eq!(judgement.verdict, Verdict::Valid, "{}", said(&judgement));
}
