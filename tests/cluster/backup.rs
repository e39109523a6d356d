//! Backups with a dying node, a slow client or no majority, and mistakes around a restore.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};
use weir_cluster::meta::placement::assign_slots;
use weir_cluster::meta::slot_of;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::noise;
use weir_test_kit::paths::{scratch, tests_dir};
use weir_test_kit::printed::Printed;
use weir_test_kit::process::program;
use weir_test_kit::proxy::{Fate, Proxy};
use weir_test_kit::s3::S3;
use weir_test_kit::wait::eventually;

use super::history::copy_dir;
use super::operator::{admin, append, assert_holds, client, command, create, delete, follow, status, stores, stream};
use super::tier::{fork, wait_until_tiered};

/// A proxy for an admin port that dies for good when it is asked for `path`.
fn dying_at(path: &'static str, admin_url: &str) -> Proxy {
    let is_dead = AtomicBool::new(false);
    Proxy::start(admin_url, move |head: &str| {
        is_dead.fetch_or(head.contains(path), Ordering::SeqCst);
        if is_dead.load(Ordering::SeqCst) {
            Fate::RequestLost
        } else {
            Fate::Passes
        }
    })
}

/// The arguments with which `deploy/restore/pod.yaml` runs the program.
fn restore_pod_args() -> Vec<String> {
    let pod = fs::read_to_string(tests_dir().join("../deploy/restore/pod.yaml")).unwrap();
    serde_json::from_str(pod.lines().find_map(|line| line.trim().strip_prefix("args: ")).unwrap()).unwrap()
}

/// The lost node is the one that the command asked. A restore on several nodes is refused.
#[test]
fn backup_survives_node_loss_and_restores_on_one_node() {
    let mut cluster = Cluster::start(&["--groups", "2"]);
    create(&stream(&cluster, 0, "kept"), "data");
    let home = scratch();
    let dir = home.path().join("backup");
    let backup = dir.to_str().unwrap();
    for path in ["/groups/2/backup", "/v1/cluster/backup ", "/downloads/"] {
        // After the first round, this leaves what an interrupted backup does.
        let _ = fs::remove_file(dir.join("backup.json"));
        let proxy = dying_at(path, &cluster.admin_urls()[0]);
        let output = program()
            .args(["cluster", "backup", backup, "--admin-url", &proxy.url])
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && said.contains("continued with node"),
            "{said}"
        );
    }
    assert!(
        command(&cluster, 0, &["verify", backup])
            .unwrap()
            .contains("an intact backup")
    );
    for path in [
        &dir,
        &dir.join("group-1"),
        &dir.join("backup.json"),
        &stores(cluster.data_dir(0))[0],
    ] {
        assert_eq!(
            fs::metadata(path).unwrap().permissions().mode() & 0o077,
            0,
            "{}",
            path.display()
        );
    }
    let foreign = scratch();
    fs::write(foreign.path().join("group-1"), "not a backup").unwrap();
    command(&cluster, 0, &["backup", foreign.path().to_str().unwrap()]).unwrap_err();
    assert_eq!(fs::read(foreign.path().join("group-1")).unwrap(), b"not a backup");

    cluster.stop_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    let restore = |cluster: &Cluster, node: usize, from: &str| {
        let to = cluster.data_dir(node).to_str().unwrap();
        let args = restore_pod_args()
            .into_iter()
            .map(|arg| arg.replace("/upload/backup", from).replace("/var/lib/weir", to));
        program().args(args).output().unwrap().status.success()
    };
    assert!(!restore(&cluster, 0, "no-such-backup"));
    assert_eq!(cluster.start_with(0, &[]), Some(11));
    assert!((0..NODES).all(|node| restore(&cluster, node, backup)));
    assert_eq!(cluster.start_with(0, &[]), None);
    for node in [2, 1] {
        assert_eq!(cluster.start_with(node, &[]), Some(15));
        assert!(
            fs::read_to_string(cluster.log_path(node))
                .unwrap()
                .contains("restore on one node only")
        );
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
    }
    cluster.start_all();
    cluster.wait_until_settled();
    (0..NODES).for_each(|node| assert_holds(&stream(&cluster, node, "kept"), "data"));
}

#[test]
fn restored_node_waits_until_the_cluster_in_its_list_has_stopped() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let backup = home.path().to_str().unwrap();
    create(&stream(&cluster, 0, "kept"), "data");
    command(&cluster, 0, &["backup", backup]).unwrap();
    cluster.kill(0);
    let data_dir = cluster.data_dir(0).to_str().unwrap();
    fs::remove_dir_all(data_dir).unwrap();
    command(&cluster, 0, &["restore", backup, "--data-dir", data_dir]).unwrap();

    cluster.spawn(0);
    eventually("the node says why it waits", || {
        fs::read_to_string(cluster.log_path(0))
            .unwrap()
            .contains("the listed nodes belong to another cluster")
    });
    assert_eq!(admin(&cluster, 0, "/readyz").0, 503);
    cluster.kill(1);
    cluster.kill(2);
    cluster.wait_until_serving(0);
    assert_holds(&stream(&cluster, 0, "kept"), "data");
}

