//! Damaged stores in a cluster. Clients do not see the damage, it is never copied, and the cluster repairs it.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use weir_test_kit::alarms::{Injected, failure};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::raft_log::{LOG_PURGES, purges_entry};
use weir_test_kit::s3::S3;
use weir_test_kit::server::Server;
use weir_test_kit::wait::eventually;

use super::operator::{
    admin, append, assert_holds, client, command, create, delete, follow, read_from, status, stores, stream,
};

/// A name that needs escaping in a metric's label, and its form in a URL.
const NAME: &str = "the\"ledger";
const PATH: &str = "the%22ledger";

/// A stopped cluster of one group, whose log no longer has the beginning of its stream. Returns the stream's data, too.
fn stopped_cluster(flags: &[&str]) -> (Cluster, String) {
    let short_log = ["--groups", "1", "--keep-log-bytes", "65536", "--log-filter", LOG_PURGES];
    let mut cluster = Cluster::start(&[&short_log, flags].concat());
    let (url, mut data) = (stream(&cluster, 0, PATH), String::new());
    create(&url, "");
    create(&stream(&cluster, 0, "neighbour"), "intact");
    let first_message = only_group(&cluster)["applied"].as_u64().unwrap() + 1;
    for number in 0..20 {
        let message = format!("message {number:02} {}", noise("filler", 100_000));
        append(&url, &message);
        data += &message;
        // The log is purged up to the checkpoint before the last one.
        std::thread::sleep(std::time::Duration::from_millis(150));
    }
    wait_until_purged(&cluster, first_message);
    cluster.assert_replicas_equal();
    cluster.stop_all();
    (cluster, data)
}

fn only_group(cluster: &Cluster) -> serde_json::Value {
    eventually("the group has a leader", || {
        let mut groups: serde_json::Value = serde_json::from_str(&admin(cluster, 0, "/v1/cluster/groups").1).unwrap();
        Some(groups["groups"][0].take()).filter(|group| group["leader"].is_u64())
    })
}

/// Waits until no replica has the entry at `index` in its log.
fn wait_until_purged(cluster: &Cluster, index: u64) {
    let replicas = only_group(cluster)["replicas"].as_array().unwrap().len();
    let has_purged = |node: &usize| cluster.log(*node).lines().any(|line| purges_entry(line, index));
    eventually("the logs have lost the beginning of the stream", || {
        if (0..NODES).filter(has_purged).count() >= replicas {
            return true;
        }
        // A slow disk may not have made a checkpoint yet that enough data follows.
        let filler = stream(cluster, 0, "filler");
        create(&filler, &".".repeat(20_000));
        delete(&filler);
        false
    });
}

fn store(cluster: &Cluster, node: usize) -> PathBuf {
    stores(cluster.data_dir(node)).remove(0)
}

/// Flips a bit wherever the node's store has this text.
fn damage(cluster: &Cluster, node: usize, text: &str) {
    cluster.declare(Injected::Damage);
    damage_undeclared(cluster, node, text);
}

fn damage_undeclared(cluster: &Cluster, node: usize, text: &str) {
    let path = store(cluster, node);
    let (bytes, file) = (
        fs::read(&path).unwrap(),
        File::options().write(true).open(&path).unwrap(),
    );
    let found: Vec<usize> = (0..bytes.len())
        .filter(|at| bytes[*at..].starts_with(text.as_bytes()))
        .collect();
    assert!(!found.is_empty(), "{text}");
    for at in found {
        file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
    }
}

fn lead(cluster: &Cluster, node: usize) {
    eventually("the node leads", || {
        let _ = command(cluster, node, &["transfer", "1", "--to", &(node + 1).to_string()]);
        cluster.leader_of(1) == node
    });
}

fn wait_for_repairs(cluster: &Cluster, node: usize, count: u64) {
    let line = format!("weir_repairs_total {count}\n");
    eventually("the replica is repaired", || {
        admin(cluster, node, "/metrics").1.contains(&line)
    });
}

