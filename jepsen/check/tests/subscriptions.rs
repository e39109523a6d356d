//! Workers of a subscription: errors planted in what they are told, and histories that only look wrong.

use std::ops::Range;

use super::build::*;
use super::{Planted, all_are_found, said};
use crate::check::Verdict;
use crate::history::{Ack, Answer, Body, Link, Op, Told};

const LEASE: u64 = 1_000;

fn answer(told: Told) -> Body {
    Body::Ok(Answer {
        status: 200,
        told: Some(told),
        ..Answer::default()
    })
}

fn link(acked: u64, tail: u64) -> Link {
    Link {
        stream: "s".to_owned(),
        acked,
        tail: Some(tail),
    }
}

fn name() -> String {
    "w".to_owned()
}

/// A stream with a message of 10 bytes, a subscription to it, and another message.
fn begin(b: &mut Build) {
    b.create("s", 1..2);
    b.append("s", 3..4, &[1], 10);
    let subscribe = Op::Subscribe {
        subscription: name(),
        pattern: Some("**".to_owned()),
        streams: Vec::new(),
        webhook: None,
        lease_ms: LEASE,
    };
    b.op(5..6, 1, subscribe, answer(Told::default()));
    b.append("s", 10..20, &[2], 20);
}

fn end(b: &mut Build, acked: u64) {
    let told = Told {
        links: vec![
            link(acked, 30),
            Link {
                stream: "after-1".to_owned(),
                ..Link::default()
            },
        ],
        ..Told::default()
    };
    b.op(
        HEALED + 100..HEALED + 110,
        1,
        Op::Inspect { subscription: name() },
        answer(told),
    );
}

fn claim(b: &mut Build, times: Range<u64>, generation: u64, acked: u64) {
    let told = Told {
        generation,
        wake: format!("w_{generation}"),
        links: vec![link(acked, 20)],
        ..Told::default()
    };
    b.op(times, 2, Op::Claim { subscription: name() }, answer(told));
}

fn claimed_nothing(b: &mut Build, times: Range<u64>) {
    b.op(
        times,
        2,
        Op::Claim { subscription: name() },
        refused(409, "NO_PENDING_WORK"),
    );
}

fn ack(generation: u64, messages: &[u64], position: u64) -> Op {
    let ack = Ack {
        stream: "s".to_owned(),
        position,
        messages: ms(messages),
    };
    Op::Acknowledge {
        subscription: name(),
        generation,
        wake: format!("w_{generation}"),
        acks: vec![ack],
        done: true,
        callback: false,
        token: String::new(),
    }
}

fn webhook(b: &mut Build, times: Range<u64>, generation: u64, wake: &str) {
    let op = Op::Webhook {
        subscription: name(),
        generation,
        wake: wake.to_owned(),
        links: vec![link(10, 20)],
    };
    b.op(times, 1, op, ok(200, 0));
}

pub(super) const PLANTED: &[Planted] = &[
    ("two workers get one generation", "wakes", "two-holders", |b| {
        begin(b);
        claim(b, 30..40, 1, 10);
        claim(b, 2_000..2_010, 1, 10);
    }),
    ("one generation is two webhooks", "wakes", "two-wakes", |b| {
        begin(b);
        webhook(b, 30..40, 1, "w_a");
        webhook(b, 2_000..2_010, 1, "w_b");
    }),
    ("a worker gets an older generation", "wakes", "generation-back", |b| {
        begin(b);
        claim(b, 30..40, 2, 10);
        claim(b, 2_000..2_010, 1, 10);
    }),
    ("a late worker is heard", "wakes", "late-word-heard", |b| {
        begin(b);
        claim(b, 30..40, 1, 10);
        claim(b, 2_000..2_010, 2, 10);
        b.op(2_020..2_030, 1, ack(1, &[2], 20), answer(Told::default()));
    }),
    (
        "a worker loses the wake during its lease",
        "wakes",
        "replaced-early",
        |b| {
            begin(b);
            claim(b, 30..40, 1, 10);
            claim(b, 200..210, 2, 10);
        },
    ),
    ("a claim does not see an append before it", "delivery", "missed", |b| {
        begin(b);
        claimed_nothing(b, 30..40);
        end(b, 20);
        b.finals("s", &[1, 2], 20);
    }),
    (
        "nobody has read what is acknowledged",
        "delivery",
        "acknowledged-unread",
        |b| {
            begin(b);
            end(b, 20);
            b.finals("s", &[1, 2], 20);
        },
    ),
    ("something stays pending", "delivery", "left-over", |b| {
        begin(b);
        end(b, 10);
        b.finals("s", &[1, 2], 20);
    }),
    ("a new stream is not linked", "delivery", "not-linked", |b| {
        begin(b);
        b.create("t", 30..40);
        b.append("t", 50..60, &[3], 10);
        end(b, 10);
        b.finals("t", &[3], 10);
    }),
];

#[test]
fn planted_subscription_errors_are_found() {
    all_are_found(PLANTED);
}

type Case = (&'static str, fn(&mut Build));

const GOOD: &[Case] = &[
    ("one worker after the other", |b| {
        begin(b);
        claim(b, 30..40, 1, 10);
        b.op(50..60, 1, ack(1, &[2], 20), answer(Told::default()));
        claimed_nothing(b, 70..80);
    }),
    ("a worker dies, and its late word is refused", |b| {
        begin(b);
        claim(b, 30..40, 1, 10);
        claim(b, 1_050..1_060, 2, 10);
        b.op(1_070..1_080, 1, ack(1, &[2], 20), refused(409, "FENCED"));
        b.op(1_090..1_100, 1, ack(2, &[2], 20), answer(Told::default()));
    }),
    ("a claim and an ack without a response took effect", |b| {
        begin(b);
        b.op(30..40, 2, Op::Claim { subscription: name() }, unknown());
        claim(b, 1_050..1_060, 2, 10);
        b.op(1_070..1_080, 1, ack(2, &[2], 20), unknown());
        claimed_nothing(b, 1_090..1_100);
    }),
    ("a claim finds nothing while the append is under way", |b| {
        begin(b);
        claimed_nothing(b, 15..25);
        claim(b, 30..40, 1, 10);
        b.op(50..60, 1, ack(1, &[2], 20), answer(Told::default()));
    }),
    (
        "a webhook comes twice, and its receiver says twice that it is done",
        |b| {
            begin(b);
            webhook(b, 30..40, 1, "w_1");
            webhook(b, 50..70, 1, "w_1");
            b.op(55..60, 1, ack(1, &[2], 20), answer(Told::default()));
        },
    ),
];

#[test]
fn unusual_but_correct_subscriptions_are_valid() {
    let mut wrong = String::new();
    for (what, plan) in GOOD {
        let mut b = Build::new();
        plan(&mut b);
        end(&mut b, 20);
        b.finals("s", &[1, 2], 20);
        let judgement = crate::check::check(&b.history());
        if judgement.verdict != Verdict::Valid {
            wrong.push_str(&format!("{what}: {}", said(&judgement)));
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}
