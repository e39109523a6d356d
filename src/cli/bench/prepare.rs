//! Creates and fills streams before the measurement.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::client::{Failed, connect, unreachable_at};
use super::connection::Connection;
use super::corpus::Corpus;
use super::error::BenchError;
use super::names::Names;
use super::options::Options;
use super::target::{self, Target};

/// How many connections create or fill streams.
const CONNECTIONS: u64 = 32;
const BUFFER_BYTES: usize = 16 * 1024;

/// A server that has just started may not have a leader yet.
const ATTEMPTS: u32 = 50;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A stream of the run.
#[derive(Debug, Clone)]
pub(super) struct Stream {
    /// The stream's path on the server.
    pub(super) path: String,
    /// The offset at which this run's messages begin. An earlier run may have had the same prefix.
    pub(super) start: String,
    /// The leader's node, if the target accepts writes only there.
    pub(super) leader: Option<usize>,
}

/// The nodes and the streams of a run.
#[derive(Debug)]
pub(super) struct Streams {
    /// Host and port of each node.
    pub(super) addresses: Vec<String>,
    pub(super) streams: Vec<Stream>,
}

impl Streams {
    /// The node for a client, and the streams that it can write to there: all of them, or only the streams
    /// that this node leads.
    pub(super) fn share(&self, client: usize) -> (usize, Vec<usize>) {
        let all = 0..self.streams.len();
        match self.streams[client % self.streams.len()].leader {
            None => (client % self.addresses.len(), all.collect()),
            Some(node) => {
                let led = all.filter(|stream| self.streams[*stream].leader == Some(node));
                (node, led.collect())
            }
        }
    }

    /// The node and the stream for a reader. The node is the stream's leader if the target accepts writes only there.
    pub(super) fn reader(&self, client: usize) -> (String, Stream) {
        let stream = &self.streams[client % self.streams.len()];
        let node = stream.leader.unwrap_or(client % self.addresses.len());
        (self.addresses[node].clone(), stream.clone())
    }
}

/// Creates `count` streams.
///
/// # Errors
/// When a server does not respond or refuses.
pub(super) fn streams(options: &Options, count: u64, content_type: &str) -> Result<Streams, BenchError> {
    let addresses = options.addresses()?;
    let creator = Arc::new(Creator {
        target: options.target,
        names: options.names(),
        content_type: content_type.to_owned(),
        count,
        next: AtomicU64::new(0),
        addresses: addresses.clone(),
    });
    let runtime = Builder::new_current_thread().enable_all().build();
    let result = runtime.map_err(BenchError::Thread)?.block_on(async {
        let connections = 0..CONNECTIONS.min(count);
        let mut tasks: JoinSet<_> = connections
            .map(|index| create_share(Arc::clone(&creator), index))
            .collect();
        let mut created = Vec::new();
        while let Some(joined) = tasks.join_next().await {
            let share = joined.map_err(|_| BenchError::ThreadFailed)??;
            created.extend(share);
        }
        Ok::<_, BenchError>(created)
    });
    let mut created = result?;
    created.sort_by_key(|(number, _)| *number);
    let streams = created.into_iter().map(|(_, stream)| stream).collect();
    Ok(Streams { addresses, streams })
}

struct Creator {
    target: Target,
    names: Names,
    content_type: String,
    count: u64,
    next: AtomicU64,
    addresses: Vec<String>,
}

async fn create_share(creator: Arc<Creator>, index: u64) -> Result<Vec<(u64, Stream)>, BenchError> {
    let nodes = creator.addresses.len();
    let mut connections: Vec<Option<Connection>> = (0..nodes).map(|_| None).collect();
    let mut created = Vec::new();
    // Begins with any node.
    let mut node = usize::try_from(index).unwrap_or(0) % nodes;
    loop {
        let number = creator.next.fetch_add(1, Ordering::Relaxed);
        if number >= creator.count {
            return Ok(created);
        }
        let path = creator.names.path(number);
        let (creating_node, start) = creator.create(&path, node, &mut connections).await?;
        node = creating_node;
        let leader = (creator.target == Target::Ursula).then_some(node);
        created.push((number, Stream { path, start, leader }));
    }
}

