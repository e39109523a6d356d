//! A damaged journal, identity or meta state in a cluster. A running node repairs it, and a starting one returns as a new
//! node, but only while the others can do without its files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::disk::Disk;
use weir_test_kit::paths::scratch;
use weir_test_kit::wait::eventually;

use super::erasure::{GONE, files_with_marker};
use super::operator::{admin, append, assert_holds, command, create, delete, metric, status, stream, text};

const FLAGS: [&str; 2] = ["--groups", "2"];
const DATA: &str = "<the first message><the second message>";

/// The exit code of a node whose storage does not open.
const NOT_OPENED: Option<i32> = Some(12);

fn filled(cluster: Cluster) -> Cluster {
    let url = stream(&cluster, 0, "kept");
    create(&url, "<the first message>");
    append(&url, "<the second message>");
    // A running node writes its journal's last page again, which would undo damage there.
    create(&stream(&cluster, 0, "padding"), &text(10_000));
    cluster.assert_replicas_equal();
    cluster
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] });
    files.collect()
}

/// One byte of a file.
struct Place {
    file: PathBuf,
    offset: u64,
}

impl Place {
    /// The first `text` in a file below `dir` whose name ends with `suffix`.
    fn of(dir: &Path, suffix: &str, text: &str) -> Self {
        let mut files = files_in(dir);
        files.retain(|file| file.to_str().unwrap().ends_with(suffix));
        let found = files.into_iter().find_map(|file| {
            let bytes = fs::read(&file).ok()?;
            let written = &bytes[..bytes.len().min(1 << 20)];
            let offset = written.windows(text.len()).position(|part| part == text.as_bytes())? as u64;
            Some(Self { file, offset })
        });
        found.unwrap_or_else(|| panic!("no {suffix} has {text}"))
    }

    fn in_journal(cluster: &Cluster, node: usize) -> Self {
        Self::of(cluster.data_dir(node), ".seg", "the first message")
    }

    fn in_identity(cluster: &Cluster, node: usize) -> Self {
        Self::of(cluster.data_dir(node), "identity.json", "uuid")
    }

    fn in_meta_state(cluster: &Cluster, node: usize) -> Self {
        Self::of(cluster.data_dir(node), ".state", "127.0.0.1")
    }

    /// Flips a bit. A second call undoes that.
    fn flip(&self) {
        declare(Injected::Damage);
        let (file, mut byte) = (File::options().read(true).write(true).open(&self.file).unwrap(), [0]);
        file.read_exact_at(&mut byte, self.offset).unwrap();
        file.write_all_at(&[byte[0] ^ 1], self.offset).unwrap();
        file.sync_all().unwrap();
    }

    fn name(&self) -> &str {
        self.file.to_str().unwrap()
    }
}

fn log(cluster: &Cluster, node: usize) -> String {
    fs::read_to_string(cluster.log_path(node)).unwrap()
}

fn has_logged(cluster: &Cluster, node: usize, parts: &[&str]) -> bool {
    let log = log(cluster, node);
    log.lines().any(|line| parts.iter().all(|part| line.contains(part)))
}

fn node_states(cluster: &Cluster, node: usize) -> Vec<String> {
    let status = status(cluster, node);
    let nodes = status["nodes"].as_array().unwrap().iter();
    nodes.map(|node| node["state"].as_str().unwrap().to_owned()).collect()
}

/// Waits until `node` has replaced its former self, and the cluster has had `replaced` such nodes in all.
fn assert_returns(cluster: &Cluster, node: usize, replaced: usize) {
    assert_eq!(metric(cluster, node, "weir_rejoins_total"), 1);
    eventually("the old node is removed, and its files are deleted", || {
        let removed = node_states(cluster, node)
            .into_iter()
            .filter(|state| state == "removed");
        removed.count() == replaced && !cluster.data_dir(node).join("damaged").exists()
    });
    assert_eq!(node_states(cluster, node).len(), NODES + replaced);
    cluster.wait_until_settled();
    eventually("the replicas are equal", || {
        command(cluster, node, &["groups", "--hash"]).is_ok()
    });
    assert_holds(&stream(cluster, node, "kept"), DATA);
}

