//! Splits of real processes: with a cold tier, quotas and backups, under kills, and in a forced new cluster.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::proxy::Fate;
use weir_test_kit::s3::S3;
use weir_test_kit::seeded;
use weir_test_kit::wait::eventually;

use super::load::Load;
use super::operator::{admin, assert_holds, client, command, create, delete, follow, metric, status, stream};
use super::tier::{fork, tier, usage, wait_until_tiered};
use super::tier_loss::{change_objects, content};

const STREAMS: usize = 16;
const BYTES: usize = 20_000;

fn name(number: usize) -> String {
    format!("team/{number}")
}

/// Streams, each with a fork of its first half.
fn write(cluster: &Cluster) {
    for number in 0..STREAMS {
        create(&stream(cluster, 0, &name(number)), &content(&name(number), BYTES));
        fork(
            &stream(cluster, 1, &format!("fork/{number}")),
            &name(number),
            0,
            BYTES / 2,
        );
    }
}

fn assert_written(cluster: &Cluster, node: usize) {
    for number in 0..STREAMS {
        let content = content(&name(number), BYTES);
        assert_holds(&stream(cluster, node, &name(number)), &content);
        assert_holds(&stream(cluster, node, &format!("fork/{number}")), &content[..BYTES / 2]);
    }
}

fn ask_for(cluster: &Cluster, groups: usize) {
    command(cluster, 0, &["split", "--to", &groups.to_string()]).unwrap();
}

fn restore(cluster: &mut Cluster, backup: &str, tier_url: &str) {
    cluster.stop_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    cluster.set_flags(&["--tier-url", tier_url, "--restore-from", backup]);
    cluster.start_all();
    cluster.wait_until_settled();
}

#[test]
fn tiered_streams_quotas_and_backups_follow_their_slots() {
    let (s3, home) = (S3::start(), scratch());
    let backup = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let policy = client().post(format!("{}/v1/policies", cluster.admin_urls()[0]));
    let policy = policy.header("content-type", "application/json");
    let policy = policy.body(json!({"prefix": "team/", "max_streams": 100}).to_string());
    assert!(policy.send().unwrap().status().is_success());
    write(&cluster);
    wait_until_tiered(&cluster);
    command(&cluster, 0, &["backup", &backup("before")]).unwrap();
    let used = usage(&cluster);
    // With an explicit number of groups, the cluster splits only when it is told to.
    assert_eq!(status(&cluster, 0)["groups"], 1);
    assert!(
        command(&cluster, 0, &["split", "2"])
            .unwrap_err()
            .contains("no group 2")
    );

    let is_over = AtomicBool::new(false);
    ask_for(&cluster, 5);
    thread::scope(|scope| {
        scope.spawn(|| {
            let waited = command(&cluster, 2, &["split", "--wait"]);
            is_over.store(true, Ordering::Relaxed);
            assert!(waited.unwrap().starts_with("the cluster has 5 groups\n"));
        });
        while !is_over.load(Ordering::Relaxed) {
            command(&cluster, 1, &["backup", &backup("series"), "--keep", "1"]).unwrap();
            assert_eq!(usage(&cluster), used);
            let policies: Value = serde_json::from_str(&admin(&cluster, 1, "/v1/policies").1).unwrap();
            assert_eq!(policies["policies"][0]["used_streams"], STREAMS);
        }
    });
    assert_eq!(metric(&cluster, 2, "weir_splits_total"), 4);
    assert_eq!(
        metric(&cluster, 2, "weir_cluster_groups"),
        cluster.groups().len() as u64
    );
    assert_written(&cluster, 2);
    cluster.assert_replicas_equal();

    // A backup from before the splits has the lost blocks in another group's file.
    declare(Injected::Damage);
    change_objects(&s3, "<team/", |_, _| None);
    command(&cluster, 0, &["scrub"]).unwrap_err();
    let lost: Value = serde_json::from_str(&command(&cluster, 0, &["tier", "lost", "--json"]).unwrap()).unwrap();
    eventually("the loss is reported", || tier(&cluster, "lost_bytes") > 0);
    let refused = command(&cluster, 0, &["split", &lost["streams"][0]["group"].to_string()]);
    assert!(refused.unwrap_err().contains("has lost tiered data"));
    command(&cluster, 0, &["tier", "repair", "--from", &backup("before")]).unwrap();
    assert_written(&cluster, 0);

    // What the split of a copy leaves in the folder of its child.
    let has_data = |object: &[u8]| object.windows(6).any(|bytes| bytes == b"<team/");
    let (key, object) = (s3
        .bucket()
        .objects
        .clone()
        .into_iter()
        .find(|(_, object)| has_data(object)))
    .unwrap();
    let [id, _, folder] = key.rsplitn(3, '/').collect::<Vec<_>>()[..] else {
        panic!("{key}");
    };
    s3.bucket().objects.insert(format!("{folder}/6/{id}"), object);
    for number in 0..STREAMS {
        delete(&stream(&cluster, 0, &name(number)));
        delete(&stream(&cluster, 0, &format!("fork/{number}")));
    }
    let refusal = command(&cluster, 0, &["erase", "--wait"]).unwrap_err();
    let prune = Printed::find(&refusal, "weir cluster tier prune");
    follow(&cluster, 0, &prune.with(&["--yes"])).unwrap();
    command(&cluster, 0, &["erase", "--wait"]).unwrap();
    assert!(!s3.bucket().objects.values().any(|object| has_data(object)));

    restore(&mut cluster, &backup("series"), &s3.url("restored"));
    assert_written(&cluster, 1);
    let groups = cluster.groups().len();
    ask_for(&cluster, groups + 1);
    command(&cluster, 0, &["split", "--wait"]).unwrap();
    assert_written(&cluster, 2);
}

