//! Writers and readers that continue during all faults.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use reqwest::blocking::{Client, Response};
use weir_test_kit::requests::http;
use weir_test_kit::wait::eventually;

use crate::crash::ledger::{MESSAGE_BYTES, Writer, answer, check_stream, message};

use super::lives::Lives;

/// Number of streams that the writers share.
const STREAMS: usize = 4;
/// Number of producers. Each writes to one stream.
const PRODUCERS: usize = 8;
/// Number of writers without producer headers.
const PLAIN_WRITERS: usize = 4;

/// Time limit for one request, even if a node is paused. A longer one counts as a hang.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);

/// Maximum time for a producer until its next success: the cluster must work again within 30 s of healing.
const PATIENCE: Duration = Duration::from_secs(60);

/// All responses to the clients, and their next steps.
#[derive(Debug)]
pub(super) struct Load {
    writers: Vec<Writer>,
    readers: Vec<Reader>,
    lives: Lives,
    /// The longest time from a producer's first attempt to its success.
    pub(super) slowest: Duration,
    /// Number of writes that were not acknowledged, for whatever reason.
    pub(super) unanswered: usize,
    /// Number of requests that a node took and then closed the connection: without a response, and in the middle of one.
    pub(super) cut: usize,
    pub(super) torn: usize,
}

/// What [`Load`] counts, shared by its threads.
#[derive(Debug, Default)]
struct Counts {
    cut: AtomicUsize,
    torn: AtomicUsize,
}

/// A client that follows a stream live, on changing nodes.
#[derive(Debug)]
struct Reader {
    stream: String,
    offset: String,
    seen: Vec<u8>,
}

/// The outcome of a request.
pub(super) enum Told {
    /// A definite response.
    Answer(Response),
    /// The request had no effect.
    Refused,
    /// The outcome is unknown.
    Unknown,
}

/// Chooses the node for the next request.
pub(super) struct Nodes<'a> {
    urls: &'a [String],
    rng: Rng,
    counts: &'a Counts,
    pub(super) client: Client,
}

impl<'a> Nodes<'a> {
    fn new(urls: &'a [String], rng: Rng, counts: &'a Counts) -> Self {
        Self {
            urls,
            rng,
            counts,
            client: client(),
        }
    }

    /// A random node.
    pub(super) fn any(&mut self) -> &'a str {
        &self.urls[self.rng.usize(..self.urls.len())]
    }

    /// Classifies a response. An error that is never acceptable fails the test.
    pub(super) fn told(&self, sent: reqwest::Result<Response>) -> Told {
        let answer = match sent {
            Ok(answer) => answer,
            // Nothing was sent.
            Err(error) if error.is_connect() => return Told::Refused,
            Err(error) => {
                assert!(!error.is_timeout(), "a request hung: {error:?}");
                self.counts.cut.fetch_add(1, Ordering::SeqCst);
                return Told::Unknown;
            }
        };
        match answer.status().as_u16() {
            429 | 503 => {
                assert!(answer.headers().contains_key("retry-after"), "{answer:?}");
                // If the connection breaks during a response, the outcome is unknown.
                let body = self.whole(answer.text()).unwrap_or_default();
                match body.contains("urn:weir:problem:unavailable") || body.contains("urn:weir:problem:overloaded") {
                    true => Told::Refused,
                    false => Told::Unknown,
                }
            }
            status => {
                assert!(status < 500, "{answer:?}");
                Told::Answer(answer)
            }
        }
    }

    /// The body of a response, unless the connection broke.
    fn whole<T>(&self, body: reqwest::Result<T>) -> Option<T> {
        if body.is_err() {
            self.counts.torn.fetch_add(1, Ordering::SeqCst);
        }
        body.ok()
    }
}

pub(super) fn client() -> Client {
    http().timeout(REQUEST_TIMEOUT).build().unwrap()
}

fn position(offset: &str) -> u64 {
    offset.rsplit('_').next().unwrap().parse().unwrap()
}

pub(super) fn next_offset(answer: &Response) -> String {
    answer.headers()["stream-next-offset"].to_str().unwrap().to_owned()
}

