//! Subscriptions: some clients write, the others work on what is pending. Workers stop in the middle, pause for longer than
//! their lease, and come back late. Streams are deleted and recreated meanwhile.
//!
//! | file | what it does |
//! |---|---|
//! | `puller` | Pull workers, and the end of the load: everything pending is worked off |
//! | `receiver` | Receivers of webhooks that fail, hang, and answer late or twice |
//! | `wake` | What both do with a wake |

pub(crate) mod puller;
pub(crate) mod receiver;
mod wake;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::queue::append;
use super::worker::Worker;
use crate::history::{MessageId, Op};

/// The shortest lease that the server accepts.
const LEASE: Duration = Duration::from_secs(1);

/// A subscription of the workload.
pub(super) struct Subscription {
    name: &'static str,
    pattern: Option<&'static str>,
    streams: &'static [&'static str],
    is_webhook: bool,
    /// Whether its workers claim only after an event in the wake stream. The others just try.
    waits_for_events: bool,
}

/// All subscriptions. Each has a stream in common with another one.
const SUBSCRIPTIONS: [Subscription; 7] = [
    Subscription::new("asleep", Some("again/*"), &[]).announced(),
    Subscription::new("dozing", Some("again/**"), &[]),
    Subscription::new("polled", Some("subs/a/*"), &[]),
    Subscription::new("posted", Some("subs/b/*"), &[]).posted(),
    Subscription::new("announced", Some("subs/**"), &[]).announced(),
    Subscription::new("named", None, &["subs/a/0-t", "subs/b/0-j"]).announced(),
    Subscription::new("called", None, &["subs/a/1-j", "subs/b/1-t"]).posted(),
];

impl Subscription {
    const fn new(name: &'static str, pattern: Option<&'static str>, streams: &'static [&'static str]) -> Self {
        Self {
            name,
            pattern,
            streams,
            is_webhook: false,
            waits_for_events: false,
        }
    }

    const fn posted(mut self) -> Self {
        self.is_webhook = true;
        self
    }

    const fn announced(mut self) -> Self {
        self.waits_for_events = true;
        self
    }

    /// Creates it, or has it confirmed. Returns whether it certainly exists.
    async fn create(&self, worker: &mut Worker) -> bool {
        let webhook = worker.receiver().map(|url| format!("{url}/{}", self.name));
        let op = Op::Subscribe {
            subscription: self.name.to_owned(),
            pattern: self.pattern.map(str::to_owned),
            streams: self.streams.iter().map(|stream| (*stream).to_owned()).collect(),
            webhook: webhook.filter(|_| self.is_webhook),
            lease_ms: LEASE.as_millis() as u64,
        };
        worker.perform(op).await.is_ok()
    }
}

/// The subscriptions of this load. Without receivers, there are none with webhooks.
fn subscriptions(worker: &Worker) -> impl Iterator<Item = &'static Subscription> + use<> {
    let has_receivers = worker.receiver().is_some();
    SUBSCRIPTIONS
        .iter()
        .filter(move |each| has_receivers || !each.is_webhook)
}

/// Numbers of the streams that exist all the time, in each of two folders. Half of them contain lines, the others JSON.
const STREAMS: usize = 6;

/// A further stream of each folder is deleted and recreated, for so long. Then another one takes its place: only a search can
/// tell whether the results are consistent.
const MORTAL_MS: u128 = 1500;

/// Streams that one writer re-creates at most. All of them are worked off at the end, which must not take long.
const RECREATED: usize = 25;

/// New streams that clients use.
const NEWEST: usize = 3;

fn name(folder: &str, number: usize) -> String {
    let kind = if number.is_multiple_of(2) == (folder == "a") {
        "t"
    } else {
        "j"
    };
    format!("subs/{folder}/{number}-{kind}")
}

fn mortal_name(folder: &str, worker: &Worker) -> String {
    format!("subs/{folder}/mortal-{}-t", worker.elapsed().as_millis() / MORTAL_MS)
}

/// What the clients know of each other.
#[derive(Default)]
pub(super) struct Shared {
    /// Clients that still write.
    pub(super) writers: AtomicU32,
    /// Whether nothing is pending any more, after the end of the load.
    pub(super) is_done: AtomicBool,
    /// Held by the one worker that checks this. The others go on working.
    checking: tokio::sync::Mutex<()>,
}

/// Creates some streams before the subscriptions, and leaves others to the writers.
pub(super) async fn prepare(worker: &mut Worker) {
    for number in 0..STREAMS / 2 {
        make(worker, name("a", number)).await;
        make(worker, name("b", number)).await;
    }
    for subscription in subscriptions(worker).take(4) {
        subscription.create(worker).await;
    }
}

fn create(stream: String, messages: Vec<MessageId>) -> Op {
    Op::Create {
        stream,
        messages,
        ttl_ms: None,
        expires_at_ms: None,
        close: false,
    }
}

pub(super) async fn make(worker: &mut Worker, stream: String) {
    let op = create(stream, worker.messages(1));
    // The recorder has the outcome.
    let _ = worker.perform(op).await;
}

/// One client. Every other one writes.
pub(super) async fn work(worker: Worker, index: u32, shared: Arc<Shared>) {
    if index.is_multiple_of(2) {
        shared.writers.fetch_add(1, Ordering::Relaxed);
        write(worker).await;
        shared.writers.fetch_sub(1, Ordering::Relaxed);
    } else {
        puller::work(worker, &shared).await;
    }
}

async fn write(mut worker: Worker) {
    let mut recreated = Vec::new();
    while worker.turn().await {
        let folder = if worker.rng.bool() { "a" } else { "b" };
        let stream = name(folder, worker.rng.usize(..STREAMS));
        let mortal = mortal_name(folder, &worker);
        match worker.rng.u32(..40) {
            0 => {
                let stream = format!("subs/{folder}/new-{}-j", worker.number());
                make(&mut worker, stream.clone()).await;
                worker.share(stream);
            }
            1 | 2 => drop(worker.perform(Op::Delete { stream: mortal }).await),
            3..6 => make(&mut worker, mortal).await,
            6..9 => append(&mut worker, &mortal).await,
            // Without effect where the stream exists.
            9 | 10 => make(&mut worker, stream).await,
            11..15 => {
                let stream = worker.shared(NEWEST).unwrap_or(stream);
                append(&mut worker, &stream).await;
            }
            15..19 if recreated.len() < RECREATED => recreated.push(recreate(&mut worker).await),
            _ => append(&mut worker, &stream).await,
        }
    }
    for stream in recreated {
        append(&mut worker, &stream).await;
    }
}

/// Creates, deletes and re-creates a new stream while its first notification may be in flight. It stays empty and untouched
/// until the load ends: a wake, or another create, would restore a lost link before the checker sees it.
async fn recreate(worker: &mut Worker) -> String {
    let stream = format!("again/{}-t", worker.number());
    let create = || create(stream.clone(), Vec::new());
    for op in [create(), Op::Delete { stream: stream.clone() }, create()] {
        let began = Instant::now();
        drop(worker.perform(op).await);
        // The race lasts a few round trips, whatever these take.
        sleep(began.elapsed().min(LEASE / 10).mul_f64(2.0 * worker.rng.f64())).await;
    }
    stream
}