fn assert_whole(cluster: &Cluster, data: &str) {
    cluster.wait_until_settled();
    let scrubbed = command(cluster, 1, &["scrub"]).unwrap();
    assert!(
        scrubbed.contains("3 of 3 stores") && scrubbed.contains("0 repaired"),
        "{scrubbed}"
    );
    eventually("the replicas are equal", || {
        command(cluster, 1, &["groups", "--hash"]).is_ok()
    });
    (0..NODES).for_each(|node| assert_holds(&stream(cluster, node, PATH), data));
}

/// Both reads and backups bypass it.
#[test]
fn damaged_leader_is_bypassed_and_rebuilt() {
    let (mut cluster, data) = stopped_cluster(&[]);
    damage(&cluster, 0, "message 07");
    cluster.start_all();
    lead(&cluster, 0);
    assert_holds(&stream(&cluster, 0, PATH), &data);
    wait_for_repairs(&cluster, 0, 1);
    let log = fs::read_to_string(cluster.log_path(0)).unwrap();
    // The damaged page may be reported just before the read has named its stream.
    let line = log.lines().rfind(|line| line.contains("replica is damaged")).unwrap();
    assert!(
        ["group", "streams.redb", "ledger"]
            .iter()
            .all(|part| line.contains(part)),
        "{line}"
    );

    cluster.stop(0);
    damage(&cluster, 0, "message 11");
    cluster.start_all();
    let home = scratch();
    let [backup, restored] = ["backup", "restored"].map(|name| home.path().join(name).display().to_string());
    command(&cluster, 0, &["backup", &backup]).unwrap();
    command(&cluster, 0, &["verify", &backup]).unwrap();
    command(&cluster, 0, &["restore", &backup, "--data-dir", &restored]).unwrap();
    let weir = Server::start_in(restored.as_ref(), &["--storage", "redb"]);
    assert_holds(&weir.stream_url(PATH), &data);
    command(&cluster, 0, &["scrub"]).unwrap();
    assert_whole(&cluster, &data);
}

/// The test has declared only a fault.
/// Also pins the words by which the launchers recognise these reports.
#[test]
fn undeclared_damage_and_repairs_fail_test() {
    let (mut cluster, _) = stopped_cluster(&[]);
    cluster.declare(Injected::Fault);
    damage_undeclared(&cluster, 0, "message 07");
    cluster.start_all();
    command(&cluster, 0, &["scrub"]).unwrap();
    wait_for_repairs(&cluster, 0, 1);
    let said = failure(|| drop(cluster));
    for (needed, text) in [("Damage", "replica is damaged"), ("FullDisk", "replica is repaired")] {
        let is_listed = |line: &str| line.contains(&format!("Injected::{needed}")) && line.contains(text);
        assert!(said.lines().any(is_listed), "{said}");
    }
}

#[test]
fn new_nodes_do_not_inherit_leader_damage() {
    let (mut cluster, data) = stopped_cluster(&[]);
    damage(&cluster, 0, "message 03");
    cluster.start_all();
    lead(&cluster, 0);
    for node in [1, 2] {
        cluster.kill(node);
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        cluster.start_all();
        command(&cluster, node, &["status", "--wait"]).unwrap();
    }
    // Nobody has read the stream, so it was the snapshot that met the damage.
    wait_for_repairs(&cluster, 0, 1);
    assert_whole(&cluster, &data);
}

