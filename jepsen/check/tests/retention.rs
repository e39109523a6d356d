//! Trimmed streams: planted errors, and histories that only look wrong. Offsets are given in messages, times in milliseconds.

use super::build::*;
use super::{Planted, all_are_found, judge, said};
use crate::check::Verdict;
use crate::client::payload::LINE_BYTES;
use crate::history::{Answer, Body, Failure, From, LiveMode, Mark, Op, Policy, Retain, Usage};

const S: &str = "retention/a/x/s-t";
const F: &str = "retention/f-t";
const LINE: u64 = LINE_BYTES as u64;

const NONE: Retain = Retain {
    bytes: None,
    seconds: None,
};
const ONE_LINE: Retain = Retain {
    bytes: Some(LINE),
    ..NONE
};
const TWO_SECONDS: Retain = Retain {
    seconds: Some(2),
    ..NONE
};

fn at(b: &mut Build, time: u64, op: Op, body: Body) {
    b.op(time..time + 5, 1, op, body);
}

/// A stream with the messages 1 to 3; the last one is a producer's.
fn begin(b: &mut Build, retain: Retain) {
    let (stream, messages) = (S.to_owned(), ms(&[1, 2]));
    at(
        b,
        100,
        Op::CreateRetaining {
            stream,
            messages,
            retain,
        },
        ok(201, 2 * LINE),
    );
    at(b, 110, produced(S, ("p", 0, 0), &[3]), produced_ok(200, 3 * LINE));
    count(b, HEALED + 100, Some((9, 1)));
    b.mark(HEALED + 500, Mark::Converged);
}

/// As [`begin`], then forked at the tail, then trimmed before the last message.
fn trimmed(b: &mut Build) {
    begin(b, NONE);
    at(b, 120, fork(F, S, None), ok(201, 3 * LINE));
    at(b, 130, trim(Some(2)), Body::Ok(window(2, 3)));
}

fn trim(before: Option<u64>) -> Op {
    let (stream, before) = (S.to_owned(), before.map(|before| before * LINE));
    Op::Trim { stream, before }
}

fn window(earliest: u64, tail: u64) -> Answer {
    Answer {
        status: 200,
        earliest: (earliest > 0).then_some(earliest * LINE),
        next: Some(tail * LINE),
        ..Answer::default()
    }
}

fn shows(b: &mut Build, time: u64, earliest: u64, tail: u64, retain: Retain) {
    at(
        b,
        time,
        head(S),
        Body::Ok(Answer {
            retain,
            ..window(earliest, tail)
        }),
    );
}

/// A read of all that remains of three messages.
fn rest(earliest: u64, messages: &[u64]) -> Body {
    Body::Ok(Answer {
        start: Some(earliest * LINE),
        messages: ms(messages),
        up_to_date: true,
        ..window(earliest, 3)
    })
}

fn gone(earliest: u64) -> Body {
    Body::Fail(Failure {
        earliest: Some(earliest * LINE),
        ..Failure::refusal(410, "offset-trimmed")
    })
}

fn overtaken(b: &mut Build, from: u64) {
    let answer = Answer {
        start: Some(from * LINE),
        overtaken: Some(2 * LINE),
        ..Answer::default()
    };
    b.op(125..200, 2, live(S, 1, LiveMode::Sse, from * LINE), Body::Ok(answer));
}

fn set(b: &mut Build, time: u64, prefix: &str, retain: Retain) {
    let policy = Policy {
        prefix: prefix.to_owned(),
        retain,
        retain_all: retain.is_unlimited(),
        max_bytes: None,
    };
    at(b, time, Op::SetPolicy(policy), Body::Ok(Answer::default()));
}

/// A size limit is set and deleted with this outcome. Then a fourth message follows.
fn deleted_policy(b: &mut Build, outcome: Body) {
    begin(b, NONE);
    set(b, 200, "retention/a", ONE_LINE);
    let prefix = "retention/a".to_owned();
    at(b, 300, Op::DeletePolicy { prefix }, outcome);
    b.append(S, 400..410, &[4], 4 * LINE);
}

fn count(b: &mut Build, time: u64, totals: Option<(u64, u64)>) {
    let (prefix, recount) = ("retention".to_owned(), (9, 1));
    let usage = vec![Usage {
        prefix,
        totals,
        recount,
    }];
    at(
        b,
        time,
        Op::Usage {},
        Body::Ok(Answer {
            usage,
            ..Answer::default()
        }),
    );
}