/// An incomplete copy of the restored directory might look like this.
#[test]
fn restored_node_does_not_start_without_its_identity_or_a_store() {
    let mut cluster = Cluster::start(&["--groups", "2"]);
    let home = scratch();
    let backup = home.path().to_str().unwrap();
    command(&cluster, 0, &["backup", backup]).unwrap();
    cluster.stop_all();
    let data_dir = cluster.data_dir(0).to_owned();
    fs::remove_dir_all(&data_dir).unwrap();
    command(
        &cluster,
        0,
        &["restore", backup, "--data-dir", data_dir.to_str().unwrap()],
    )
    .unwrap();
    let store = stores(&data_dir).pop().unwrap();

    let identity = data_dir.join("identity.json");
    let elsewhere = home.path().join("identity.json");
    fs::rename(&identity, &elsewhere).unwrap();
    assert_eq!(cluster.start_with(0, &[]), Some(12));
    assert!(!identity.exists());
    fs::rename(&elsewhere, &identity).unwrap();

    fs::remove_file(&store).unwrap();
    assert_eq!(cluster.start_with(0, &[]), Some(12));
    fs::write(&store, "").unwrap();
    assert_eq!(cluster.start_with(0, &[]), Some(12));
    fs::remove_dir_all(store.parent().unwrap()).unwrap();
    assert_eq!(cluster.start_with(0, &[]), Some(12));
    let log = fs::read_to_string(cluster.log_path(0)).unwrap();
    assert!(log.contains(&format!("the restored store {} cannot be used", store.display())));
}

#[test]
fn stalled_download_limits_store_growth_and_completes() {
    let cluster = Cluster::start(&[
        "--groups",
        "1",
        "--replication-factor",
        "1",
        "--keep-log-bytes",
        "4194304",
    ]);
    let node = cluster.leader_of(1);
    let (kept, passing, message) = (
        stream(&cluster, node, "kept"),
        stream(&cluster, node, "passing"),
        noise("message", 4 << 20),
    );
    create(&kept, "");
    // More than the sockets' buffers take.
    (0..6).for_each(|_| append(&kept, &message));
    let mut download = client()
        .get(format!("{}/v1/cluster/groups/1/backup", cluster.admin_urls()[node]))
        .send()
        .unwrap();
    let hash = format!("{}/v1/cluster/groups/1/hash", cluster.admin_urls()[node]);
    for _ in 0..20 {
        create(&passing, &message);
        append(&passing, &message);
        // A hash writes the stream to the file. The pause lets a checkpoint free what was deleted.
        assert_eq!(client().get(&hash).send().unwrap().status(), 200);
        delete(&passing);
        thread::sleep(std::time::Duration::from_millis(800));
    }
    let store = fs::metadata(&stores(cluster.data_dir(node))[0]).unwrap();
    let bytes = std::os::unix::fs::MetadataExt::blocks(&store) * 512;
    assert!(bytes < 150 << 20, "{bytes} bytes after 184 MiB were written");

    let backup = scratch();
    download
        .copy_to(&mut fs::File::create(backup.path().join("group-1")).unwrap())
        .unwrap();
    let id = status(&cluster, node)["cluster"].as_str().unwrap().to_owned();
    assert_eq!(
        weir_cluster::verify_group(backup.path(), &id, 1, |_| {}).unwrap().bytes >> 20,
        24
    );
}

/// Starts a new cluster from a backup, in place of the old one.
pub(super) fn restore_in_place(cluster: &mut Cluster, flags: &[&str]) {
    cluster.kill_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    cluster.set_flags(flags);
    cluster.start_all();
    cluster.wait_until_settled();
}

#[test]
fn backup_of_sole_survivor_restores() {
    let mut cluster = Cluster::start(&["--groups", "2"]);
    let home = scratch();
    let backup = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let names = ["a", "b", "c", "d"];
    names.iter().for_each(|name| create(&stream(&cluster, 0, name), name));
    command(&cluster, 0, &["backup", &backup("all"), "--survivors"]).unwrap();
    assert_eq!(status(&cluster, 0)["backed_up_at"], Value::Null);
    let listed = command(&cluster, 0, &["backups", &backup("all")]).unwrap();
    assert!(listed.contains("; of survivors"), "{listed}");
    let since = ["--prefix", "a", "--deleted-since", "2020-01-01T00:00:00Z"];
    let said = command(
        &cluster,
        0,
        &[&["restore-streams", &backup("all")], &since[..]].concat(),
    )
    .unwrap();
    assert!(said.contains("may also lack writes from before it began"), "{said}");

    cluster.assert_replicas_equal();
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    let said = command(&cluster, 0, &["backup", &backup("one"), "--survivors"]).unwrap();
    assert!(said.contains("without nodes 2, 3"), "{said}");
    assert_eq!(said.matches("later writes, if any").count(), 2, "{said}");

    restore_in_place(&mut cluster, &["--restore-from", &backup("one")]);
    for name in names {
        assert_holds(&stream(&cluster, 1, name), name);
    }

    // The survivor may have fallen behind long before the backup began.
    let said = command(
        &cluster,
        0,
        &["restore-streams", &backup("one"), "--prefix", "a", "--to", "copy"],
    )
    .unwrap();
    assert_holds(&stream(&cluster, 1, "copy"), "a");
    assert!(said.contains("may also lack writes from before it began"), "{said}");
    assert!(said.contains("such as a come from a backup of survivors"), "{said}");
    assert!(!said.contains("the data reaches up to"), "{said}");
}