impl Creator {
    /// Creates a stream, trying `node` first. Returns the node that created it, and the offset to read from.
    async fn create(
        &self,
        path: &str,
        mut node: usize,
        connections: &mut [Option<Connection>],
    ) -> Result<(usize, String), BenchError> {
        let mut last_response = String::new();
        for _ in 0..ATTEMPTS {
            match self.try_create(path, node, &mut connections[node]).await {
                Ok(CreateOutcome::Created { start }) => return Ok((node, start)),
                Ok(CreateOutcome::Redirected(other)) => {
                    node = other;
                    "307".clone_into(&mut last_response);
                    continue;
                }
                Ok(CreateOutcome::Retry(status)) => last_response = status.to_string(),
                Ok(CreateOutcome::Refused(status)) => {
                    last_response = status.to_string();
                    break;
                }
                Err(failed @ Failed::Connect(_)) => return Err(unreachable_at(&self.addresses[node], &failed)),
                Err(failed) => {
                    connections[node] = None;
                    last_response = failed.name().into_owned();
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Err(BenchError::Prepare {
            what: format!("{path} cannot be created"),
            response: last_response,
        })
    }

    async fn try_create(
        &self,
        path: &str,
        node: usize,
        connection: &mut Option<Connection>,
    ) -> Result<CreateOutcome, Failed> {
        let address = &self.addresses[node];
        let connected = match connection {
            Some(connected) => connected,
            None => connection.insert(connect(address, BUFFER_BYTES).await?),
        };
        let request = target::request_with_body("PUT", address, path, &self.content_type, b"");
        let mut location = None;
        let mut headers = target::ReadHeaders::default();
        let on_header = |name: &str, value: &[u8]| {
            headers.read_header(name, value);
            if name.eq_ignore_ascii_case("location") {
                location = Some(String::from_utf8_lossy(value).into_owned());
            }
        };
        let head = connected.exchange(&request, on_header, |_| {}).await?;
        if head.closes {
            *connection = None;
        }
        Ok(match head.status {
            200 | 201 => CreateOutcome::Created {
                start: headers.next_offset.unwrap_or_else(|| "-1".to_owned()),
            },
            307 => {
                let other = location.and_then(|location| self.node_of(&location));
                other.map_or(CreateOutcome::Refused(307), CreateOutcome::Redirected)
            }
            429 | 500.. => CreateOutcome::Retry(head.status),
            status => CreateOutcome::Refused(status),
        })
    }

    /// The node in a redirect.
    fn node_of(&self, location: &str) -> Option<usize> {
        let rest = location.strip_prefix("http://")?;
        let authority = rest.split('/').next()?;
        self.addresses.iter().position(|address| address == authority)
    }
}

/// Fills each stream with `stream_bytes`, in copies of `message`; the last one may be shorter.
///
/// # Errors
/// When a server does not respond or refuses.
pub(super) fn fill(
    streams: &Streams,
    stream_bytes: u64,
    corpus: &Arc<Corpus>,
    content_type: &str,
) -> Result<(), BenchError> {
    let mut waiting = (0..streams.streams.len()).map(|stream| Filler {
        address: streams.addresses[streams.streams[stream].leader.unwrap_or(0)].clone(),
        path: streams.streams[stream].path.clone(),
        stream_bytes,
        corpus: Arc::clone(corpus),
        content_type: content_type.to_owned(),
    });
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(BenchError::Thread)?.block_on(async {
        let mut fillers: JoinSet<_> = (0..CONNECTIONS)
            .map_while(|_| waiting.next())
            .map(Filler::run)
            .collect();
        while let Some(ended) = fillers.join_next().await {
            ended.map_err(|_| BenchError::ThreadFailed)??;
            if let Some(filler) = waiting.next() {
                fillers.spawn(filler.run());
            }
        }
        Ok(())
    })
}

struct Filler {
    address: String,
    path: String,
    stream_bytes: u64,
    corpus: Arc<Corpus>,
    content_type: String,
}

impl Filler {
    async fn run(self) -> Result<(), BenchError> {
        let refused = |failed: Failed| BenchError::Prepare {
            what: format!("{} cannot be filled", self.path),
            response: failed.name().into_owned(),
        };
        let mut connection = connect(&self.address, BUFFER_BYTES).await.map_err(refused)?;
        let mut left = self.stream_bytes;
        while left > 0 {
            let message = self.corpus.message();
            let bytes = usize::try_from(left).unwrap_or(usize::MAX).min(message.len());
            let body = &message[..bytes];
            let request = target::request_with_body("POST", &self.address, &self.path, &self.content_type, body);
            let response = connection.exchange(&request, |_, _| {}, |_| {}).await;
            let head = response.map_err(|broken| refused(broken.into()))?;
            head.expect(&[200, 204], 0).map_err(refused)?;
            left -= bytes as u64;
        }
        Ok(())
    }
}

enum CreateOutcome {
    Created { start: String },
    Redirected(usize),
    Retry(u16),
    Refused(u16),
}
