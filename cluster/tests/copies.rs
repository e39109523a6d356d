//! A short absence costs no copy, and a copy waits until it fits.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use weir_budget::Client;
use weir_cluster::meta::{Command, NodeId};
use weir_cluster::{AdminError, Node, RepairOptions};
use weir_journal::{Capacity, Disk, DiskFile, Metadata, RealDisk};
use weir_protocol::{Consistency, WriteOptions};
use weir_storage::{RealFiles, SparseFile, StoreFiles};
use weir_test_kit::noise;
use weir_test_kit::raft_log::purges_entry;
use weir_test_kit::wait::eventually_async;

use crate::alarms::Alarms;
use crate::support::{Place, append, create_text, name, places, read_all, replicas_are_equal};

const MIB: u64 = 1 << 20;

/// A node with less free space counts as full.
const PLENTY_BYTES: u64 = 448 * MIB;

/// A large disk whose free space the test sets. Only unfinished copies take from it.
#[derive(Default)]
struct Volume {
    free_bytes: AtomicU64,
    /// What each file seems to take besides its data.
    padding_bytes: AtomicU64,
}

impl Volume {
    fn set_room(&self, bytes: u64) {
        self.set_free(PLENTY_BYTES + bytes);
    }

    fn set_free(&self, bytes: u64) {
        self.free_bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Disk for Volume {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.remove_dir(dir)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let mut metadata = RealDisk.metadata(path)?;
        metadata.allocated_bytes += self.padding_bytes.load(Ordering::Relaxed);
        Ok(metadata)
    }

    fn capacity(&self, dir: &Path) -> io::Result<Capacity> {
        let mut capacity = RealDisk.capacity(dir)?;
        capacity.total_bytes = 100 << 30;
        let copies = copy_path(dir).and_then(|path| path.metadata().ok());
        let copy_bytes = copies.map_or(0, |copy| copy.len());
        capacity.free_bytes = self.free_bytes.load(Ordering::Relaxed).saturating_sub(copy_bytes);
        Ok(capacity)
    }
}

/// Where the node with this data directory puts the copy of its one replica.
fn copy_path(dir: &Path) -> Option<PathBuf> {
    let replica = dir.join("groups").read_dir().ok()?.next()?.ok()?;
    Some(replica.path().join("streams.rebuild"))
}

/// The files of all nodes. Once the quota is set, the first node that begins a copy cannot write any.
#[derive(Debug, Default)]
struct Quota {
    is_set: AtomicBool,
    groups_dir: OnceLock<PathBuf>,
}

impl StoreFiles for Quota {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn redb::StorageBackend>> {
        let is_limited = self.is_set.load(Ordering::Relaxed) && path.ends_with("streams.rebuild");
        if is_limited && path.starts_with(self.groups_dir.get_or_init(|| path.ancestors().nth(2).unwrap().into())) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        RealFiles.open(path)
    }

    fn open_sparse(&self, path: &Path) -> io::Result<Option<Box<dyn SparseFile>>> {
        RealFiles.open_sparse(path)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove(path)
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        RealFiles.sync(path)
    }

    fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFiles.replace(from, to)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        RealFiles.free_bytes(dir)
    }
}

/// One group with a short log, on nodes that keep more for an absent member.
struct Cluster {
    places: Vec<Place>,
    addresses: Vec<String>,
    volumes: Vec<Arc<Volume>>,
    quota: Arc<Quota>,
}

async fn open(place: &mut Place, addresses: &[String], volume: &Arc<Volume>, quota: &Arc<Quota>) -> Node {
    let opened = place.open(|options| {
        options.nodes = addresses.to_vec();
        options.groups = 1;
        options.keep_log_bytes = 64 * 1024;
        options.platform.disk = Arc::clone(volume) as Arc<dyn Disk>;
        options.platform.files = Arc::clone(quota) as Arc<dyn StoreFiles>;
        options.always_keeps_log_for_members = true;
    });
    opened.await.unwrap()
}