/// As [`trimmed`], followed by one operation.
fn then(b: &mut Build, op: Op, body: Body) {
    trimmed(b);
    at(b, HEALED + 1_000, op, body);
}

const R: &str = "retention";

pub(super) const PLANTED: &[Planted] = &[
    ("a trim shifts the messages", R, "changed", |b| {
        then(b, read(S, From::Start), rest(2, &[1]))
    }),
    ("a fork has other messages", R, "changed", |b| {
        then(b, last(F), rest(0, &[2, 1, 3]))
    }),
    ("a message of nobody", R, "phantom", |b| then(b, last(S), rest(2, &[9]))),
    ("torn bytes", R, "garbage", |b| {
        then(b, last(F), page_with(0, &[], 0, |page| page.garbage = 1))
    }),
    ("a fork has a hole", R, "skipped", |b| then(b, last(F), rest(0, &[3]))),
    ("a fork cannot be read", R, "fork-unreadable", |b| {
        then(b, last(F), unknown())
    }),
    ("a fork is trimmed with its source", R, "dropped-early", |b| {
        then(b, last(F), rest(2, &[3]))
    }),
    ("a trim goes too far", R, "dropped-early", |b| {
        then(b, last(S), rest(3, &[]))
    }),
    ("a replica lacks a trim", R, "trim-undone", |b| {
        then(b, last(S), rest(0, &[1, 2, 3]))
    }),
    ("HEAD lacks a trim", R, "trim-undone", |b| {
        then(b, head(S), ok(200, 3 * LINE))
    }),
    ("a fork of trimmed bytes", R, "trim-undone", |b| {
        then(b, fork("retention/g-t", S, Some(LINE)), ok(201, LINE))
    }),
    ("a new fork has trimmed bytes", R, "trim-undone", |b| {
        then(b, last("retention/g-t"), rest(0, &[1, 2, 3]));
        at(b, 200, fork("retention/g-t", S, None), ok(201, 3 * LINE));
    }),
    ("a trim does nothing", R, "trim-ignored", |b| {
        then(b, trim(None), Body::Ok(window(2, 3)))
    }),
    ("the tail goes back", R, "lost", |b| {
        then(b, head(S), Body::Ok(window(2, 2)))
    }),
    ("a trim deletes", R, "vanished", |b| {
        then(b, head(S), refused(410, "none"))
    }),
    ("a trim reopens", R, "reopened", |b| {
        then(b, last(S), rest(2, &[3]));
        at(b, 116, close(S), ok_closed(204, 3 * LINE));
    }),
    ("a retry is stored", R, "duplicate", |b| {
        then(b, produced(S, ("p", 0, 0), &[3]), produced_ok(200, 4 * LINE))
    }),
    ("a quota refuses a retry", R, "retry-refused", |b| {
        then(b, produced(S, ("p", 0, 0), &[3]), refused(413, "quota-exceeded"))
    }),
    ("the start is refused", R, "wrongly-refused", |b| {
        then(b, read(S, From::Start), gone(2))
    }),
    ("the earliest offset is refused", R, "wrongly-refused", |b| {
        then(b, read(S, From::At(2 * LINE)), gone(2))
    }),
    ("a live reader is sent away", R, "wrongly-refused", |b| {
        trimmed(b);
        overtaken(b, 2);
    }),
    ("a live reader is moved ahead", R, "skipped", |b| {
        trimmed(b);
        b.op(125..200, 2, live(S, 1, LiveMode::Sse, 0), rest(0, &[3]));
    }),
    ("less than the size is kept", R, "dropped-early", |b| {
        begin(b, ONE_LINE);
        shows(b, 200, 3, 3, ONE_LINE);
    }),
    ("a wrong clock ages messages", R, "dropped-early", |b| {
        b.run.limits.clock_error_ms = 60_000;
        begin(b, TWO_SECONDS);
        shows(b, 1_500, 2, 3, TWO_SECONDS);
    }),
    ("a deleted policy trims", R, "dropped-early", |b| {
        deleted_policy(b, Body::Ok(Answer::default()));
        shows(b, 500, 3, 4, NONE);
    }),
    ("a deleted policy is shown", R, "wrong-limits", |b| {
        deleted_policy(b, Body::Ok(Answer::default()));
        shows(b, 500, 2, 4, ONE_LINE);
    }),
    ("a policy is not shown", R, "wrong-limits", |b| {
        begin(b, NONE);
        set(b, 10, "retention/a", ONE_LINE);
        shows(b, 500, 0, 3, NONE);
    }),
    ("own limits cancel a policy", R, "wrong-limits", |b| {
        begin(b, TWO_SECONDS);
        set(b, 10, "retention/a", ONE_LINE);
        shows(b, 500, 0, 3, TWO_SECONDS);
    }),
    ("a policy beats an exception", R, "dropped-early", |b| {
        begin(b, NONE);
        set(b, 200, "retention/a/x", NONE);
        set(b, 300, "retention/a", ONE_LINE);
        shows(b, 500, 2, 3, NONE);
    }),
    ("a prefix ends within a segment", R, "dropped-early", |b| {
        begin(b, NONE);
        set(b, 10, "retention/a/x/s", ONE_LINE);
        shows(b, 500, 2, 3, NONE);
    }),
    ("old messages stay", R, "excess-kept", |b| {
        begin(b, TWO_SECONDS);
        shows(b, HEALED + 100, 2, 3, TWO_SECONDS);
        shows(b, HEALED + 25_000, 2, 3, TWO_SECONDS);
    }),
    ("too many bytes stay", R, "excess-kept", |b| {
        begin(b, ONE_LINE);
        b.append(S, 400..410, &[4, 5, 6], 6 * LINE);
        shows(b, HEALED + 100, 0, 6, ONE_LINE);
        shows(b, HEALED + 25_000, 0, 6, ONE_LINE);
    }),
    ("totals have drifted", R, "totals-differ", |b| {
        trimmed(b);
        count(b, HEALED + 200, None);
        count(b, HEALED + 25_000, Some((10, 1)));
    }),
];