#[test]
fn nodes_rejoin_in_turn_after_each_kind_of_damage() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    let id = status(&cluster, 1)["cluster"].clone();
    // The first of them is the node that founded the cluster.
    let kinds = [Place::in_journal, Place::in_identity, Place::in_meta_state];
    for (node, kind) in kinds.into_iter().enumerate() {
        cluster.stop(node);
        let place = kind(&cluster, node);
        place.flip();
        cluster.start_all();
        assert!(has_logged(&cluster, node, &["files are damaged", place.name()]));
        assert_returns(&cluster, node, node + 1);
        assert!(has_logged(
            &cluster,
            node,
            &["deleted the damaged node's files", "rebuild is verified"]
        ));
        assert_eq!(status(&cluster, node)["cluster"], id);
    }
}

#[test]
fn node_rejoins_when_journal_is_behind_stores() {
    let mut cluster = Cluster::start(&FLAGS);
    cluster.stop(1);
    let old: Vec<_> = files_in(&cluster.data_dir(1).join("journal"));
    let old: Vec<_> = old.into_iter().map(|file| (fs::read(&file).unwrap(), file)).collect();
    cluster.start_all();
    let mut cluster = filled(cluster);
    cluster.stop(1);
    declare(Injected::Damage);
    old.iter().for_each(|(bytes, file)| fs::write(file, bytes).unwrap());
    cluster.start_all();
    assert!(has_logged(
        &cluster,
        1,
        &["files are damaged", "journal", "log was lost"]
    ));
    assert_returns(&cluster, 1, 1);
}

/// The files that hold a node's data, with their contents.
fn contents(cluster: &Cluster, node: usize) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = files_in(cluster.data_dir(node));
    files.retain(|file| !file.ends_with("LOCK") && !file.ends_with("RESERVE"));
    let read = |file: PathBuf| (file.clone(), fs::read(file).unwrap());
    files.into_iter().map(read).collect()
}

/// Until then, they change nothing.
#[test]
fn two_damaged_nodes_wait_until_one_is_intact() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    cluster.stop_all();
    let places = [Place::in_journal(&cluster, 0), Place::in_identity(&cluster, 1)];
    places.iter().for_each(Place::flip);
    let before = [0, 1].map(|node| contents(&cluster, node));
    for node in [0, 1, 2] {
        cluster.spawn(node);
    }
    for node in [0, 1] {
        eventually("the node says why it waits", || {
            has_logged(&cluster, node, &["waits for a healthy majority", places[node].name()])
        });
        assert!(contents(&cluster, node) == before[node]);
        let probes = ["/livez", "/readyz"].map(|path| admin(&cluster, node, path).0);
        assert_eq!(probes, [200, 503]);
    }
    cluster.kill(1);
    places[1].flip();
    cluster.start_all();
    eventually("the first node is ready", || admin(&cluster, 0, "/readyz").0 == 200);
    assert_returns(&cluster, 0, 1);
    assert_eq!(metric(&cluster, 1, "weir_rejoins_total"), 0);
    assert_eq!(metric(&cluster, 1, "weir_cluster_groups_without_room"), 0);
}

#[test]
fn damaged_replica_does_not_count_towards_majority() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    cluster.stop_all();
    // No store of the group is intact, so none is repaired. The meta group has its majority.
    for node in [1, 2] {
        Place::of(cluster.data_dir(node), ".redb", "the first message").flip();
    }
    for node in [1, 2] {
        cluster.spawn(node);
    }
    for node in [1, 2] {
        eventually("the damage is found", || {
            let _ = command(&cluster, node, &["scrub"]);
            has_logged(&cluster, node, &["replica is damaged"])
        });
    }
    Place::in_identity(&cluster, 0).flip();
    let before = contents(&cluster, 0);
    cluster.spawn(0);
    eventually("the node says why it waits", || {
        has_logged(&cluster, 0, &["no healthy majority without node 1"])
    });
    assert!(contents(&cluster, 0) == before);
}

