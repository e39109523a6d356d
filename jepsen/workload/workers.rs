//! A worker subscription: some clients write, close, delete and re-create streams, and the others take them. Workers fail, die
//! without a word, and freeze for longer than their lease. Each writes what it has handled under its lease's epoch.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::queue::append;
use super::subscriptions::{Shared, make};
use super::worker::Worker;
use crate::client::queue::position;
use crate::history::{Handled, Leased, Op, Producer, QueueRequest, Told};

const SUBSCRIPTION: &str = "workers";
const LEASE: Duration = Duration::from_secs(1);
/// How long workers go on after the end of the load, while something is left to do.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(90);
/// The streams that exist all the time. Half of them are older than the subscription.
const STREAMS: usize = 8;
/// The stream that the workers write to.
const OUTPUT: &str = "handled/0-j";

fn name(number: usize) -> String {
    format!("work/{number}-j")
}

async fn request(worker: &mut Worker, request: QueueRequest) -> Option<Told> {
    let subscription = SUBSCRIPTION.to_owned();
    worker.perform(Op::Queue { subscription, request }).await.ok()?.told
}

pub(super) async fn prepare(worker: &mut Worker) {
    make(worker, OUTPUT.to_owned()).await;
    for number in 0..STREAMS / 2 {
        make(worker, name(number)).await;
    }
}

/// One client. Every other one writes.
pub(super) async fn work(mut worker: Worker, index: u32, shared: Arc<Shared>) {
    if index.is_multiple_of(2) {
        shared.writers.fetch_add(1, Ordering::Relaxed);
        while worker.turn().await {
            write(&mut worker).await;
        }
        shared.writers.fetch_sub(1, Ordering::Relaxed);
        return;
    }
    let mut exists = false;
    while worker.turn().await {
        take(&mut worker, &mut exists, true).await;
    }
    let end = Instant::now() + DRAIN_TIMEOUT;
    while !shared.is_done.load(Ordering::Relaxed) && Instant::now() < end {
        let has_writers = shared.writers.load(Ordering::Relaxed) > 0;
        if take(&mut worker, &mut exists, false).await && !has_writers {
            shared.is_done.store(true, Ordering::Relaxed);
        }
        sleep(LEASE / 20).await;
    }
}

async fn write(worker: &mut Worker) {
    let stream = name(worker.rng.usize(..STREAMS));
    match worker.rng.u32(..20) {
        0 => make(worker, stream).await,
        1 | 2 => {
            // All of this races with the stream's notifications, and with its worker.
            let is_reused = worker.rng.bool();
            let stream = format!(
                "work/{}-{}-j",
                if is_reused { "again" } else { "short" },
                worker.number()
            );
            make(worker, stream.clone()).await;
            append(worker, &stream).await;
            if worker.rng.bool() {
                let (stream, producer) = (stream.clone(), None);
                drop(worker.perform(Op::Close { stream, producer }).await);
            }
            if is_reused || worker.rng.bool() {
                drop(worker.perform(Op::Delete { stream: stream.clone() }).await);
            }
            if is_reused {
                make(worker, stream).await;
            }
        }
        _ => append(worker, &stream).await,
    }
}

/// Takes streams, and handles them. Returns whether nothing was left to do.
async fn take(worker: &mut Worker, exists: &mut bool, has_faults: bool) -> bool {
    if worker.rng.u32(..4) == 0 {
        worker.turn_somewhere();
    }
    if !*exists {
        let (pattern, lease_ms) = ("work/*".to_owned(), LEASE.as_millis() as u64);
        *exists = request(worker, QueueRequest::Create { pattern, lease_ms })
            .await
            .is_some();
        return false;
    }
    let max_streams = if has_faults { worker.rng.u32(1..4) } else { 50 };
    let wait_ms = if has_faults && worker.rng.bool() { 200 } else { 0 };
    let Some(taken) = request(worker, QueueRequest::Take { max_streams, wait_ms }).await else {
        return false;
    };
    if taken.leased.is_empty() {
        return taken.idle;
    }
    let fate = if has_faults { worker.rng.u32(..30) } else { u32::MAX };
    match fate {
        0 => return false,
        1 => sleep(LEASE * 2).await,
        2 | 3 => {
            let renewals = taken
                .leased
                .iter()
                .map(|stream| handled(stream, stream.messages.len() / 2));
            sleep(LEASE / 2).await;
            request(worker, QueueRequest::Report(renewals.collect())).await;
            sleep(LEASE * 3 / 4).await;
        }
        _ => {}
    }
    if let Some(stream) = taken.leased.first().filter(|_| has_faults) {
        write_fenced(worker, stream).await;
    }
    let report = |stream: &Leased| match fate {
        4 | 5 => Handled {
            failed: true,
            ..handled(stream, stream.messages.len() / 2)
        },
        _ => Handled {
            closed: stream.closed,
            deleted: stream.deleted,
            done: true,
            ..handled(stream, stream.messages.len())
        },
    };
    request(worker, QueueRequest::Report(taken.leased.iter().map(report).collect())).await;
    false
}

/// The report that the first `count` messages are handled.
fn handled(stream: &Leased, count: usize) -> Handled {
    let offset = stream.offsets.get(count).cloned().unwrap_or_default();
    Handled {
        stream: stream.stream.clone(),
        epoch: stream.epoch,
        position: position(&offset),
        messages: stream.messages.iter().copied().take(count).collect(),
        offset,
        ..Handled::default()
    }
}

/// The checker of producers finds it if this is stored after a later worker's append.
async fn write_fenced(worker: &mut Worker, stream: &Leased) {
    let op = Op::Append {
        stream: OUTPUT.to_owned(),
        messages: worker.messages(1),
        producer: Some(Producer {
            id: stream.stream.clone(),
            epoch: stream.epoch,
            seq: 0,
        }),
        close: false,
    };
    drop(worker.perform(op).await);
}
