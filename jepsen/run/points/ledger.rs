//! Streams that one client creates, appends to, forks, trims, closes, deletes and creates again. It repeats each write until it
//! knows the outcome, so their states are known for every moment.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Method, StatusCode};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::client::http::Whole;
use crate::client::offsets::Tags;
use crate::client::perform::position;
use crate::cluster::node::Node;
use crate::cluster::{Cluster, Error, plain};
use crate::history::{Observation, Reading};
use crate::nemesis::Stage;

const NAMES: usize = 6;
const PAUSE: Duration = Duration::from_millis(60);

/// Some messages are larger than a row.
const MAX_MESSAGE_BYTES: [usize; 4] = [20, 200, 3000, 200_000];

/// Longer than any fault.
const WRITE_LIMIT: Duration = Duration::from_secs(180);
const READ_LIMIT: Duration = Duration::from_secs(20);

/// A stream as its readers see it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct State {
    earliest: u64,
    messages: Vec<Bytes>,
    is_closed: bool,
}

impl State {
    fn position(&self, messages: usize) -> u64 {
        self.earliest
            + self.messages[..messages]
                .iter()
                .map(|message| message.len() as u64)
                .sum::<u64>()
    }

    fn tail(&self) -> u64 {
        self.position(self.messages.len())
    }
}

/// A write, and the state after it.
struct Change {
    /// From its first request until its acknowledgement.
    time: Range<SystemTime>,
    state: Option<State>,
}

#[derive(Default)]
struct Timeline {
    changes: Vec<Change>,
    incarnation: String,
    /// A create without a response may take effect much later. So its stream is never deleted.
    has_open_create: bool,
}

impl Timeline {
    fn current(&self) -> Option<&State> {
        self.changes.last()?.state.as_ref()
    }

    /// The states that the stream may have had within this time.
    fn states_during(&self, time: &Range<SystemTime>) -> impl Iterator<Item = Option<&State>> {
        let acknowledged = self.changes.partition_point(|change| change.time.end < time.start);
        let begun = self.changes.partition_point(|change| change.time.start <= time.end);
        (acknowledged..=begun).map(|count| self.changes[..count].last()?.state.as_ref())
    }
}

pub(super) struct Ledger {
    rng: fastrand::Rng,
    streams: BTreeMap<String, Timeline>,
    tags: Tags,
}

fn header(response: &Whole, name: &str) -> Option<String> {
    Some(response.head.headers.get(name)?.to_str().ok()?.to_owned())
}

/// A write that changes a stream at most once, however often it is sent.
struct Write {
    method: Method,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    state: Option<State>,
}

impl Ledger {
    pub(super) fn new(prefix: &str, seed: u64) -> Self {
        Self {
            rng: fastrand::Rng::with_seed(seed),
            tags: Tags::default(),
            streams: (0..NAMES)
                .map(|number| (format!("{prefix}-{number}"), Timeline::default()))
                .collect(),
        }
    }

    pub(super) async fn write(mut self, cluster: Arc<Cluster>, ended: watch::Receiver<bool>) -> Result<Self, Error> {
        while !*ended.borrow() {
            let Some(name) = self.rng.choice(self.streams.keys()).cloned() else {
                break;
            };
            if let Some(write) = self.choose(&name) {
                self.perform(&cluster, &name, write).await?;
            }
            sleep(PAUSE).await;
        }
        Ok(self)
    }

    fn choose(&mut self, name: &str) -> Option<Write> {
        let timeline = self.streams.get(name)?;
        let Some(mut state) = timeline.current().cloned() else {
            return Some(self.create());
        };
        let mut method = Method::POST;
        let mut headers = vec![("stream-incarnation", timeline.incarnation.clone())];
        let mut body = Bytes::new();
        match self.rng.u32(..20) {
            0 | 1 if !timeline.has_open_create => method = Method::DELETE,
            2 | 3 => {
                let count = self.rng.usize(..=state.messages.len());
                state.earliest = state.position(count);
                state.messages.drain(..count);
                headers.push(("weir-trim-before", self.tags.offset(name, state.earliest)));
            }
            _ if state.is_closed => return None,
            4 => {
                state.is_closed = true;
                headers.push(("stream-closed", "true".to_owned()));
            }
            _ => {
                let bytes = self
                    .rng
                    .choice(MAX_MESSAGE_BYTES)
                    .map_or(1, |max| self.rng.usize(1..=max));
                body = (0..bytes).map(|_| self.rng.u8(b'a'..=b'z')).collect();
                headers.push(("stream-expected-offset", self.tags.offset(name, state.tail())));
                state.messages.push(body.clone());
            }
        }
        let state = (method != Method::DELETE).then_some(state);
        Some(Write {
            method,
            headers,
            body,
            state,
        })
    }

