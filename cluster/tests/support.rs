//! Opens nodes inside the test's process, and calls them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::net::TcpListener;
use weir_budget::Client;
use weir_cluster::{Node, NodeOptions, StorageKind};
use weir_protocol::{
    Append, Appended, Clock, Consistency, ContentType, Create, Lifetime, Payload, ProducerHeaders, Read, ReadFrom,
    StreamName, Timestamp, WriteOptions,
};
use weir_test_kit::paths::scratch_on_tmpfs;
use weir_test_kit::ports::port;
use weir_test_kit::wait::{IN_PROCESS_PATIENCE, eventually_async};

use crate::alarms::Alarms;

/// A clock that only the test moves.
#[derive(Default)]
pub(crate) struct Still(AtomicU64);

impl Still {
    pub(crate) fn pass_seconds(&self, seconds: u64) {
        self.0.fetch_add(seconds * 1000, Ordering::Relaxed);
    }
}

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(1_797_580_800_000 + self.0.load(Ordering::Relaxed))
    }

    fn monotonic_ms(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed))
    }
}

/// A node's data directory and address, whether or not it runs. Dropping it fails a test that has raised [`Alarms`].
pub(crate) struct Place {
    pub(crate) dir: TempDir,
    pub(crate) address: String,
    listener: Option<TcpListener>,
    alarms: Arc<Alarms>,
}

impl Drop for Place {
    fn drop(&mut self) {
        // The directory goes next, under tasks that may still run.
        self.alarms.expect_damage();
        let raised = self.alarms.take();
        assert!(
            raised.is_empty() || std::thread::panicking(),
            "false alarms: {raised:#?}"
        );
    }
}

impl Place {
    pub(crate) async fn new() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port())).await.unwrap();
        Self {
            dir: tempfile::tempdir().unwrap(),
            address: listener.local_addr().unwrap().to_string(),
            listener: Some(listener),
            alarms: Alarms::of_this_test(),
        }
    }

    /// Moves an unused place to a tmpfs, if there is a large one. On the disk that other tests write to, a sync can take a second.
    pub(crate) fn use_tmpfs(&mut self) {
        self.dir = scratch_on_tmpfs();
    }

    /// The node is about to be lost.
    pub(crate) fn expect_errors(&self) {
        self.alarms.expect_errors();
    }

    /// The node is about to open files that it must not use.
    pub(crate) fn expect_damage(&self) {
        self.alarms.expect_damage();
    }

    /// Keeps the address, with an empty disk.
    pub(crate) fn wipe(&mut self) {
        self.alarms.expect_errors();
        self.dir = tempfile::tempdir().unwrap();
    }

    /// Keeps the disk, at another address.
    pub(crate) async fn move_away(&mut self) {
        let listener = TcpListener::bind(("127.0.0.1", port())).await.unwrap();
        self.address = listener.local_addr().unwrap().to_string();
        self.listener = Some(listener);
    }

    async fn listener(&mut self) -> TcpListener {
        if let Some(listener) = self.listener.take() {
            return listener;
        }
        // The previous node may take a moment to close it.
        eventually_async("the node's port is free", || TcpListener::bind(&self.address)).await
    }

    /// Waits until another node connects to this unused place, and closes that connection.
    pub(crate) async fn refuse_one_peer(&self) {
        let accepted = tokio::time::timeout(IN_PROCESS_PATIENCE, self.listener.as_ref().unwrap().accept());
        accepted.await.expect("a node connects").unwrap();
    }

    /// Opens the node.
    pub(crate) async fn open(&mut self, wish: impl FnOnce(&mut NodeOptions)) -> Result<Node, weir_cluster::OpenError> {
        let mut options = options(self.dir.path(), &self.address);
        wish(&mut options);
        Node::open(options, self.listener().await.into()).await
    }

    /// Opens a node that chooses its groups itself, and splits those whose stores exceed this size.
    pub(crate) async fn open_automatic(&mut self, max_group_bytes: u64, wish: impl FnOnce(&mut NodeOptions)) -> Node {
        let opened = self.open(|options| {
            wish(options);
            (options.splits.chooses_groups, options.splits.max_group_bytes) = (true, max_group_bytes);
        });
        opened.await.unwrap()
    }

    pub(crate) async fn open_with_memory(&mut self, bytes: u64) -> Node {
        let opened = self.open(|options| options.memory = weir_cluster::MemoryBudget::new(bytes));
        opened.await.unwrap()
    }

    /// Opens a node that has these lists as `nodes` and `discover`. One that is not in `nodes` joins them, as in a server.
    pub(crate) async fn open_discovering(&mut self, nodes: &[String], discover: &[String]) -> Node {
        let opened = self.open(|options| {
            (options.nodes, options.discover) = (nodes.to_vec(), discover.to_vec());
            if !nodes.contains(&options.peer_address) {
                options.join = nodes.to_vec();
            }
        });
        opened.await.unwrap()
    }
}

