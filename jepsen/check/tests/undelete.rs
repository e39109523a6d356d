//! Planted histories for the checker `undelete`.
//!
//! The stream has messages of 10 bytes, and is trimmed before message 2. Message 6 is acknowledged before the point, and 7 and 8
//! after its beginning. The point has 7, but not 8. Message 9 is appended after the restore.

use std::ops::Range;

use super::build::Build;
use super::{Planted, all_are_found, judge, said};
use crate::check::Verdict;
use crate::history::ReadMode::{CatchUp, Final, Head, LongPoll, Sse};
use crate::history::RestoreStep::{Begins, Failed, Killed, KilledBetweenParts, Succeeded};
use crate::history::{Body, Observation, Page, ReadMode, RestoreStep, Stage, UndeleteStep};

const WHOLE: [u64; 7] = [2, 3, 4, 5, 6, 7, 9];

fn step(b: &mut Build, time: u64, step: UndeleteStep) {
    let stream = "s".to_owned();
    b.other(
        time,
        Some(1),
        "observation",
        Body::Observation(Observation::Undelete { stream, step }),
    );
}

/// The steps come at 30, 32, 34 and so on.
fn commands(b: &mut Build, steps: &[RestoreStep]) {
    for (time, step) in (30..).step_by(2).zip(steps.iter().cloned()) {
        let arguments = String::new();
        b.other(
            time,
            Some(1),
            "observation",
            Body::Observation(Observation::RestoreStreams { arguments, step }),
        );
    }
}

fn append(b: &mut Build, time: u64, incarnation: &str, message: u64, next: u64) {
    let incarnation = incarnation.to_owned();
    step(
        b,
        time,
        UndeleteStep::Appended {
            incarnation,
            message,
            next,
        },
    );
}

fn page(mode: ReadMode, offsets: Range<u64>, messages: &[u64]) -> Page {
    Page {
        mode,
        incarnation: "new".to_owned(),
        offsets,
        messages: Some(messages.iter().map(|message| *message..message + 1).collect()),
        is_up_to_date: true,
        is_after_restore: false,
    }
}

fn read(b: &mut Build, page: Page) {
    step(b, 60, UndeleteStep::Read(page));
}

fn deleted(b: &mut Build) {
    let filled = UndeleteStep::Filled {
        incarnation: "old".to_owned(),
        message_bytes: 10,
        readable: 20..60,
    };
    step(b, 1, filled);
    append(b, 2, "old", 6, 70);
    step(b, 3, UndeleteStep::PointBegins);
    append(b, 4, "old", 7, 80);
    step(b, 5, UndeleteStep::Deleted);
    append(b, 6, "old", 8, 90);
}

fn used_again(b: &mut Build) {
    deleted(b);
    append(b, 50, "new", 9, 90);
    read(b, page(Head, 80..80, &[]));
    for mode in [CatchUp, Sse, Final] {
        read(b, page(mode, 20..90, &WHOLE));
    }
}

fn hard_commands(b: &mut Build) {
    commands(b, &[Begins, KilledBetweenParts, Begins, Begins, Killed, Succeeded]);
}

fn good(b: &mut Build) {
    used_again(b);
    hard_commands(b);
}

fn good_and(b: &mut Build, page: Page) {
    good(b);
    read(b, page);
}

fn ends_as(b: &mut Build, offsets: Range<u64>, messages: &[u64]) {
    deleted(b);
    read(b, page(Final, offsets, messages));
}

fn kill_node(b: &mut Build, time: u64) {
    b.fault(time, "kill", Stage::Begin, "n1", None);
    b.fault(70, "kill", Stage::End, "n1", Some(true));
}

