//! The checkers: each is a pure function from a history to a verdict.
//!
//! Messages are unique, so almost every check has a closed form: `view` reconstructs the order of each stream's messages
//! from the reads, and a checker compares. Only `linearizable` searches.
//!
//! [`promise`] states what each checker requires of the server.
//!
//! # Verdicts
//! - A broken promise makes the run `invalid`, whatever the other checkers say.
//! - A checker that saw too little to decide says `unknown`, and so does the whole run then. The run is also `unknown` if
//!   a checker that the workload is meant for found nothing to check.
//! - A malformed history gets no verdict: the reader rejects it.

mod alarms;
mod append_order;
mod availability;
mod batch;
mod close;
mod delivery;
mod etag;
mod eventual;
mod exactly_once;
mod expires_at;
mod fork;
mod linear;
mod live;
mod liveness;
mod lost;
mod observe;
mod offsets;
mod order;
mod phantom;
mod recovery;
pub(crate) mod retention;
mod run;
mod state_hash;
mod tail;
#[cfg(test)]
mod tests;
mod ttl;
mod undelete;
mod verdict;
mod view;
mod wakes;
mod workers;

use serde::Serialize;

use crate::history::History;
pub use alarms::{reports_interruption, reports_other_history};
pub use verdict::{Became, Check, Example, Verdict, WriteFate};
use view::View;

type Checker = fn(&View<'_>) -> Check;

/// Every checker: its name, its function, and its promise.
const CHECKERS: [(&str, Checker, &str); 27] = [
    ("order", order::check, "any two reads agree wherever they overlap"),
    (
        "lost",
        lost::check,
        "what was acknowledged, or read, is there on every node at last",
    ),
    (
        "phantom",
        phantom::check,
        "what is read was written, there, before, and not refused",
    ),
    (
        "exactly-once",
        exactly_once::check,
        "a producer's tuple is stored once, in sequence; fenced epochs stay out",
    ),
    (
        "batch",
        batch::check,
        "a write's messages are adjacent, and no tail lies within them",
    ),
    ("append-order", append_order::check, "writes lie in real-time order"),
    ("tail", tail::check, "appends, strong reads and HEADs are linearizable"),
    (
        "eventual",
        eventual::check,
        "eventual reads of one replica never go backwards",
    ),
    (
        "offsets",
        offsets::check,
        "an offset is one place for all time, and grows along the stream",
    ),
    (
        "etag",
        etag::check,
        "an entity tag is one answer, a range has one tag, a 304 is true",
    ),
    (
        "close",
        close::check,
        "one last offset, nothing after it, nobody sees it open again",
    ),
    (
        "fork",
        fork::check,
        "a fork begins with its source's messages, and they are apart from then on",
    ),
    (
        "live",
        live::check,
        "live readers get everything once, in order, across reconnects",
    ),
    ("ttl", ttl::check, "nothing expires early, or much too late"),
    (
        "expires-at",
        expires_at::check,
        "a stream is whole until the instant at which it ends, and gone soon after, on every node",
    ),
    (
        "wakes",
        wakes::check,
        "a subscription has one wake at a time, with one holder, and nobody else is heard",
    ),
    (
        "delivery",
        delivery::check,
        "what is appended to a linked stream is read by a worker that acknowledges it, or pending; in the end all is read",
    ),
    (
        "workers",
        workers::check,
        "each stream is with one worker at a time, in order; every message, close and delete is handled, or reported as missed",
    ),
    (
        "retention",
        retention::check,
        "trims and limits drop what they may and no more, forks keep their prefix, and quotas count right",
    ),
    (
        "linearizable",
        linear::check,
        "there is a linearization: create, delete, recreate, refusals, producers",
    ),
    (
        "liveness",
        liveness::check,
        "after healing everything works and agrees within the limit",
    ),
    (
        "availability",
        availability::check,
        "beside a sick node, every ready node serves within 10 s, the others fail quickly, and heartbeats are true",
    ),
    ("state-hash", state_hash::check, "replicas at one index have one state"),
    (
        "alarms",
        alarms::check,
        "no alarm without a fault, and no damage without an alarm",
    ),
    (
        "recovery",
        recovery::check,
        "recovery brings back what still exists, and destroys no last copy",
    ),
    (
        "undelete",
        undelete::check,
        "a deleted stream comes back whole or not at all, with its offsets, and later writes follow it",
    ),
    (
        "run",
        run::check,
        "the run is worth a verdict: enough succeeded, the nemesis did something",
    ),
];

/// The judgement on a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Judgement {
    /// The verdict on the whole run.
    pub verdict: Verdict,
    /// The result of each checker.
    pub checks: Vec<Check>,
}

/// The checkers' names, in the order of the table.
pub fn names() -> impl Iterator<Item = &'static str> {
    CHECKERS.iter().map(|(name, ..)| *name)
}

/// The promise that the checker verifies, in words.
#[must_use]
pub fn promise(checker: &str) -> &'static str {
    let known = CHECKERS.iter().find(|(name, ..)| *name == checker);
    known.map_or("", |(_, _, promise)| promise)
}

/// The checkers that a workload is meant for, for [`crate::history::Run::expects`]. They must find something to check.
#[must_use]
pub fn expected(workload: &str) -> &'static [&'static str] {
    match workload {
        "queue" => &[
            "order",
            "lost",
            "phantom",
            "batch",
            "append-order",
            "tail",
            "eventual",
            "offsets",
            "etag",
        ],
        "producer" => &["order", "lost", "exactly-once", "batch", "append-order"],
        "tail" => &["order", "lost", "append-order", "tail"],
        "live" => &["order", "lost", "live"],
        "close" => &["order", "lost", "close"],
        "fork" => &["order", "lost", "fork"],
        "ttl" => &["ttl", "expires-at"],
        "churn" => &["linearizable"],
        "subscriptions" => &["order", "lost", "wakes", "delivery"],
        "workers" => &["order", "lost", "exactly-once", "workers"],
        "retention" => &["retention"],
        _ => &[],
    }
}

/// The fate of every write.
#[must_use]
pub fn fates(history: &History) -> Vec<WriteFate> {
    lost::fates(&View::new(history))
}

/// Runs all checkers on a history.
#[must_use]
pub fn check(history: &History) -> Judgement {
    let view = View::new(history);
    let mut checks: Vec<Check> = CHECKERS.iter().map(|(_, check, _)| check(&view)).collect();
    for check in &mut checks {
        let expected = history.run.expects.iter().any(|name| name == check.name);
        if expected && check.verdict == Verdict::NotApplicable {
            check.verdict = Verdict::Unknown;
            "the workload is for this checker, and there was nothing to check".clone_into(&mut check.why);
        }
    }
    for name in &history.run.expects {
        // An unknown name in `expects` must not pass as checked.
        if !names().any(|known| known == name)
            && let Some(run) = checks.last_mut()
        {
            run.verdict = run.verdict.max(Verdict::Unknown);
            run.why = format!("the workload expects a checker {name}, which does not exist");
        }
    }
    let verdict = checks
        .iter()
        .map(|check| check.verdict)
        .max()
        .unwrap_or(Verdict::Unknown);
    Judgement { verdict, checks }
}