fn options(dir: &Path, address: &str) -> NodeOptions {
    NodeOptions {
        storage: StorageKind::Redb,
        data_dir: dir.to_owned(),
        peer_address: address.to_owned(),
        client_address: "127.0.0.1:1".to_owned(),
        admin_address: "127.0.0.1:1".to_owned(),
        groups: 3,
        heartbeat: Duration::from_millis(200),
        ..NodeOptions::default()
    }
}

/// Creates places, and returns them with all their addresses.
pub(crate) async fn places(count: usize) -> (Vec<Place>, Vec<String>) {
    let mut places = Vec::new();
    for _ in 0..count {
        places.push(Place::new().await);
    }
    let addresses = places.iter().map(|place| place.address.clone()).collect();
    (places, addresses)
}

/// A cluster of three nodes where each group is on one of them.
pub(crate) async fn scattered() -> (Vec<Place>, Vec<Node>) {
    scattered_with(&|_| {}).await
}

pub(crate) async fn scattered_with(wish: &dyn Fn(&mut NodeOptions)) -> (Vec<Place>, Vec<Node>) {
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| {
        let addresses = addresses.clone();
        place.open(move |options| {
            options.nodes = addresses;
            options.replication_factor = 1;
            options.groups = 6;
            wish(options);
        })
    });
    let opened = futures_util::future::join_all(opened).await;
    let nodes: Vec<Node> = opened.into_iter().map(Result::unwrap).collect();
    until_led(&nodes[0]).await;
    (places, nodes)
}

/// A cluster of three nodes that survives the loss of any one.
pub(crate) async fn three() -> (Vec<Place>, Vec<Node>) {
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| {
        let addresses = addresses.clone();
        place.open(move |options| options.nodes = addresses)
    });
    let nodes = futures_util::future::join_all(opened).await;
    let nodes: Vec<Node> = nodes.into_iter().map(Result::unwrap).collect();
    eventually_async("all three vote in the meta group", || async {
        nodes[0]
            .admin()
            .overview
            .nodes()
            .iter()
            .filter(|node| node.votes_in_meta_group)
            .count()
            == 3
    })
    .await;
    (places, nodes)
}

pub(crate) fn name(text: &str) -> StreamName {
    StreamName::new(text).unwrap()
}

pub(crate) fn create_text() -> Create {
    Create {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    }
}

pub(crate) fn append_text(text: &str) -> Append {
    Append {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        payload: Payload::single(Bytes::copy_from_slice(text.as_bytes())).unwrap(),
        close: false,
        stream_seq: None,
        producer: None,
    }
}

pub(crate) fn append_by(producer: &str, seq: u64, text: &str) -> Append {
    Append {
        producer: Some(ProducerHeaders {
            id: producer.into(),
            epoch: 0,
            seq,
        }),
        ..append_text(text)
    }
}

/// Reads a whole stream.
pub(crate) async fn read_all(node: &Node, stream: &str, consistency: Consistency) -> String {
    let (mut from, mut text) = (ReadFrom::Start, Vec::new());
    loop {
        let read = Read {
            from,
            max_bytes: 1 << 20,
            consistency,
            renews: false,
        };
        let result = node.streams().read(Client::node(), &name(stream), read).await.unwrap();
        result.runs.iter().for_each(|run| text.extend_from_slice(&run.payload));
        if result.at_tail {
            return String::from_utf8(text).unwrap();
        }
        from = ReadFrom::At(result.next_offset);
    }
}

pub(crate) async fn append(node: &Node, stream: &str, text: &str) -> Appended {
    node.streams()
        .append(
            Client::node(),
            &name(stream),
            append_text(text),
            WriteOptions::default(),
        )
        .await
        .unwrap()
        .result
}

/// Checks that all replicas of a group have the same state at the same position. Every test with several nodes should end
/// with this, for all nodes in use.
pub(crate) async fn replicas_are_equal(nodes: &[Node]) {
    let groups = nodes[0].admin().overview.groups().await;
    for group in std::iter::once(0).chain(groups.iter().map(|group| group.id)) {
        eventually_async("all replicas of a group are at the same index", || async {
            // This node's state may still have a move that is finished.
            let groups = nodes[0].admin().overview.groups().await;
            let placed = groups.iter().find(|known| known.id == group);
            let replicas = placed.map_or(nodes.len(), |known| known.replicas.len());
            let mut states = Vec::new();
            for node in nodes {
                states.extend(node.admin().local.state_hash(group).await.ok());
            }
            let hashes: BTreeMap<_, _> = states.iter().map(|state| (state.applied, &state.hash)).collect();
            for state in &states {
                assert_eq!(
                    *hashes[&state.applied], state.hash,
                    "group {group} on node {} at {}",
                    state.node, state.applied
                );
            }
            if states.len() == replicas && hashes.len() == 1 {
                return Ok(());
            }
            Err(format!("{replicas} replicas, {states:?}, {groups:?}"))
        })
        .await;
    }
}

/// Waits until every group has a leader.
pub(crate) async fn until_led(node: &Node) {
    eventually_async("every group has a leader", || async {
        node.admin()
            .overview
            .groups()
            .await
            .iter()
            .all(|group| group.leader.is_some())
    })
    .await;
}