/// The stores cannot be opened, or cannot apply entries.
#[test]
fn unusable_stores_are_rebuilt_with_same_replica_ids() {
    let (mut cluster, mut data) = stopped_cluster(&[]);
    let before: Vec<_> = (0..NODES).map(|node| store(&cluster, node)).collect();
    cluster.declare(Injected::Damage);
    // Without these two, the group has no quorum.
    File::options()
        .write(true)
        .open(&before[0])
        .unwrap()
        .set_len(10_000)
        .unwrap();
    fs::remove_file(&before[1]).unwrap();
    cluster.start_all();
    assert_whole(&cluster, &data);

    // The leader may have the record in its cache. A write would then replace the damaged page, so the scrub comes first.
    lead(&cluster, 2);
    damage(&cluster, 2, NAME);
    command(&cluster, 0, &["scrub"]).unwrap();
    wait_for_repairs(&cluster, 2, 1);
    assert_whole(&cluster, &data);

    // After a start the cache is empty, so the node cannot apply the append without the damaged page.
    lead(&cluster, 0);
    cluster.stop(2);
    damage(&cluster, 2, NAME);
    append(&stream(&cluster, 0, PATH), "once");
    data += "once";
    cluster.start_all();
    wait_for_repairs(&cluster, 2, 1);
    assert_whole(&cluster, &data);
    assert!((0..NODES).map(|node| store(&cluster, node)).eq(before));
}

/// Each replica is damaged in a different place.
#[test]
fn background_scrub_repairs_damage_on_all_replicas() {
    let (mut cluster, data) = stopped_cluster(&["--scrub-interval", "2s"]);
    for (node, text) in ["message 02", "message 09", "message 16"].into_iter().enumerate() {
        damage(&cluster, node, text);
    }
    cluster.start_all();
    (0..NODES).for_each(|node| wait_for_repairs(&cluster, node, 1));
    assert_whole(&cluster, &data);
}