#[test]
fn rejoin_resumes_after_interruption_at_any_step() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    cluster.stop(0);
    let place = Place::in_journal(&cluster, 0);
    place.flip();
    let dir = cluster.data_dir(0).to_owned();
    // Each obstacle ends the process at another step: before it has an intent, and once the cluster has registered it.
    fs::create_dir(dir.join("rejoin.json.new")).unwrap();
    assert_eq!(cluster.start_with(0, &[]), NOT_OPENED);
    assert_eq!(node_states(&cluster, 1), ["active"; NODES]);
    fs::remove_dir(dir.join("rejoin.json.new")).unwrap();
    fs::write(dir.join("damaged"), "").unwrap();
    assert_eq!(cluster.start_with(0, &[]), NOT_OPENED);
    fs::remove_file(dir.join("damaged")).unwrap();

    // The old node is lost by now, so its files must not be opened even if they are intact.
    place.flip();
    fs::create_dir(dir.join("identity.json.new")).unwrap();
    assert_eq!(cluster.start_with(0, &[]), NOT_OPENED);
    let old = fs::read_dir(dir.join("damaged"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    Place::of(&old, ".redb", "the first message");
    fs::remove_dir(dir.join("identity.json.new")).unwrap();
    // As if only some of the files had been moved.
    for name in ["journal", "identity.json"] {
        fs::rename(old.join(name), dir.join(name)).unwrap();
    }
    cluster.start_all();
    assert_returns(&cluster, 0, 1);
}

#[test]
fn forced_cluster_keeps_files_of_former_node() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    cluster.stop(0);
    Place::in_identity(&cluster, 0).flip();
    cluster.start_all();
    assert_returns(&cluster, 0, 1);
    cluster.stop_all();
    // As if the rebuild had not been verified yet.
    let log = log(&cluster, 0);
    let uuid = &log.split("/damaged/").nth(1).unwrap()[..36];
    let damaged = cluster.data_dir(0).join("damaged");
    fs::create_dir_all(damaged.join(uuid)).unwrap();
    fs::write(damaged.join(uuid).join("store"), "the last copy").unwrap();

    declare(Injected::Fault);
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    assert!(has_logged(&cluster, 0, &["keeping the files of replicas", uuid]));
    let mut kept = files_in(&damaged);
    kept.sort();
    assert_eq!(
        kept,
        ["KEPT", "store"].map(|name| damaged.join(format!("{uuid}/{name}")))
    );
}

#[test]
fn decommissioned_node_stays_so_after_rejoin() {
    let mut cluster = filled(Cluster::start(&[&FLAGS[..], &["--replication-factor", "2"]].concat()));
    command(&cluster, 0, &["decommission", "3"]).unwrap();
    eventually("the node is drained", || {
        command(&cluster, 0, &["nodes"]).is_ok_and(|nodes| nodes.contains("may be removed"))
    });
    cluster.stop(2);
    Place::in_identity(&cluster, 2).flip();
    cluster.start_all();
    eventually("the successor is draining", || {
        node_states(&cluster, 0) == ["active", "active", "removed", "draining"]
    });
}

#[test]
fn rejoin_without_room_deletes_old_files_first() {
    let Some(disk) = Disk::mount_or_skip(1 << 30) else {
        return;
    };
    let home = scratch();
    let dirs = vec![home.path().join("1"), home.path().join("2"), disk.path().join("data")];
    let mut cluster = filled(Cluster::start_in(home, dirs, &FLAGS));
    eventually("the journal has its full size", || disk.free_bytes() < 750 << 20);
    cluster.stop(2);
    Place::in_identity(&cluster, 2).flip();
    disk.take("ballast", disk.free_bytes() - (120 << 20));
    cluster.start_all();
    assert!(has_logged(
        &cluster,
        2,
        &["deleted the damaged node's files", "no room"]
    ));
    assert_returns(&cluster, 2, 1);
}