/// Each group has one replica. Group 1 went back to before its two splits, with its node. One child has survived on another
/// node. The other was lost with the third node, as was a group without a parent.
#[test]
fn backup_of_survivors_realigns_splits_and_names_lost_group() {
    const STREAMS: usize = 40;
    let s3 = S3::start();
    let home = scratch();
    let tier_url = s3.url("tier");
    let flags = ["--groups", "3", "--replication-factor", "1", "--tier-url", &tier_url];
    let flags = [&flags[..], &["--tier-after", "1s"]].concat();
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let [behind, current, lost] = [1, 2, 3].map(|group| cluster.leader_of(group));
    let policy = client().post(format!("{}/v1/policies", cluster.admin_urls()[0]));
    let policy = policy.header("content-type", "application/json");
    let policy = policy.body(json!({"prefix": "team/", "max_streams": 1000}).to_string());
    assert!(policy.send().unwrap().status().is_success());
    let names = |number| [format!("team/{number}"), format!("fork/{number}")];
    for [source, forked] in (0..STREAMS).map(names) {
        create(&stream(&cluster, 0, &source), &noise(&source, 20_000));
        fork(&stream(&cluster, 0, &forked), &source, 0, 10_000);
    }
    wait_until_tiered(&cluster);
    let snapshot = home.path().join("snapshot");
    cluster.stop(behind);
    copy_dir(cluster.data_dir(behind), &snapshot);
    let objects = s3.bucket().objects.clone();
    cluster.start_all();
    for (child, node) in [("4", current), ("5", lost)] {
        cluster.wait_until_settled();
        command(&cluster, 0, &["split", "1", "--wait"]).unwrap();
        let from = cluster.leader_of(child.parse().unwrap());
        if from != node {
            let [from, to] = [from, node].map(|node| (node + 1).to_string());
            command(&cluster, 0, &["move", child, "--from", &from, "--to", &to, "--wait"]).unwrap();
        }
    }
    cluster.wait_until_settled();
    [lost, behind].into_iter().for_each(|node| cluster.kill(node));
    copy_dir(&snapshot, cluster.data_dir(behind));
    // Depending on how long the splits took, the group has deleted some of the objects that its snapshot needs.
    for (key, object) in objects {
        s3.bucket().objects.entry(key).or_insert(object);
    }
    declare(Injected::Damage);
    cluster.spawn(behind);
    cluster.wait_until_serving(behind);
    eventually("it is isolated", || {
        admin(&cluster, behind, "/readyz").1.contains("went back")
    });
    let advice = Printed::find(&admin(&cluster, behind, "/readyz").1, "weir cluster status");
    let shown = follow(&cluster, behind, &advice).unwrap();
    assert!(shown.contains("It rejoins once"), "{shown}");

    let backup = home.path().join("backup");
    let backup = backup.to_str().unwrap();
    let said = command(&cluster, current, &["backup", backup, "--survivors"]).unwrap_err();
    assert!(said.contains("lacks streams of group 3,"), "{said}");
    assert!(said.contains(&format!("group 1 on node {}", behind + 1)), "{said}");
    command(&cluster, current, &["verify", backup]).unwrap();

    restore_in_place(&mut cluster, &["--tier-url", &tier_url, "--restore-from", backup]);
    let table = assign_slots(3).unwrap();
    let has_survived = |name: &str| table.group(slot_of(name)).0 != 3;
    let assert_missing = |url: String| assert_eq!(client().head(&url).send().unwrap().status(), 404, "{url}");
    let mut sources = 0;
    for [source, forked] in (0..STREAMS).map(names) {
        let content = noise(&source, 20_000);
        if has_survived(&source) {
            sources += 1;
            assert_holds(&stream(&cluster, 0, &source), &content);
        } else {
            assert_missing(stream(&cluster, 0, &source));
            create(&stream(&cluster, 0, &source), "other bytes");
        }
        if has_survived(&source) && has_survived(&forked) {
            assert_holds(&stream(&cluster, 0, &forked), &content[..10_000]);
        } else {
            assert_missing(stream(&cluster, 0, &forked));
        }
    }
    assert!((1..STREAMS).contains(&sources));
    eventually("each stream counts once", || {
        let policies: Value = serde_json::from_str(&admin(&cluster, 0, "/v1/policies").1).unwrap();
        policies["policies"][0]["used_streams"] == STREAMS
    });
}
