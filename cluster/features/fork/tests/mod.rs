//! A single node with several groups, and a clock that tests can set.

mod copies;
mod crashes;
mod histories;
mod reads;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpListener;
use weir_budget::Client;
use weir_protocol::{
    Append, AppendError, Appended, Clock, Consistency, ContentType, Create, CreateError, CreateStreamResult, Created,
    DeleteError, Fault, ForkRequest, HeadError, Lifetime, Offset, Payload, Read, ReadError, ReadFrom, ReadResult,
    StreamName, Timestamp, WriteResult,
};
use weir_storage::{Reference, ResolvedOrigin, Retained};

use crate::features::streams::ClusterStreams;
use crate::node::{Node, NodeOptions};
use crate::replication::replicas::StorageKind;

const GROUPS: u64 = 8;
const BEGIN_MS: u64 = 1_700_000_000_000;

#[derive(Debug)]
struct TestClock {
    wall_ms: AtomicU64,
    monotonic_ms: AtomicU64,
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.wall_ms.load(Ordering::SeqCst))
    }

    fn monotonic_ms(&self) -> Option<u64> {
        Some(self.monotonic_ms.load(Ordering::SeqCst))
    }
}

struct World {
    node: Node,
    clock: Arc<TestClock>,
    dir: TempDir,
    last_fork_id: AtomicU64,
}

