//! The client that changes policies. After the load, it watches the background work until that is done.

use std::time::Duration;

use fastrand::Rng;
use tokio::time::{Instant, sleep};

use super::{GOVERNED, limits};
use crate::check::retention::settled::{SETTLE_LIMIT, has_excess};
use crate::history::{Op, Policy, Retain, TRIMMABLE, Usage};
use crate::workload::Worker;

/// A quota that no run reaches.
const AMPLE_BYTES: u64 = 1 << 40;

const POLL_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn work(mut worker: Worker) {
    // These totals last for the whole run, so any drift adds up.
    let mut uncounted = vec![TRIMMABLE.to_owned(), format!("{TRIMMABLE}/*")];
    while worker.turn().await {
        worker.turn_somewhere();
        for prefix in std::mem::take(&mut uncounted) {
            let policy = Policy {
                prefix: prefix.clone(),
                max_bytes: Some(AMPLE_BYTES),
                ..Policy::default()
            };
            uncounted.extend(worker.perform(Op::SetPolicy(policy)).await.err().map(|_| prefix));
        }
        let op = change(&mut worker.rng);
        let _ = worker.perform(op).await;
        sleep(Duration::from_millis(worker.rng.u64(..1_500))).await;
    }
}

fn change(rng: &mut Rng) -> Op {
    let prefix = GOVERNED[rng.usize(..GOVERNED.len())].to_owned();
    let (retain, retain_all, max_bytes) = match rng.u32(..12) {
        0..3 => return Op::DeletePolicy { prefix },
        3..5 => (Retain::default(), true, None),
        5 => (Retain::default(), false, Some(rng.u64(1..5_000))),
        _ => (limits(rng), false, rng.bool().then_some(AMPLE_BYTES)),
    };
    Op::SetPolicy(Policy {
        prefix,
        retain,
        retain_all,
        max_bytes,
    })
}

/// Polls until no stream has an excess and the totals are right, or for long enough to prove that they never will be.
pub(crate) async fn settle(worker: &mut Worker) {
    let deadline = Instant::now() + 2 * SETTLE_LIMIT;
    let mut waiting = worker.all_shared();
    while Instant::now() < deadline {
        worker.turn_somewhere();
        for stream in std::mem::take(&mut waiting) {
            let head = worker.perform(Op::Head { stream: stream.clone() }).await;
            if head.map_or_else(|failure| !failure.is_definite(), |head| has_excess(&stream, &head)) {
                waiting.push(stream);
            }
        }
        let counted = worker.perform(Op::Usage {}).await;
        if waiting.is_empty() && counted.is_ok_and(|counted| counted.usage.iter().all(Usage::agrees)) {
            return;
        }
        sleep(POLL_PAUSE).await;
    }
}