/// Waits until a running load has appended more, as seen by the node at `url`.
pub(super) fn wait_for_writes(url: &str) {
    const MESSAGES: usize = 10;
    let client = client();
    for number in 0..STREAMS {
        let stream = format!("{url}/v1/stream/faults/{number}");
        let tail = || position(&next_offset(&answer(|| client.head(&stream))));
        let wanted = tail() + (MESSAGES * MESSAGE_BYTES) as u64;
        eventually("the load makes progress", || tail() >= wanted);
    }
}

impl Load {
    /// Creates the streams.
    pub(super) fn create(url: &str) -> Self {
        let client = client();
        let stream = |number: usize| format!("faults/{number}");
        for number in 0..STREAMS {
            let url = format!("{url}/v1/stream/{}", stream(number));
            let created = answer(|| client.put(&url).header("content-type", "text/plain"));
            assert!(created.status().is_success(), "{created:?}");
        }
        let writer = |id: usize| Writer::new(id, stream(id % STREAMS), id < PRODUCERS);
        let reader = |number: usize| Reader {
            stream: stream(number),
            offset: "-1".to_owned(),
            seen: Vec::new(),
        };
        Self {
            writers: (0..PRODUCERS + PLAIN_WRITERS).map(writer).collect(),
            readers: (0..STREAMS).map(reader).collect(),
            lives: Lives::default(),
            slowest: Duration::ZERO,
            unanswered: 0,
            cut: 0,
            torn: 0,
        }
    }

    /// Number of successful writes.
    pub(super) fn acknowledged(&self) -> usize {
        let writes = self.writers.iter().map(|writer| writer.acknowledged.len());
        writes.sum::<usize>() + self.lives.steps()
    }

    /// Runs all clients while `faults` injects faults. Ends when every producer has had a response after that.
    pub(super) fn during<T>(&mut self, urls: &[String], rng: &mut Rng, faults: impl FnOnce(&mut Rng) -> T) -> T {
        let (stop, counts) = (AtomicBool::new(false), Counts::default());
        let (stop, counts) = (&stop, &counts);
        let outcome = thread::scope(|scope| {
            let writing: Vec<_> = self
                .writers
                .iter_mut()
                .map(|writer| {
                    let mut nodes = Nodes::new(urls, rng.fork(), counts);
                    scope.spawn(move || writer.run(&mut nodes, stop))
                })
                .collect();
            let lives = &mut self.lives;
            let mut nodes = Nodes::new(urls, rng.fork(), counts);
            let living = scope.spawn(move || lives.run(&mut nodes, stop));
            for reader in &mut self.readers {
                let mut nodes = Nodes::new(urls, rng.fork(), counts);
                scope.spawn(move || reader.run(&mut nodes, stop));
            }
            // The load must end even after a panic, or the test would wait forever.
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| faults(rng)));
            stop.store(true, Ordering::SeqCst);
            for writer in writing {
                let (slowest, unanswered) = writer.join().unwrap();
                self.slowest = self.slowest.max(slowest);
                self.unanswered += unanswered;
            }
            living.join().unwrap();
            outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        self.cut += counts.cut.load(Ordering::SeqCst);
        self.torn += counts.torn.load(Ordering::SeqCst);
        outcome
    }

    /// Compares every stream on one node with the acknowledged writes.
    pub(super) fn check(&mut self, url: &str, context: &str) {
        let client = client();
        let context = format!("{context}, {url}");
        for reader in &self.readers {
            let body = check_stream(&client, url, &reader.stream, &self.writers, &context);
            assert!(
                body.starts_with(&reader.seen),
                "{context}: who followed {} was given something else",
                reader.stream
            );
        }
        self.lives.check(&client, url, &context);
    }

    /// Lets the live readers read the rest, and checks that they have seen everything once and in order.
    pub(super) fn finish(&mut self, urls: &[String], rng: &mut Rng) {
        let (client, counts) = (client(), &Counts::default());
        for reader in &mut self.readers {
            let body = check_stream(&client, &urls[0], &reader.stream, &self.writers, "at the end");
            let started = Instant::now();
            let mut nodes = Nodes::new(urls, rng.fork(), counts);
            while reader.seen.len() < body.len() {
                assert!(started.elapsed() < PATIENCE, "{} is not given whole", reader.stream);
                reader.step(&mut nodes);
            }
            assert!(
                reader.seen == body,
                "who followed {} was given something else",
                reader.stream
            );
        }
    }
}

