//! Forks, and forks of forks: at known offsets, at the tail, or some messages further on. Names are shared, so source and
//! fork are mostly in different groups. Clients write to both, and delete sources, also while they are forked.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::queue::append;
use super::worker::Worker;
use crate::history::{Consistency, From, Op};

/// Clients use this many of the newest streams.
const NEWEST: usize = 16;

/// A write that took longer was held up by a fault, and says nothing about the next one.
const SLOW_WRITE: Duration = Duration::from_millis(100);

/// For each stream, the offsets that a client has seen. They lie between messages.
type Places = BTreeMap<String, Vec<u64>>;

/// Creates the first streams.
pub(super) async fn prepare(worker: &mut Worker) {
    for _ in 0..4 {
        root(worker).await;
    }
}

/// Creates a stream that is no fork. Returns its name if it certainly exists.
async fn root(worker: &mut Worker) -> Option<String> {
    let number = worker.number();
    let kind = if number.is_multiple_of(2) { "j" } else { "t" };
    let stream = format!("fork/{number}-{kind}");
    let op = Op::Create {
        stream: stream.clone(),
        messages: worker.messages(3),
        ttl_ms: None,
        expires_at_ms: None,
        close: false,
    };
    worker.perform(op).await.ok()?;
    worker.share(stream.clone());
    Some(stream)
}

/// One client.
pub(super) async fn work(mut worker: Worker) {
    let mut places = Places::default();
    let mut rival = worker.rival();
    while worker.turn().await {
        let Some(stream) = worker.shared(NEWEST) else {
            root(&mut worker).await;
            continue;
        };
        match worker.rng.u32(..100) {
            0..2 => drop(root(&mut worker).await),
            2..10 => fork(&mut worker, &stream, &places).await,
            10..12 => {
                let _ = worker.perform(Op::Delete { stream }).await;
            }
            12 => fork_while_deleting(&mut worker, &mut rival).await,
            13..60 => append(&mut worker, &stream).await,
            60..65 => {
                let _ = worker.perform(Op::Head { stream }).await;
            }
            _ => read(&mut worker, stream, &mut places).await,
        }
    }
}

async fn fork(worker: &mut Worker, source: &str, places: &Places) {
    let known = places.get(source).and_then(|places| worker.rng.choice(places)).copied();
    // A fork has the message format of its source.
    let kind = source.rsplit('-').next().unwrap_or("j");
    let stream = format!("fork/{}-{kind}", worker.number());
    let at = known.filter(|_| worker.rng.u32(..3) > 0);
    let sub = at.filter(|_| worker.rng.u32(..3) == 0).map(|_| worker.rng.u64(1..=2));
    let op = Op::Fork {
        stream: stream.clone(),
        source: source.to_owned(),
        at,
        sub,
        ttl_ms: None,
    };
    let made = worker.perform(op.clone()).await;
    if made.as_ref().is_err_and(|failure| !failure.is_definite()) {
        // The fork may exist. The same request again either confirms this or creates it.
        worker.turn_somewhere();
        let _ = worker.perform(op).await;
    }
    if !made.is_err_and(|failure| failure.is_definite()) {
        worker.share(stream);
    }
}

/// Deletes a new stream during its first fork. Random deletes hardly ever fall between the steps of a fork, and mostly hit
/// sources that another fork retains.
async fn fork_while_deleting(worker: &mut Worker, rival: &mut Worker) {
    let began = Instant::now();
    let Some(source) = root(worker).await else { return };
    // A fork in another group takes two writes.
    let delay = began.elapsed().min(SLOW_WRITE).mul_f64(2.0 * worker.rng.f64());
    let delete = async {
        sleep(delay).await;
        drop(rival.perform(Op::Delete { stream: source.clone() }).await);
    };
    let places = Places::default();
    tokio::join!(fork(worker, &source, &places), delete);
}

async fn read(worker: &mut Worker, stream: String, places: &mut Places) {
    let seen = places.entry(stream.clone()).or_default();
    let from = match worker.rng.choice(&*seen) {
        Some(at) if worker.rng.bool() => From::At(*at),
        _ => From::Start,
    };
    let op = Op::Read {
        stream,
        from,
        consistency: Consistency::Strong,
        max: None,
        if_none_match: None,
    };
    if let Ok(answer) = worker.perform(op).await {
        seen.extend(answer.next);
    }
}
