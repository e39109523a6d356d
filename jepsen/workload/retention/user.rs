//! A client that writes, trims, forks and reads.

use std::collections::BTreeMap;

use super::{GOVERNED, UNGOVERNED, limits, pick};
use crate::history::{Consistency, From, Op, Producer, Retain, WITH_SNAPSHOTS};
use crate::workload::Worker;

/// What a client remembers of a stream.
#[derive(Default)]
struct Known {
    /// Offsets between messages, trimmed or not.
    offsets: Vec<u64>,
    /// Its last append as a producer.
    produced: Option<Op>,
}

pub(super) async fn work(mut worker: Worker) {
    let mut streams: BTreeMap<String, Known> = BTreeMap::new();
    while worker.turn().await {
        if worker.rng.u32(..6) == 0 {
            worker.turn_somewhere();
        }
        let Some(stream) = pick(&mut worker).filter(|_| worker.rng.u32(..50) > 0) else {
            create(&mut worker).await;
            continue;
        };
        let known = streams.entry(stream.clone()).or_default();
        let op = draw(&mut worker, stream.clone(), known);
        let Ok(answer) = worker.perform(op.clone()).await else {
            continue;
        };
        known.offsets.extend(answer.next);
        if let Op::Fork { stream: fork, .. } = op {
            worker.share(fork);
            if worker.rng.bool() {
                // From here on, only the fork needs these bytes.
                let before = answer.next;
                let _ = worker.perform(Op::Trim { stream, before }).await;
            }
        }
    }
}

/// Creates a stream that is no fork. Half of them have their own limits.
pub(super) async fn create(worker: &mut Worker) {
    let kind = if worker.rng.bool() { "j" } else { "t" };
    let stream = name(worker, kind);
    let retain = if worker.rng.bool() {
        limits(&mut worker.rng)
    } else {
        Retain::default()
    };
    let op = Op::CreateRetaining {
        stream: stream.clone(),
        messages: worker.messages(3),
        retain,
    };
    if worker.perform(op).await.is_ok() {
        worker.share(stream);
    }
}

fn name(worker: &mut Worker, kind: &str) -> String {
    let prefix = GOVERNED.get(worker.rng.usize(..GOVERNED.len() + 2));
    format!(
        "{}{WITH_SNAPSHOTS}{}-{kind}",
        prefix.unwrap_or(&UNGOVERNED),
        worker.number()
    )
}

fn draw(worker: &mut Worker, stream: String, known: &mut Known) -> Op {
    let offset = worker.rng.choice(&known.offsets).copied();
    let offset = offset.filter(|_| worker.rng.u32(..3) > 0);
    match worker.rng.u32(..200) {
        0 => Op::Close { stream, producer: None },
        1..4 => Op::Delete { stream },
        4..14 => Op::Fork {
            // A fork has the message format of its source.
            stream: name(worker, stream.rsplit('-').next().unwrap_or("j")),
            source: stream,
            at: offset,
            sub: None,
            ttl_ms: None,
        },
        14..26 => Op::Trim { stream, before: offset },
        26..90 => append(worker, stream, None),
        90..120 => {
            // A retry often comes after its messages were trimmed.
            let retry = known.produced.take().filter(|_| worker.rng.u32(..3) > 0);
            let op = retry.unwrap_or_else(|| {
                let id = format!("p{}", worker.number());
                append(worker, stream, Some(Producer { id, epoch: 0, seq: 0 }))
            });
            known.produced.insert(op).clone()
        }
        120..145 => Op::Head { stream },
        choice => Op::Read {
            stream,
            from: offset.map_or(From::Start, From::At),
            consistency: if choice < 155 {
                Consistency::Eventual
            } else {
                Consistency::Strong
            },
            max: None,
            if_none_match: None,
        },
    }
}

fn append(worker: &mut Worker, stream: String, producer: Option<Producer>) -> Op {
    let count = worker.rng.usize(1..=4);
    Op::Append {
        stream,
        messages: worker.messages(count),
        producer,
        close: false,
    }
}
