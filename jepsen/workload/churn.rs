//! Streams that are created, deleted and recreated under the same names. Only a search can tell whether the results are
//! consistent, so each name is used briefly and by few clients.

use super::queue::append;
use super::worker::Worker;
use crate::history::{Consistency, From, Op};

/// Number of names in use at the same time, and for how long.
const NAMES: u64 = 8;
const ROUND_MS: u128 = 1500;

/// One client.
pub(super) async fn work(mut worker: Worker) {
    while worker.turn().await {
        let round = worker.elapsed().as_millis() / ROUND_MS;
        let number = worker.rng.u64(..NAMES);
        let kind = if number.is_multiple_of(2) { "j" } else { "t" };
        let stream = format!("churn/{round}-{number}-{kind}");
        let op = match worker.rng.u32(..20) {
            0..6 => Op::Create {
                stream,
                messages: worker.messages(1),
                ttl_ms: None,
                expires_at_ms: None,
                close: false,
            },
            6..9 => Op::Delete { stream },
            12..14 => {
                append_at_tail(&mut worker, stream).await;
                continue;
            }
            9..12 => {
                append(&mut worker, &stream).await;
                continue;
            }
            14..16 => Op::Head { stream },
            _ => Op::Read {
                stream,
                from: From::Start,
                consistency: Consistency::Strong,
                max: None,
                if_none_match: None,
            },
        };
        // The recorder has the outcome.
        let _ = worker.perform(op).await;
    }
}

/// Appends twice at the tail that a HEAD returned. The second append must fail, unless the stream was recreated.
async fn append_at_tail(worker: &mut Worker, stream: String) {
    let head = worker.perform(Op::Head { stream: stream.clone() }).await;
    let Some(expected) = head.ok().and_then(|answer| answer.next) else {
        return;
    };
    for _ in 0..2 {
        let op = Op::AppendAt {
            stream: stream.clone(),
            messages: worker.messages(1),
            producer: None,
            expected,
        };
        // The recorder has the outcome.
        let _ = worker.perform(op).await;
        worker.turn_somewhere();
    }
}