#[test]
fn splits_resume_after_kills_and_end_in_forced_cluster() {
    let mut cluster = Cluster::start(&[]);
    assert_eq!(cluster.groups().len(), NODES);
    let (urls, mut rng) = (cluster.urls(), seeded());
    let mut load = Load::create(&urls[0]);
    write(&cluster);
    ask_for(&cluster, 7);
    load.during(&urls, &mut rng, |rng| {
        for node in 0..NODES {
            thread::sleep(Duration::from_millis(rng.u64(500..2000)));
            cluster.kill(node);
            cluster.start_all();
        }
        command(&cluster, 0, &["split", "--wait"]).unwrap();
    });
    assert_eq!(cluster.groups().len(), 7);
    load.finish(&urls, &mut rng);
    cluster.assert_replicas_equal();

    ask_for(&cluster, 8);
    eventually("a split has begun", || {
        let status = status(&cluster, 0);
        status["groups"] == 8 || !status["splits"]["current"].is_null()
    });
    thread::sleep(Duration::from_millis(rng.u64(..300)));
    cluster.kill_all();
    assert_eq!(cluster.start_with(1, &["--force-new-cluster", "yes"]), None);
    assert_written(&cluster, 1);
    command(&cluster, 1, &["split", "--wait"]).unwrap();
    assert_written(&cluster, 1);
}

/// The objects are in the child's folder.
#[test]
fn forced_survivor_finds_objects_after_missed_split() {
    let (s3, home) = (S3::start(), scratch());
    let flags = ["--groups", "2", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    write(&cluster);
    wait_until_tiered(&cluster);
    cluster.stop(0);
    let (dir, kept) = (cluster.data_dir(0).to_owned(), home.path().join("kept"));
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([dir.as_os_str(), kept.as_os_str()])
            .status()
            .unwrap()
            .success()
    );
    cluster.start_all();
    cluster.wait_until_settled();
    command(&cluster, 0, &["split", "1", "--wait"]).unwrap();
    command(&cluster, 0, &["erase", "--wait"]).unwrap();
    let backup = home.path().join("backup").to_str().unwrap().to_owned();
    command(&cluster, 0, &["backup", &backup]).unwrap();
    cluster.kill_all();
    fs::remove_dir_all(&dir).unwrap();
    fs::rename(kept, dir).unwrap();

    declare(Injected::Damage);
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    let refusal = command(&cluster, 0, &["split", "2"]).unwrap_err();
    let prune = Printed::find(&refusal, "weir cluster tier prune");
    let in_childs_folder = || s3.keys("tier").iter().filter(|key| key.contains("/3/")).count();
    assert!(in_childs_folder() > 0);
    follow(&cluster, 0, &prune.with(&["--yes"])).unwrap();
    assert_eq!(in_childs_folder(), 0);
    assert_written(&cluster, 0);

    // The backup has some of the streams in a group that this cluster does not know.
    change_objects(&s3, "<team/", |_, _| None);
    let said = command(&cluster, 0, &["tier", "repair", "--from", &backup]).unwrap();
    follow(&cluster, 0, &Printed::find(&said, "weir cluster scrub")).unwrap();
    assert_written(&cluster, 0);
    eventually("the split is accepted", || {
        command(&cluster, 0, &["split", "2", "--wait"]).is_ok()
    });
}

