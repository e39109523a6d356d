//! Records the acknowledged writes, and compares them with the server's data.

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::blocking::{Client, RequestBuilder, Response};
use weir_test_kit::requests::http;
use weir_test_kit::server::Server;
use weir_test_kit::wait::within;

/// Number of streams that the producers share.
const STREAMS: usize = 4;
/// Number of producers. Each writes to one stream.
const PRODUCERS: usize = 12;
/// Number of writers without producer headers.
const PLAIN_WRITERS: usize = 2;

/// Size of a message in bytes: long enough to be torn, and the same for all, so that offsets reveal positions.
pub(crate) const MESSAGE_BYTES: usize = 200;

/// The state of one writer.
#[derive(Debug, Clone)]
pub(crate) struct Writer {
    pub(crate) id: usize,
    pub(crate) stream: String,
    /// Whether it sends producer headers. Then it retries a write until it gets a response.
    pub(crate) is_producer: bool,
    /// The number of the next message, which is also the producer's sequence number.
    pub(crate) next: u64,
    /// Each acknowledged message, with the offset in the response: the stream's tail after the message.
    pub(crate) acknowledged: BTreeMap<u64, String>,
}

/// The state of a stream that is repeatedly created, closed and deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    Absent,
    Open,
    Closed,
}

/// A stream's state, as known from the responses.
#[derive(Debug, Clone)]
pub(super) struct Churned {
    pub(super) stream: String,
    pub(super) known: Life,
    /// The intended state of a request without a response. The stream is either in this state or still in `known`.
    pub(super) wanted: Option<Life>,
    pub(super) answers: usize,
}

/// All acknowledged writes.
#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) writers: Vec<Writer>,
    pub(super) churned: Churned,
}

/// A message: its writer, its number, and padding that reveals a torn write.
pub(crate) fn message(writer: usize, number: u64) -> String {
    let head = format!("{writer:04}:{number:010}:");
    format!("{head}{:.<width$}\n", "", width = MESSAGE_BYTES - head.len() - 1)
}

fn parse(bytes: &[u8]) -> Option<(usize, u64)> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut parts = text.split(':');
    let (writer, number) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    (message(writer, number) == text).then_some((writer, number))
}

impl Ledger {
    /// Creates the streams.
    pub(super) fn create(weir: &Server) -> Self {
        let client = http().build().unwrap();
        for stream in 0..STREAMS {
            let url = weir.stream_url(&format!("crash/{stream}"));
            let created = client.put(url).header("content-type", "text/plain").send().unwrap();
            assert_eq!(created.status(), 201);
        }
        let writers =
            (0..PRODUCERS + PLAIN_WRITERS).map(|id| Writer::new(id, format!("crash/{}", id % STREAMS), id < PRODUCERS));
        let churned = Churned {
            stream: "crash/churned".to_owned(),
            known: Life::Absent,
            wanted: None,
            answers: 0,
        };
        Self {
            writers: writers.collect(),
            churned,
        }
    }

    /// Number of successful writes.
    pub(super) fn acknowledged(&self) -> usize {
        self.writers
            .iter()
            .map(|writer| writer.acknowledged.len())
            .sum::<usize>()
            + self.churned.answers
    }

    /// Compares every stream with the acknowledged writes.
    pub(super) fn check(&mut self, weir: &Server, round: usize) {
        let client = http().build().unwrap();
        let context = format!("round {round}");
        for stream in 0..STREAMS {
            check_stream(&client, &weir.url, &format!("crash/{stream}"), &self.writers, &context);
        }
        self.churned.check(&client, weir, round);
    }
}

/// Time limit for a cluster to elect a leader, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// Sends a request, and again while there is no leader to answer it: a busy machine may have an election at any time.
pub(crate) fn answer(request: impl Fn() -> RequestBuilder) -> Response {
    within(PATIENCE, "there is a leader", || {
        let answer = request().send().unwrap();
        if answer.status() == 503 {
            Err(format!("{answer:?}"))
        } else {
            Ok(answer)
        }
    })
}