/// Only that range fails.
#[test]
fn range_without_intact_copy_fails_and_is_reported() {
    let (mut cluster, mut data) = stopped_cluster(&[]);
    (0..NODES).for_each(|node| damage(&cluster, node, "message 09"));
    cluster.start_all();
    let failure = command(&cluster, 0, &["scrub"]).unwrap_err();
    assert!(
        failure.contains("ledger") && failure.contains("no reachable replica has an intact copy"),
        "{failure}"
    );

    let url = stream(&cluster, 1, PATH);
    append(&url, "more");
    data += "more";
    assert_holds(&stream(&cluster, 1, "neighbour"), "intact");
    // The first response meets the damage after its headers, and is aborted.
    client()
        .get(&url)
        .send()
        .and_then(|response| response.bytes())
        .unwrap_err();
    let (before, error) = read_from(&url, "-1");
    let error: serde_json::Value = serde_json::from_str(&error.unwrap()).unwrap();
    assert!(error["type"].as_str().unwrap().ends_with("data-damaged"), "{error}");
    let (after, error) = read_from(&url, error["detail"].as_str().unwrap().rsplit(' ').next().unwrap());
    assert_eq!(error, None);
    assert!(data.starts_with(&before) && data.ends_with(&after) && before.len() + after.len() > 1_600_000);

    let status = status(&cluster, 2);
    assert_eq!(
        (&status["settled"], &status["problems"][0]["stream"]),
        (&false.into(), &NAME.into())
    );
    let file = store(&cluster, 0).display().to_string();
    let series = format!(r#"weir_replica_problem{{group="1",kind="damaged",file="{file}",stream="the\"ledger"}} 1"#);
    assert!(admin(&cluster, 0, "/metrics").1.contains(&series));
    assert!(command(&cluster, 0, &["groups", "--hash"]).unwrap_err().contains(&file));
    let (_, refusal) = admin(&cluster, 0, "/v1/cluster/groups/1/backup");
    for advice in [refusal, command(&cluster, 0, &["split", "1"]).unwrap_err()] {
        let shown = follow(&cluster, 0, &Printed::find(&advice, "weir cluster status")).unwrap();
        assert!(shown.contains("ledger"), "{shown}");
    }
    let backup = scratch();
    let refusal = command(&cluster, 0, &["backup", backup.path().to_str().unwrap()]).unwrap_err();
    assert!(refusal.contains("ledger"), "{refusal}");

    delete(&url);
    cluster.wait_until_settled();
    command(&cluster, 0, &["scrub"]).unwrap();
    cluster.kill(2);
    assert!(
        command(&cluster, 0, &["scrub"])
            .unwrap_err()
            .contains("node 3 was not verified")
    );
}

#[test]
fn unrecoverable_row_causes_no_endless_uploads() {
    let (s3, (mut cluster, _)) = (S3::start(), stopped_cluster(&[]));
    (0..NODES).for_each(|node| damage(&cluster, node, "message 01"));
    cluster.variables = s3.variables();
    cluster.set_flags(&["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"]);
    cluster.start_all();
    let uploads = || s3.keys("tier").into_iter().filter(|key| key.contains("/1/")).count();
    eventually("the intact stream is uploaded", || uploads() > 0);
    eventually("a scan has met the damaged row", || {
        (0..NODES).any(|node| cluster.log(node).contains("damage"))
    });
    // The upload of a new stream shows that the leader has scanned again, while the damaged row was still due.
    for added in 1..=4 {
        let name = format!("later-{added}");
        let data = noise(&name, 1000);
        create(&stream(&cluster, 0, &name), &data);
        eventually("the new stream is uploaded", || {
            let has_data = |object: &bytes::Bytes| memchr::memmem::find(object, data.as_bytes()).is_some();
            s3.bucket().objects.values().any(has_data)
        });
        // Replaced objects stay for ten seconds, so each further upload would show.
        assert!(uploads() <= 2 + added, "{:?}", s3.keys("tier"));
    }
}

#[test]
fn scrub_rewrites_deleted_store() {
    for replicas in ["3", "1"] {
        let (mut cluster, data) = stopped_cluster(&["--replication-factor", replicas]);
        cluster.start_all();
        let has_store =
            |node: &usize| fs::read_dir(cluster.data_dir(*node).join("groups")).is_ok_and(|dir| dir.count() > 0);
        let path = store(&cluster, (0..NODES).find(has_store).unwrap());
        cluster.declare(Injected::Damage);
        fs::remove_file(&path).unwrap();
        let output = command(&cluster, 0, &["scrub"]).unwrap();
        assert!(output.contains("1 repaired") && path.exists(), "{output}");
        cluster.kill_all();
        cluster.start_all();
        assert_holds(&stream(&cluster, 0, PATH), &data);
    }
}

/// The damaged page is first read by a step of the recovery, after the plan has counted on its replica.
#[test]
fn recovery_goes_on_without_replica_that_turns_out_damaged() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    create(&stream(&cluster, 0, "source"), "data");
    let fork = client().put(stream(&cluster, 0, "the-only-fork"));
    assert_eq!(
        fork.header("Stream-Forked-From", "/v1/stream/source")
            .send()
            .unwrap()
            .status(),
        201
    );
    cluster.assert_replicas_equal();
    cluster.stop_all();
    damage(&cluster, 0, "the-only-fork");
    assert_eq!(cluster.start_with(0, &[]), None);

    let said = command(&cluster, 0, &["recover", "--yes"]).unwrap_err();
    assert!(said.contains("the recovery cannot finish"), "{said}");
    let warned = command(&cluster, 0, &["status"]).unwrap();
    let repeat = Printed::find(&warned, "weir cluster recover --admin-url").with(&["--yes"]);
    let refusal = follow(&cluster, 0, &repeat).unwrap_err();
    let consent = Printed::flag(&refusal, "--drop-lost-groups", 0);
    let said = follow(&cluster, 0, &repeat.with(&consent.args())).unwrap();
    for dropped in ["ALL STREAMS", "all subscriptions", "sign webhooks", "all policies"] {
        assert!(said.contains(dropped), "{said}");
    }
    create(&stream(&cluster, 0, "new"), "data");
    assert!(status(&cluster, 0)["warnings"].to_string().contains("keeps the files"));
}