impl Writer {
    /// Appends until told to stop; a producer stops only after a response. Returns the longest wait for a success, and the
    /// number of requests without a response.
    fn run(&mut self, nodes: &mut Nodes<'_>, stop: &AtomicBool) -> (Duration, usize) {
        let (mut slowest, mut unanswered, mut begun) = (Duration::ZERO, 0, Instant::now());
        loop {
            let is_done = self.append(nodes);
            if is_done {
                slowest = slowest.max(begun.elapsed());
                begun = Instant::now();
                // Leaves some processor time for the nodes, on a machine with two cores.
                thread::sleep(Duration::from_millis(nodes.rng.u64(1..15)));
            } else {
                unanswered += 1;
                assert!(
                    begun.elapsed() < PATIENCE,
                    "writer {} has had no answer for {PATIENCE:?}",
                    self.id
                );
                thread::sleep(Duration::from_millis(nodes.rng.u64(20..100)));
            }
            if stop.load(Ordering::SeqCst) && (is_done || !self.is_producer) {
                return (slowest, unanswered);
            }
        }
    }

    /// Appends one message. Returns whether it is certainly stored.
    fn append(&mut self, nodes: &mut Nodes<'_>) -> bool {
        let number = self.next;
        let url = format!("{}/v1/stream/{}", nodes.any(), self.stream);
        let mut request = nodes.client.post(url).header("content-type", "text/plain");
        if self.is_producer {
            request = request
                .header("producer-id", format!("writer-{}", self.id))
                .header("producer-epoch", "0")
                .header("producer-seq", number.to_string());
        } else {
            // The append may have succeeded, and a retry would be a second message. So it is never retried.
            self.next += 1;
        }
        let answer = match nodes.told(request.body(message(self.id, number)).send()) {
            Told::Answer(answer) => answer,
            Told::Refused | Told::Unknown => return false,
        };
        let status = answer.status().as_u16();
        assert!(
            matches!((status, self.is_producer), (200 | 204, true) | (204, false)),
            "writer {}, message {number}: {answer:?}",
            self.id
        );
        let offset = next_offset(&answer);
        if self.is_producer {
            self.next += 1;
        }
        if nodes.rng.u8(..) < 64 {
            self.look(nodes, &offset);
        }
        // The response to a producer's duplicate (204) has the stream's tail, not the original position.
        if !self.is_producer || status == 200 {
            self.acknowledged.insert(number, offset);
        }
        true
    }

    /// Any node that responds must show what was acknowledged before this request.
    fn look(&self, nodes: &mut Nodes<'_>, acknowledged: &str) {
        let url = format!("{}/v1/stream/{}", nodes.any(), self.stream);
        if let Told::Answer(answer) = nodes.told(nodes.client.head(&url).send()) {
            assert_eq!(answer.status(), 200, "{url}");
            let (seen, least) = (position(&next_offset(&answer)), position(acknowledged));
            assert!(seen >= least, "{url} ends at {seen}, but {least} was acknowledged");
        }
    }
}

impl Reader {
    fn run(&mut self, nodes: &mut Nodes<'_>, stop: &AtomicBool) {
        while !stop.load(Ordering::SeqCst) {
            self.step(nodes);
        }
    }

    /// Waits for new messages on any node.
    fn step(&mut self, nodes: &mut Nodes<'_>) {
        let (url, offset) = (format!("{}/v1/stream/{}", nodes.any(), self.stream), &self.offset);
        let sent = nodes.client.get(format!("{url}?offset={offset}&live=long-poll")).send();
        let Told::Answer(answer) = nodes.told(sent) else {
            thread::sleep(Duration::from_millis(50));
            return;
        };
        assert!(matches!(answer.status().as_u16(), 200 | 204), "{answer:?}");
        let next = next_offset(&answer);
        let Some(body) = nodes.whole(answer.bytes()) else {
            // The reader continues from its last offset.
            return;
        };
        assert_eq!(body.len() % MESSAGE_BYTES, 0, "{url}: a message in two parts");
        self.seen.extend_from_slice(&body);
        assert_eq!(
            position(&next),
            self.seen.len() as u64,
            "{url}: what came is not what lies before {next}"
        );
        self.offset = next;
    }
}