#[test]
fn scrub_and_split_lead_to_list_of_lost_streams() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    write(&cluster);
    wait_until_tiered(&cluster);
    change_objects(&s3, "<team/", |_, _| None);
    let scrubbed = command(&cluster, 0, &["scrub"]).unwrap_err();
    eventually("every node knows of the loss", || {
        (0..NODES).all(|node| status(&cluster, node)["tier"]["lost_bytes"].as_u64() > Some(0))
    });
    let refusal = command(&cluster, 0, &["split", "1"]).unwrap_err();
    for advice in [scrubbed, refusal] {
        let listed = follow(&cluster, 0, &Printed::find(&advice, "weir cluster tier lost")).unwrap();
        assert!((0..STREAMS).all(|number| listed.contains(&name(number))), "{listed}");
    }
}

/// Its copies of objects are deleted only when nothing needs them.
#[test]
fn split_waiting_for_bucket_can_be_cancelled() {
    let (s3, hangs) = (S3::start(), Arc::new(AtomicBool::new(true)));
    let is_hanging = Arc::clone(&hangs);
    let (_proxy, variables) = s3.behind(move |head: &str| {
        let is_copy = head.starts_with("PUT") && head.lines().next().unwrap().contains("/3/");
        if is_copy && is_hanging.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_secs(60));
            return Fate::RequestLost;
        }
        Fate::Passes
    });
    declare(Injected::Damage);
    // The last group deletes the copies, and must ask the first, which is on another node.
    let flags = [
        "--groups",
        "2",
        "--replication-factor",
        "1",
        "--tier-url",
        &s3.url("tier"),
        "--tier-after",
        "1s",
    ];
    let cluster = Cluster::start_with_variables(&flags, variables);
    write(&cluster);
    wait_until_tiered(&cluster);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| command(&cluster, 1, &["split", "1", "--wait"]));
        eventually("objects are being copied", || {
            status(&cluster, 0)["splits"]["current"]["objects_left"].as_u64() > Some(0)
        });
        command(&cluster, 0, &["erase"]).unwrap();
        eventually("every node's erasure waits for the split", || {
            let text = command(&cluster, 2, &["status"]).unwrap();
            let is_wait = |line: &&str| line.contains("the erasure on node") && line.ends_with("the split of group 1");
            text.lines().filter(is_wait).count() == NODES
        });
        command(&cluster, 0, &["split", "--cancel", "--wait"]).unwrap();
        assert!(waiting.join().unwrap().unwrap_err().contains("was cancelled"));
    });
    hangs.store(false, Ordering::Relaxed);

    // As if the split had stored its copies, and the bucket had lost the originals afterwards.
    let copy_to_child = |keeps: bool| {
        let mut bucket = s3.bucket();
        for (key, object) in bucket
            .objects
            .clone()
            .into_iter()
            .filter(|(key, _)| key.contains("/1/"))
        {
            let (folder, id) = key.rsplit_once("/1/").unwrap();
            bucket.objects.insert(format!("{folder}/3/{id}"), object);
            bucket.objects.retain(|other, _| keeps || *other != key);
        }
    };
    copy_to_child(false);
    eventually("the copies are erased", || {
        command(&cluster, 0, &["erase", "--wait"]).is_ok()
    });
    assert!(!s3.keys("tier").iter().any(|key| key.contains("/3/")));
    assert_written(&cluster, 2);

    copy_to_child(true);
    command(&cluster, 0, &["tier", "recall", "--wait"]).unwrap();
    assert!(!s3.keys("tier").iter().any(|key| key.contains("/3/")));
}