#[test]
fn scrub_finds_and_repairs_damage_in_running_node() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    // A checkpoint may replace the meta state, and the damage with it, before the scrub reads it.
    eventually("the scrub meets the damaged meta state", || {
        let place = Place::in_meta_state(&cluster, 2);
        place.flip();
        let output = command(&cluster, 0, &["scrub"]).unwrap();
        let is_found = has_logged(&cluster, 2, &["is damaged", place.name()]);
        // The node may notice the change, and repair it, before the scrub begins.
        assert_eq!(
            metric(&cluster, 2, "weir_repairs_total"),
            u64::from(is_found),
            "{output}"
        );
        is_found
    });
    let kinds = [Place::in_journal, Place::in_identity];
    // The second kind stays damaged for as long as this is in the way of its new file.
    let obstacle = cluster.data_dir(2).join("identity.json.new");
    fs::create_dir(&obstacle).unwrap();
    let places = kinds.map(|kind| kind(&cluster, 2));
    places.iter().for_each(Place::flip);
    let failure = command(&cluster, 0, &["scrub"]).unwrap_err();
    assert!(failure.contains("1 repaired, 1 damaged"), "{failure}");
    for place in &places {
        assert!(
            has_logged(&cluster, 2, &["is damaged", place.name()]),
            "{}",
            place.name()
        );
    }
    let (status, file) = (status(&cluster, 0), places[1].name());
    assert_eq!(
        (&status["settled"], &status["problems"][0]["file"]),
        (&false.into(), &file.into())
    );
    let series = format!(r#"weir_replica_problem{{group="0",kind="damaged",file="{file}",stream=""}} 1"#);
    assert!(admin(&cluster, 2, "/metrics").1.contains(&series));

    fs::remove_dir(&obstacle).unwrap();
    cluster.wait_until_settled();
    assert_eq!(metric(&cluster, 2, "weir_repairs_total"), 3);
    assert!(command(&cluster, 0, &["scrub"]).unwrap().contains("0 repaired"));
    cluster.kill(2);
    cluster.start_all();
    assert_eq!(node_states(&cluster, 2), ["active"; NODES]);
    assert_holds(&stream(&cluster, 2, "kept"), DATA);
}

#[test]
fn periodic_scrubs_repair_all_journals_at_once() {
    let mut cluster = filled(Cluster::start(&[&FLAGS[..], &["--scrub-interval", "1s"]].concat()));
    for node in 0..NODES {
        Place::in_journal(&cluster, node).flip();
    }
    for node in 0..NODES {
        eventually("the journal is repaired", || {
            metric(&cluster, node, "weir_repairs_total") == 1
        });
    }
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(node_states(&cluster, 0), ["active"; NODES]);
    (0..NODES).for_each(|node| assert_holds(&stream(&cluster, node, "kept"), DATA));
}

#[test]
fn leader_sends_snapshot_instead_of_damaged_entry() {
    for is_new in [false, true] {
        let mut cluster = Cluster::start(&["--groups", "1"]);
        let leader = cluster.leader_of(1);
        let absent = (leader + 1) % NODES;
        cluster.stop(absent);
        let url = stream(&cluster, leader, "kept");
        create(&url, DATA);
        // These push the entry out of the journal's cache.
        let padding = text(1 << 20);
        (0..20).for_each(|number| create(&stream(&cluster, leader, &format!("padding-{number}")), &padding));
        let place = Place::in_journal(&cluster, leader);
        place.flip();
        if is_new {
            fs::remove_dir_all(cluster.data_dir(absent)).unwrap();
        }
        cluster.start_all();
        eventually("replication meets the damage, and the journal is repaired", || {
            has_logged(&cluster, leader, &["is repaired", place.name()])
        });
        cluster.wait_until_settled();
        eventually("the replicas are equal", || {
            command(&cluster, leader, &["groups", "--hash"]).is_ok()
        });
        assert_holds(&stream(&cluster, absent, "kept"), DATA);
        cluster.kill(leader);
        cluster.start_all();
        assert_eq!(metric(&cluster, leader, "weir_rejoins_total"), 0);
    }
}

#[test]
fn rejoin_keeps_linked_folders_and_empties_them() {
    let mut cluster = filled(Cluster::start(&FLAGS));
    let disk = scratch();
    create(&stream(&cluster, 0, "secret"), GONE);
    cluster.assert_replicas_equal();
    cluster.stop(2);
    Place::in_identity(&cluster, 2).flip();
    let folders = ["groups", "journal", "meta"].map(|name| (cluster.data_dir(2).join(name), disk.path().join(name)));
    for (link, target) in &folders {
        fs::rename(link, target).unwrap();
        std::os::unix::fs::symlink(target, link).unwrap();
    }
    cluster.start_all();
    assert_returns(&cluster, 2, 1);
    assert!(folders.iter().all(|(link, _)| link.is_symlink()));
    assert!(!files_with_marker(disk.path()).is_empty());
    delete(&stream(&cluster, 0, "secret"));
    command(&cluster, 0, &["erase", "--wait"]).unwrap();
    assert_eq!(files_with_marker(disk.path()), [""; 0]);
}