pub(super) const PLANTED: &[Planted] = &[
    ("a HEAD sees a part", "undelete", "part-visible", |b| {
        good_and(b, page(Head, 40..40, &[]));
    }),
    ("a live reader sees a part", "undelete", "part-visible", |b| {
        good_and(b, page(LongPoll, 20..40, &[2, 3]));
    }),
    ("a part has all that was due", "undelete", "part-visible", |b| {
        good_and(b, page(CatchUp, 60..70, &[6]));
    }),
    ("an import shows as empty", "undelete", "part-visible", |b| {
        good_and(b, page(Head, 0..0, &[]));
    }),
    ("a new stream stays empty", "undelete", "part-visible", |b| {
        step(b, 10, UndeleteStep::Recreating);
        let mut empty = page(Head, 0..0, &[]);
        empty.is_after_restore = true;
        good_and(b, empty);
    }),
    ("a new stream shows a part", "undelete", "part-visible", |b| {
        step(b, 10, UndeleteStep::Recreating);
        good_and(b, page(Head, 30..30, &[]));
    }),
    ("it comes back short", "undelete", "part-visible", |b| {
        ends_as(b, 20..60, &[2, 3, 4, 5]);
    }),
    ("an earlier point is used", "undelete", "write-between-parts", |b| {
        good(b);
        step(b, 7, UndeleteStep::PointBegins);
    }),
    ("a writer tears it", "undelete", "write-between-parts", |b| {
        append(b, 50, "new", 9, 50);
        ends_as(b, 20..50, &[2, 3, 9]);
    }),
    ("a message is replaced", "undelete", "two-messages", |b| {
        ends_as(b, 20..70, &[2, 3, 99, 5, 6]);
    }),
    ("a later write is overwritten", "undelete", "two-messages", |b| {
        good(b);
        append(b, 45, "new", 10, 90);
    }),
    ("a later write is stored twice", "undelete", "two-offsets", |b| {
        good_and(b, page(CatchUp, 90..100, &[9]));
    }),
    ("a trim shifts the offsets", "undelete", "two-offsets", |b| {
        ends_as(b, 0..70, &WHOLE);
    }),
    ("the beginning is missing", "undelete", "wrong-start", |b| {
        ends_as(b, 50..70, &[5, 6]);
    }),
    ("a later write is lost", "undelete", "lost-write", |b| {
        good(b);
        append(b, 55, "new", 10, 100);
    }),
    ("a page has a hole", "undelete", "wrong-bytes", |b| {
        good_and(b, page(Sse, 0..90, &WHOLE));
    }),
    ("a page has garbage", "undelete", "wrong-bytes", |b| {
        let mut garbage = page(Sse, 90..90, &[]);
        garbage.messages = None;
        good_and(b, garbage);
    }),
    ("a second run replaces it", "undelete", "restored-twice", |b| {
        let mut other = page(Head, 80..80, &[]);
        other.incarnation = "other".to_owned();
        good_and(b, other);
    }),
    ("success comes too early", "undelete", "still-missing", |b| {
        good(b);
        step(b, 45, UndeleteStep::StillMissing);
    }),
    ("it stays deleted", "undelete", "never-restored", deleted),
    ("one of two runs fails", "undelete", "needless-failure", |b| {
        used_again(b);
        commands(b, &[Begins, Begins, Failed(String::new()), Succeeded]);
    }),
];

fn assert_verdicts(verdict: Verdict, plans: &[fn(&mut Build)]) {
    for (number, plan) in plans.iter().enumerate() {
        let (_, judgement) = judge(*plan);
        let check = judgement.checks.iter().find(|check| check.name == "undelete").unwrap();
        assert_eq!(check.verdict, verdict, "history {number}: {}", said(&judgement));
    }
}

#[test]
fn planted_errors_are_found() {
    all_are_found(PLANTED);
}

#[test]
fn whole_streams_are_valid() {
    let short_page = |b: &mut Build| {
        let mut short = page(CatchUp, 20..40, &[2, 3]);
        short.is_up_to_date = false;
        good_and(b, short);
    };
    let recreated = |b: &mut Build| {
        step(b, 10, UndeleteStep::Recreating);
        let mut empty = page(Head, 0..0, &[]);
        empty.incarnation = "empty".to_owned();
        good_and(b, empty);
        read(b, page(Head, 20..20, &[]));
    };
    let unacknowledged_write = |b: &mut Build| good_and(b, page(Sse, 90..100, &[10]));
    let failure_after_fault = |b: &mut Build| {
        used_again(b);
        kill_node(b, 33);
        commands(
            b,
            &[
                Begins,
                KilledBetweenParts,
                Begins,
                Begins,
                Failed(String::new()),
                Succeeded,
            ],
        );
    };
    assert_verdicts(
        Verdict::Valid,
        &[good, short_page, recreated, unacknowledged_write, failure_after_fault],
    );
}

#[test]
fn run_that_misses_a_hard_case_is_unknown() {
    let no_stream = |b: &mut Build| b.run.expects.push("undelete".to_owned());
    let no_interruption = |b: &mut Build| {
        used_again(b);
        commands(b, &[Begins, Begins, Killed, Succeeded]);
    };
    let no_concurrency = |b: &mut Build| {
        used_again(b);
        commands(b, &[Begins, KilledBetweenParts, Begins, Succeeded]);
    };
    let late_fault = |b: &mut Build| {
        good(b);
        kill_node(b, 45);
    };
    let no_clients = |b: &mut Build| {
        ends_as(b, 20..90, &WHOLE);
        hard_commands(b);
    };
    assert_verdicts(
        Verdict::Unknown,
        &[no_stream, no_interruption, no_concurrency, late_fault, no_clients],
    );
}