#[test]
fn planted_retention_errors_are_found() {
    all_are_found(PLANTED);
}

type Good = (&'static str, fn(&mut Build));

const GOOD: &[Good] = &[
    ("a fork outlives its trimmed source", |b| {
        then(b, last(F), rest(0, &[1, 2, 3]));
        at(b, 200, delete(S), unknown());
        at(b, 300, head(S), refused(410, "none"));
    }),
    ("a fork races with a trim", |b| {
        then(b, last("retention/g-t"), rest(2, &[3]));
        at(b, 128, fork("retention/g-t", S, None), ok(201, 3 * LINE));
    }),
    ("readers behind a trim are told", |b| {
        then(b, read(S, From::At(LINE)), gone(2));
        overtaken(b, 1);
    }),
    ("a replica lags", |b| then(b, eventual(S), rest(0, &[1, 2, 3]))),
    ("a retry is a duplicate", |b| {
        then(b, produced(S, ("p", 0, 0), &[3]), produced_ok(204, 3 * LINE))
    }),
    ("a trim of unknown outcome takes effect late", |b| {
        trimmed(b);
        at(b, 200, trim(None), unknown());
        shows(b, 300, 2, 3, NONE);
        b.append(S, 400..410, &[4], 4 * LINE);
        shows(b, 500, 4, 4, NONE);
    }),
    ("a policy trimmed before its deletion", |b| {
        deleted_policy(b, Body::Ok(Answer::default()));
        shows(b, 500, 2, 4, NONE);
    }),
    ("a policy's deletion has an unknown outcome", |b| {
        deleted_policy(b, unknown());
        shows(b, 500, 3, 4, ONE_LINE);
    }),
    ("sweeps and totals take a moment", |b| {
        begin(b, TWO_SECONDS);
        shows(b, 2_200, 2, 3, TWO_SECONDS);
        shows(b, HEALED + 100, 2, 3, TWO_SECONDS);
        shows(b, HEALED + 25_000, 3, 3, TWO_SECONDS);
        count(b, HEALED + 50, Some((10, 1)));
    }),
];

#[test]
fn unusual_but_correct_retention_is_valid() {
    for (what, plan) in GOOD {
        let (_, judgement) = judge(*plan);
        assert_eq!(judgement.verdict, Verdict::Valid, "{what}: {}", said(&judgement));
    }
}