/// Compares a stream on the server at `url` with its writers' acknowledged messages.
pub(crate) fn check_stream(client: &Client, url: &str, name: &str, writers: &[Writer], context: &str) -> Vec<u8> {
    let body = read_all(client, url, name);
    let found = messages(&body, name, context);
    for writer in writers.iter().filter(|writer| writer.stream == name) {
        writer.check(&found, context);
    }
    body
}

/// Reads a whole stream, page by page.
pub(crate) fn read_all(client: &Client, url: &str, name: &str) -> Vec<u8> {
    let (mut offset, mut body) = ("-1".to_owned(), Vec::new());
    loop {
        let answer = answer(|| client.get(format!("{url}/v1/stream/{name}?offset={offset}")));
        assert_eq!(answer.status(), 200, "{name} on {url}");
        offset = answer.headers()["stream-next-offset"].to_str().unwrap().to_owned();
        let is_last = answer.headers().contains_key("stream-up-to-date");
        body.extend_from_slice(&answer.bytes().unwrap());
        if is_last {
            return body;
        }
    }
}

/// The messages in a stream, each with its number and the position of its end. None may be torn.
fn messages(body: &[u8], name: &str, context: &str) -> Vec<(usize, u64, u64)> {
    let mut position = 0;
    let whole = body.chunks(MESSAGE_BYTES).map(|bytes| {
        position += bytes.len() as u64;
        let Some((writer, number)) = parse(bytes) else {
            panic!(
                "{context}: {name} has a torn message before {position}: {:?}",
                String::from_utf8_lossy(bytes)
            );
        };
        (writer, number, position)
    });
    whole.collect()
}

impl Writer {
    pub(crate) fn new(id: usize, stream: String, is_producer: bool) -> Self {
        Self {
            id,
            stream,
            is_producer,
            next: 0,
            acknowledged: BTreeMap::new(),
        }
    }

    /// Each acknowledged message is there once, at the position from its response, and in the order of writing. The only
    /// other messages are those without a response.
    fn check(&self, found: &[(usize, u64, u64)], context: &str) {
        let mine: Vec<_> = found.iter().filter(|(writer, _, _)| *writer == self.id).collect();
        let context = format!("{context}, writer {} in {}", self.id, self.stream);
        for pair in mine.windows(2) {
            assert!(
                pair[0].1 < pair[1].1,
                "{context}: {} comes before {}",
                pair[0].1,
                pair[1].1
            );
        }
        let places: BTreeMap<u64, u64> = mine.iter().map(|(_, number, end)| (*number, *end)).collect();
        for (number, offset) in &self.acknowledged {
            let end = places
                .get(number)
                .unwrap_or_else(|| panic!("{context}: acknowledged message {number} is lost"));
            assert!(
                offset.ends_with(&format!("_{end:016}")),
                "{context}: message {number} is not where its answer said"
            );
        }
        let last = places.keys().last().copied();
        assert!(last <= Some(self.next), "{context}: {last:?} was never sent");
        if self.is_producer {
            // There is no gap, because a producer continues only after a response.
            assert_eq!(
                places.len() as u64,
                last.map_or(0, |last| last + 1),
                "{context}: there is a gap"
            );
            assert!(
                places.len() as u64 >= self.next,
                "{context}: {} were answered, {last:?} is the last",
                self.next
            );
        }
    }
}

impl Churned {
    fn check(&mut self, client: &Client, weir: &Server, round: usize) {
        let head = answer(|| client.head(weir.stream_url(&self.stream)));
        let is_closed = head.headers().contains_key("stream-closed");
        let found = match (head.status().as_u16(), is_closed) {
            (404, _) => Life::Absent,
            (200, false) => Life::Open,
            (200, true) => Life::Closed,
            other => panic!("round {round}: {} answers {other:?}", self.stream),
        };
        let is_allowed = found == self.known || Some(found) == self.wanted;
        assert!(is_allowed, "round {round}: {} is {found:?}, but {self:?}", self.stream);
        let body = if found == Life::Absent {
            Vec::new()
        } else {
            read_all(client, &weir.url, &self.stream)
        };
        let expected = if found == Life::Closed { "first+last" } else { "first" };
        assert!(
            found == Life::Absent || body == expected.as_bytes(),
            "round {round}: {found:?} with {body:?}"
        );
        (self.known, self.wanted) = (found, None);
    }
}
