//! Streams that are trimmed by clients, by their own limits and by policies, while clients append, fork, follow and delete
//! them. No name is created twice, so every stream has one incarnation.
//!
//! | file | what it does |
//! |---|---|
//! | `user` | Writes, trims, forks and reads |
//! | `operator` | Changes policies; in the end, waits for the sweeps and the quotas' totals |

mod operator;
mod user;

use std::time::Duration;

use fastrand::Rng;

pub(super) use self::operator::settle;
use super::worker::Worker;
use crate::client::live::Cut;
use crate::history::{From, LiveMode, Op, Retain};

/// The prefixes whose policies change.
const GOVERNED: [&str; 3] = ["retention/a", "retention/a/x", "retention/b"];

/// A prefix that never has limits, although its text starts with one that does.
const UNGOVERNED: &str = "retention/ab";

/// Half of all operations go to this many of the newest streams, so that they race.
const NEWEST: usize = 3;

/// Number of connections after which a reader turns to another stream.
const CONNECTIONS: u32 = 4;

/// Creates the first streams.
pub(super) async fn prepare(worker: &mut Worker) {
    for _ in 0..6 {
        user::create(worker).await;
    }
}

/// One client: the operator, a live reader or a user.
pub(super) async fn work(mut worker: Worker, index: u32) {
    if index == 0 {
        operator::work(worker).await;
    } else if index % 4 == 2 {
        while worker.turn().await {
            follow(&mut worker).await;
        }
    } else {
        user::work(worker).await;
    }
}

fn pick(worker: &mut Worker) -> Option<String> {
    let among = if worker.rng.bool() { NEWEST } else { usize::MAX };
    worker.shared(among)
}

/// Limits that a stream reaches within a few appends or seconds.
fn limits(rng: &mut Rng) -> Retain {
    let kind = rng.u32(..5);
    Retain {
        bytes: (kind <= 2).then(|| rng.u64(1..400)),
        seconds: (kind >= 2).then(|| rng.u64(1..=3)),
    }
}

/// Follows a stream over several connections, and starts over when a trim has overtaken the reader.
async fn follow(worker: &mut Worker) {
    let Some(stream) = pick(worker) else {
        return;
    };
    let (session, mut from) = (worker.number(), From::Start);
    for _ in 0..CONNECTIONS {
        worker.turn_somewhere();
        let polls = worker.rng.u32(..5) == 0;
        let op = Op::Live {
            stream: stream.clone(),
            from,
            mode: if polls { LiveMode::LongPoll } else { LiveMode::Sse },
            session,
        };
        let cut = Cut {
            bytes: worker.rng.usize(1..6_000),
            after: Duration::from_millis(worker.rng.u64(100..2_000)),
        };
        match worker.listen(op, cut).await {
            Ok(answer) => from = answer.next.map_or(from, From::At),
            Err(failure) if failure.earliest.is_some() => from = From::Start,
            Err(_) => {}
        }
        if !worker.turn().await {
            return;
        }
    }
}