async fn open(dir: &Path, clock: &Arc<TestClock>) -> Node {
    let peer_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer_address = peer_listener.local_addr().unwrap().to_string();
    let options = NodeOptions {
        storage: StorageKind::Redb,
        data_dir: dir.to_owned(),
        cache_bytes: 64 << 20,
        clock: Arc::clone(clock) as Arc<dyn Clock>,
        peer_address,
        groups: GROUPS,
        replication_factor: 1,
        heartbeat: Duration::from_millis(100),
        election_timeout: Duration::from_millis(1000),
        keep_log_bytes: 1 << 20,
        ..NodeOptions::default()
    };
    let node = Node::open(options, peer_listener.into()).await.unwrap();
    for group in node.cluster_streams().router.groups() {
        while !group.host.leads() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    node
}

fn text() -> Create {
    Create {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    }
}

fn fork(source: &StreamName, offset: Option<u64>, sub_offset: u64) -> Create {
    Create {
        content_type: None,
        fork: Some(ForkRequest {
            source: source.clone(),
            offset: offset.map(|position| Offset::new(position).unwrap()),
            sub_offset,
        }),
        ..text()
    }
}

fn append(content_type: &str, messages: &[&str]) -> Append {
    let lengths = messages.iter().map(|message| u32::try_from(message.len()).unwrap());
    Append {
        content_type: Some(ContentType::parse(content_type).unwrap()),
        payload: Payload::from_parts(messages.concat().into(), lengths.collect()).unwrap(),
        close: false,
        stream_seq: None,
        producer: None,
    }
}

fn messages(result: &ReadResult) -> Vec<String> {
    let messages = result.runs.iter().flat_map(weir_protocol::Run::messages);
    messages
        .map(|message| String::from_utf8(message.to_vec()).unwrap())
        .collect()
}

/// The result of a write without a precondition.
fn plain<T, E: From<Fault>>(result: WriteResult<T, E>) -> Result<T, E> {
    result
        .map(|written| written.result)
        .map_err(weir_storage::command::unconditional)
}

impl World {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(TestClock {
            wall_ms: AtomicU64::new(BEGIN_MS),
            monotonic_ms: AtomicU64::new(0),
        });
        let node = open(dir.path(), &clock).await;
        Self {
            node,
            clock,
            dir,
            last_fork_id: AtomicU64::new(0),
        }
    }

    async fn reopen(self) -> Self {
        self.node.close().await.unwrap();
        drop(self.node);
        let node = open(self.dir.path(), &self.clock).await;
        Self { node, ..self }
    }

    fn streams(&self) -> &Arc<ClusterStreams> {
        self.node.cluster_streams()
    }

    fn pass(&self, seconds: u64) {
        self.clock.wall_ms.fetch_add(seconds * 1000, Ordering::SeqCst);
        self.clock.monotonic_ms.fetch_add(seconds * 1000, Ordering::SeqCst);
    }

    /// A name whose stream belongs to the group with this number, counted from 0.
    fn name(&self, prefix: &str, group: u64) -> StreamName {
        let groups = self.streams().router.groups();
        let wanted = groups[usize::try_from(group).unwrap()].id();
        let names = (0..10_000).map(|number| StreamName::new(&format!("{prefix}-{number}")).unwrap());
        let mut names = names.filter(|name| self.streams().router.group(name).unwrap().id() == wanted);
        names.next().unwrap()
    }

    async fn create(&self, name: &StreamName, create: Create) -> Result<Created, CreateError> {
        plain(
            self.streams()
                .create(Client::node(), name, create, Default::default())
                .await,
        )
    }

    async fn try_append(&self, name: &StreamName, append: Append) -> Result<Appended, AppendError> {
        plain(
            self.streams()
                .append(Client::node(), name, append, Default::default())
                .await,
        )
    }

    async fn try_delete(&self, name: &StreamName) -> Result<(), DeleteError> {
        plain(self.streams().delete(Client::node(), name, Default::default()).await)
    }

    async fn made(&self, name: &StreamName, create: Create) {
        let created = self.create(name, create).await.unwrap();
        assert_eq!(created.status, CreateStreamResult::Created);
    }

    async fn append(&self, name: &StreamName, messages: &[&str]) {
        self.try_append(name, append("text/plain", messages)).await.unwrap();
    }

    async fn delete(&self, name: &StreamName) {
        self.try_delete(name).await.unwrap();
    }

    async fn read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64) -> Result<ReadResult, ReadError> {
        let read = Read {
            from,
            max_bytes,
            consistency: Consistency::Linearizable,
            renews: true,
        };
        self.streams()
            .read(Client::node(), name, read)
            .await
            .map(|read| read.release().value)
    }

    async fn all(&self, name: &StreamName) -> String {
        let result = self.read(name, ReadFrom::Start, 1 << 20).await.unwrap();
        assert!(result.at_tail);
        messages(&result).concat()
    }

    async fn head(&self, name: &StreamName) -> Result<(), HeadError> {
        self.streams()
            .head(Client::node(), name, Consistency::Linearizable)
            .await
            .map(drop)
    }

    // The steps of creating a fork, so that tests can leave some out.

    async fn retain(&self, name: &StreamName, create: &Create) -> Result<Retained, CreateError> {
        let fork_id = self.last_fork_id.fetch_add(1, Ordering::SeqCst) + 1;
        let request = create.fork.clone().unwrap();
        Ok(self
            .streams()
            .forks
            .retain(Client::node(), name, create, &request, fork_id)
            .await?
            .0)
    }

    async fn adopt(&self, name: &StreamName, create: &Create, retained: &Retained) -> Result<Created, CreateError> {
        let given = ResolvedOrigin::Retained(retained.clone());
        let written = self
            .streams()
            .forks
            .create_with_origin(Client::node(), name, create.clone(), Default::default(), given)
            .await;
        written.map(|written| written.result)
    }

    /// Sends the releases in all outboxes.
    async fn settle(&self) {
        for group in self.streams().router.groups() {
            self.streams().forks.relay_outbox(&group).await.unwrap();
        }
    }

    /// Sends all releases, including those that follow from others. The node's own rounds run meanwhile. So an empty outbox
    /// may only mean that a release has moved on to a group that was checked before. But no chain here is long enough for
    /// that to happen every time.
    async fn settle_all(&self) {
        let mut quiet = 0;
        while quiet < 16 {
            self.settle().await;
            quiet = if self.outbox().await.is_empty() { quiet + 1 } else { 0 };
        }
    }

    /// Checks every reference.
    async fn reconcile(&self) {
        for group in self.streams().router.groups() {
            self.streams().forks.reconcile(&group).await.unwrap();
        }
    }

    async fn references(&self) -> Vec<Reference> {
        let mut all = Vec::new();
        for group in self.streams().router.groups() {
            let page = group
                .host
                .read_replica_store(|store| store.references(None, 10_000))
                .await
                .unwrap();
            assert_eq!(page.next, None);
            all.extend(page.references);
        }
        all
    }

    async fn outbox(&self) -> Vec<Reference> {
        let mut all = Vec::new();
        for group in self.streams().router.groups() {
            all.extend(
                group
                    .host
                    .read_replica_store(|store| store.outbox(10_000))
                    .await
                    .unwrap(),
            );
        }
        all
    }

    /// Checks that no source is retained for a fork that does not exist.
    async fn assert_no_leak(&self) {
        assert_eq!(self.outbox().await, []);
        assert_eq!(self.references().await, []);
    }
}