    /// Creates an empty stream, or a fork of another one.
    fn create(&mut self) -> Write {
        let mut state = State::default();
        let mut headers = Vec::new();
        if let Some((name, source)) = self.rng.choice(&self.streams)
            && let Some(source) = source.current()
        {
            let count = self.rng.usize(..=source.messages.len());
            headers.push(("stream-forked-from", format!("/v1/stream/{name}")));
            headers.push(("stream-fork-offset", self.tags.offset(name, source.position(count))));
            state.earliest = source.earliest;
            state.messages = source.messages[..count].to_vec();
        }
        Write {
            method: Method::PUT,
            headers,
            body: Bytes::new(),
            state: Some(state),
        }
    }

    async fn perform(&mut self, cluster: &Cluster, name: &str, write: Write) -> Result<(), Error> {
        let began_at = SystemTime::now();
        let began = Instant::now();
        let headers = Vec::from_iter(write.headers.iter().map(|(name, value)| (*name, value.as_str())));
        let mut is_repeated = false;
        let response = loop {
            let node = cluster.node(self.rng.u32(1..=cluster.size()));
            match plain::send(node, write.method.clone(), name, &headers, write.body.clone()).await {
                Ok(response) if response.head.status.as_u16() < 429 => break response,
                _ if began.elapsed() > WRITE_LIMIT => {
                    return Err(Error::state(format!("no node takes a write to {name}")));
                }
                _ => is_repeated = true,
            }
            sleep(PAUSE).await;
        };
        let status = response.head.status;
        self.tags.note(&write.method, name, &response.head.headers);
        let is_create = write.method == Method::PUT;
        if is_create && status == StatusCode::CONFLICT {
            // Forks hold the name. If an earlier request is still on its way, nobody knows the stream's future.
            if is_repeated {
                self.streams.remove(name);
            }
            return Ok(());
        }
        // The precondition of a repeated write fails if an earlier request has taken effect.
        let has_taken_effect = match status.as_u16() {
            409 => position(&response.head.headers) == Ok(write.state.as_ref().map(State::tail)),
            status => matches!(status, 404 | 410 | 412),
        };
        let is_duplicate = is_repeated && !is_create && has_taken_effect;
        if !status.is_success() && !is_duplicate {
            let text = String::from_utf8_lossy(&response.body);
            return Err(Error::state(format!(
                "{} {name} {headers:?}: {status} {text}",
                write.method
            )));
        }
        let timeline = self.streams.entry(name.to_owned()).or_default();
        if is_create {
            timeline.incarnation = header(&response, "stream-incarnation").unwrap_or_default();
            timeline.has_open_create = is_repeated;
        }
        timeline.changes.push(Change {
            time: began_at..SystemTime::now(),
            state: write.state,
        });
        Ok(())
    }

    /// A node must have each stream as it was at some moment of this time.
    pub(super) async fn check(&self, stage: &Stage, node: &Node, time: Range<SystemTime>) {
        for (name, timeline) in &self.streams {
            let mut found = Err(String::new());
            let is_read = async || {
                found = read(node, name).await;
                found.is_ok()
            };
            stage.until(READ_LIMIT, is_read).await;
            let flatten = |state: &State| (state.earliest, state.messages.concat(), state.is_closed);
            let reading = match found {
                Ok(found) if timeline.states_during(&time).any(|state| state.map(flatten) == found) => Reading::Whole,
                Ok(_) => Reading::Wrong,
                Err(error) => Reading::Failed(error),
            };
            let completed_at = chrono::DateTime::<chrono::Utc>::from(time.end);
            let observation = Observation::Read {
                stream: format!("{name} at the point of {completed_at}"),
                is_stored: true,
                reading,
            };
            stage.observe(node.id, observation);
        }
    }
}

/// The earliest position, the bytes, and whether the stream is closed.
async fn read(node: &Node, name: &str) -> Result<Option<(u64, Vec<u8>, bool)>, String> {
    let head = plain::send(node, Method::HEAD, name, &[], Bytes::new()).await?;
    if matches!(head.head.status, StatusCode::NOT_FOUND | StatusCode::GONE) {
        return Ok(None);
    }
    let content = plain::read(node, name).await?;
    if content.end.is_some() || !head.head.status.is_success() {
        return Err(format!(
            "it is damaged, or its HEAD has the status {}",
            head.head.status
        ));
    }
    let earliest = header(&head, "stream-earliest-offset").and_then(|text| text.rsplit('_').next()?.parse().ok());
    Ok(Some((
        earliest.unwrap_or(0),
        content.start,
        header(&head, "stream-closed").is_some(),
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_must_have_acknowledged_changes_and_no_later_ones() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let change = |earliest| Change {
            time: at(earliest)..at(earliest + 5),
            state: Some(State {
                earliest,
                ..State::default()
            }),
        };
        let timeline = Timeline {
            changes: [10, 20, 30].map(change).into(),
            ..Timeline::default()
        };
        let during = |start, end| {
            Vec::from_iter(
                timeline
                    .states_during(&(at(start)..at(end)))
                    .map(|state| state.map(State::tail)),
            )
        };
        assert_eq!(during(1, 11), [None, Some(10)]);
        assert_eq!(during(16, 19), [Some(10)]);
        assert_eq!(during(24, 31), [Some(10), Some(20), Some(30)]);
    }
}