impl Cluster {
    /// Stores 8 MiB in the stream `old`, and waits until no log has them any longer.
    async fn start(count: usize) -> (Self, Vec<Node>) {
        let (mut places, addresses) = places(count).await;
        let alarms = Alarms::of_this_test();
        alarms.record_raft_lines();
        let volumes = Vec::from_iter((0..count).map(|_| Arc::new(Volume::default())));
        volumes.iter().for_each(|volume| volume.set_free(50 << 30));
        let quota = Arc::default();
        let opened = places.iter_mut().zip(&volumes);
        let nodes = join_all(opened.map(|(place, volume)| open(place, &addresses, volume, &quota))).await;
        until_settled(&nodes[0]).await;
        nodes[0]
            .streams()
            .create(Client::node(), &name("old"), create_text(), WriteOptions::default())
            .await
            .unwrap();
        for _ in 0..16 {
            append(&nodes[0], "old", &noise("old", MIB as usize / 2)).await;
        }
        let last_old = hosts(&nodes).map(|node| extent(node).0).max().unwrap();
        // A log is purged only up to a checkpoint, and only once a later one exists.
        nodes[0]
            .streams()
            .create(Client::node(), &name("new"), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append_beyond_usual_log(&nodes).await;
        eventually_async("all have purged the old data", || async {
            alarms.count_raft_lines(|line| purges_entry(line, last_old)) == 3
        })
        .await;
        let cluster = Self {
            places,
            addresses,
            volumes,
            quota,
        };
        (cluster, nodes)
    }

    async fn reopen(&mut self, number: usize) -> Node {
        open(
            &mut self.places[number],
            &self.addresses,
            &self.volumes[number],
            &self.quota,
        )
        .await
    }
}

async fn until_settled(node: &Node) {
    eventually_async("the cluster is settled", || async {
        node.admin().overview.status().await.settled
    })
    .await;
}

async fn until_disk_is_blamed(node: &Node) {
    eventually_async("the node says that its disk is full", || async {
        node.admin()
            .local
            .why_not_ready()
            .is_some_and(|reason| reason.contains("behind because the disk is full"))
    })
    .await;
}

/// The index of the node's last entry, and the size of its store.
fn extent(node: &Node) -> (u64, u64) {
    let report = node.admin().local.report();
    (report.replicas[1].last_log, report.stores.live_bytes)
}

/// The nodes that have a replica of the group.
fn hosts(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    nodes
        .iter()
        .filter(|node| node.admin().local.report().replicas.len() > 1)
}

/// Appends more than the usual log to the stream `new`, and waits until the replicas have made checkpoints of it.
async fn append_beyond_usual_log(nodes: &[Node]) {
    let text = noise("new", 100_000);
    for _ in 0..3 {
        let before = Vec::from_iter(hosts(nodes).map(|node| extent(node).1));
        append(&nodes[0], "new", &text).await;
        eventually_async("the stores have grown", || async {
            hosts(nodes).zip(&before).all(|(node, bytes)| extent(node).1 != *bytes)
        })
        .await;
    }
}

/// Closes the last of three nodes, and appends until it needs a copy.
async fn leave_last_node_behind(nodes: &mut Vec<Node>) {
    let alarms = Alarms::of_this_test();
    nodes.pop().unwrap().close().await.unwrap();
    let (last_old, _) = extent(&nodes[0]);
    let text = noise("old", MIB as usize);
    eventually_async("a copy is cheaper than the log", || async {
        append(&nodes[0], "old", &text).await;
        alarms.count_raft_lines(|line| purges_entry(line, last_old + 2)) == 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn short_absence_costs_no_copy_even_under_a_new_leader() {
    let (mut cluster, mut nodes) = Cluster::start(3).await;
    let alarms = Alarms::of_this_test();
    let (last_present, _) = extent(&nodes[0]);
    let leader = nodes[0].admin().overview.groups().await[0].leader_node.unwrap() as usize - 1;
    nodes.remove(leader).close().await.unwrap();
    append_beyond_usual_log(&nodes).await;
    nodes.push(cluster.reopen(leader).await);
    eventually_async("the node has everything", || async {
        read_all(&nodes[2], "new", Consistency::Eventual).await == noise("new", 100_000).repeat(6)
    })
    .await;
    replicas_are_equal(&nodes).await;
    assert_eq!(alarms.copies(), 0);
    eventually_async("nobody keeps the log any longer", || async {
        alarms.count_raft_lines(|line| purges_entry(line, last_present + 1)) == 3
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_fits_nowhere_waits_and_writes_go_on() {
    let (cluster, mut nodes) = Cluster::start(4).await;
    let admin = nodes[0].admin();
    let is_host = |node: &usize| admin.overview.nodes()[*node].replicas > 0;
    let spare = (0..4).find(|node| !is_host(node)).unwrap();
    let dead = (1..4).rfind(is_host).unwrap();
    cluster.volumes[spare].set_room(MIB);

    let refused = admin
        .control
        .execute(Command::SetDraining(NodeId(dead as u64 + 1)))
        .await;
    let Err(AdminError::Impossible(refusal)) = refused else {
        panic!("{refused:?}");
    };
    assert!(
        refusal.contains("would not fit") && refusal.contains("group 1"),
        "{refusal}"
    );
    assert_eq!(admin.overview.nodes()[dead].state, "active");

    nodes.remove(dead).close().await.unwrap();
    let options = RepairOptions {
        replace_after: Duration::from_secs(3),
        ..RepairOptions::default()
    };
    nodes.iter().for_each(|node| node.configure_repairs(options));
    eventually_async("the replica waits for room", || async {
        let status = admin.overview.status().await;
        let mut warnings = status.warnings.iter();
        !status.settled && warnings.any(|warning| warning.contains("replicas wait for room"))
    })
    .await;
    assert_eq!(admin.local.repair_report().groups_without_room, 1);
    append(&nodes[0], "old", "!").await;
    assert_eq!(admin.overview.nodes()[spare].replicas, 0);

    cluster.volumes[spare].set_room(100 * MIB);
    eventually_async("the replica has moved", || async {
        assert!(nodes.iter().all(|node| node.admin().local.is_ready()));
        admin.overview.nodes()[dead].replicas == 0 && admin.overview.status().await.settled
    })
    .await;
    assert_eq!(admin.local.repair_report().groups_without_room, 0);
    assert_eq!(Alarms::of_this_test().copies(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_that_meets_a_quota_goes_to_another_node() {
    let (cluster, mut nodes) = Cluster::start(5).await;
    let dead = (1..5)
        .rfind(|node| nodes[0].admin().overview.nodes()[*node].replicas > 0)
        .unwrap();
    cluster.quota.is_set.store(true, Ordering::Relaxed);
    nodes.remove(dead).close().await.unwrap();
    let options = RepairOptions {
        replace_after: Duration::from_secs(3),
        ..RepairOptions::default()
    };
    nodes.iter().for_each(|node| node.configure_repairs(options));
    eventually_async("a copy meets the quota", || async {
        cluster.quota.groups_dir.get().is_some()
    })
    .await;
    eventually_async("another node has the whole store", || async {
        hosts(&nodes).filter(|node| extent(node).1 >= 8 * MIB).count() == 3
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_for_a_lagging_node_waits_for_room() {
    let (mut cluster, mut nodes) = Cluster::start(3).await;
    let alarms = Alarms::of_this_test();
    leave_last_node_behind(&mut nodes).await;
    cluster.volumes[2].set_free(9 * MIB);
    nodes.push(cluster.reopen(2).await);
    eventually_async("the copy waits for room", || async {
        let work = nodes[2].admin().work.of_this_node();
        let mut entries = work.iter().flat_map(|summary| &summary.entries);
        entries.any(|entry| entry.missing_bytes > 0)
    })
    .await;
    assert_eq!(alarms.copies(), 0);
    assert!(!nodes[2].admin().local.is_ready());
    until_disk_is_blamed(&nodes[2]).await;
    assert!(!nodes[0].admin().overview.status().await.settled);
    append(&nodes[2], "old", "!").await;

    cluster.volumes[2].set_room(1000 * MIB);
    until_settled(&nodes[0]).await;
    replicas_are_equal(&nodes).await;
    assert_eq!(alarms.copies(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn store_that_has_made_room_for_its_copy_is_not_damaged_after_a_restart() {
    let (mut cluster, mut nodes) = Cluster::start(3).await;
    leave_last_node_behind(&mut nodes).await;
    let store = copy_path(cluster.places[2].dir.path()).unwrap().with_extension("redb");
    // The copy fits only in place of the old store, and the quota keeps it from ending.
    cluster.volumes[2].set_free(9 * MIB);
    cluster.volumes[2].padding_bytes.store(500 * MIB, Ordering::Relaxed);
    cluster.quota.is_set.store(true, Ordering::Relaxed);
    let node = cluster.reopen(2).await;
    eventually_async("the old store is deleted", || async { !store.exists() }).await;
    until_disk_is_blamed(&node).await;
    node.close().await.unwrap();

    cluster.volumes[2].padding_bytes.store(0, Ordering::Relaxed);
    cluster.quota.is_set.store(false, Ordering::Relaxed);
    cluster.volumes[2].set_room(1000 * MIB);
    nodes.push(cluster.reopen(2).await);
    until_settled(&nodes[2]).await;
    replicas_are_equal(&nodes).await;
    assert_eq!(nodes[2].admin().local.repair_report().repaired, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_that_a_crash_has_left_takes_no_room_from_the_next() {
    let (mut cluster, mut nodes) = Cluster::start(3).await;
    nodes.pop().unwrap().close().await.unwrap();
    let place = &cluster.places[2];
    place.expect_damage();
    place.expect_errors();
    let copy = copy_path(place.dir.path()).unwrap();
    std::fs::write(copy.with_extension("redb"), [0xaa; 4096]).unwrap();
    let leftover = std::fs::File::create(&copy).unwrap();
    leftover.set_len(PLENTY_BYTES + 991 * MIB).unwrap();
    cluster.volumes[2].set_room(1000 * MIB);

    nodes.push(cluster.reopen(2).await);
    eventually_async("the store is rebuilt", || async {
        nodes[2].admin().local.repair_report().repaired == 1
    })
    .await;
    replicas_are_equal(&nodes).await;
}
