//! Deleted, trimmed and expired bytes leave all files, objects and new backups.

use std::fs;
use std::io::BufRead as _;
use std::path::{Path, PathBuf};

use weir_storage::compression::decompress;
use weir_storage::features::tier::{self, Block, ObjectId};
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::s3::{Fault, S3};
use weir_test_kit::wait::eventually;

use super::operator::{
    append, assert_holds, client, command, create, delete, follow, metric, offset, status, stream, text,
};
use super::tier::{fork, wait_until_tiered};

/// Valid in names, content types and headers.
pub(super) const GONE: &str = "zqgone";

/// Much faster than a loop over windows in an unoptimised build, and journals are large.
fn has_marker(mut data: &[u8]) -> bool {
    while data.skip_until(b'z').unwrap() > 0 {
        if data.starts_with(&GONE.as_bytes()[1..]) {
            return true;
        }
    }
    false
}

/// A file may be deleted meanwhile.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(data) => vec![(path, data)],
        Err(_) => files(&path),
    };
    paths.flat_map(read).collect()
}

fn object_has_marker(object: &[u8]) -> bool {
    let data = object.to_vec().into();
    let blocks = tier::read_index(ObjectId::default(), object)
        .unwrap_or_default()
        .into_iter();
    has_marker(object)
        || (blocks.map(|extent| Block::extract(&extent, &data, 0).unwrap())).any(|block| has_marker(block.encoded()))
}

/// The files below `dir` that have the marker.
pub(super) fn files_with_marker(dir: &Path) -> Vec<String> {
    let found = files(dir).into_iter().filter(|(_, data)| has_marker(data));
    found.map(|(path, _)| path.display().to_string()).collect()
}

/// The files and objects that have the marker.
pub(super) fn places(cluster: &Cluster, s3: &S3) -> Vec<String> {
    let files = (0..NODES).flat_map(|node| files_with_marker(cluster.data_dir(node)));
    let objects = s3.bucket().objects.clone().into_iter();
    let objects = objects.filter(|(_, object)| object_has_marker(object));
    files.chain(objects.map(|(key, _)| format!("object {key}"))).collect()
}

/// Takes a backup, and returns its size and whether any of its decoded frames has the marker.
fn back_up(cluster: &Cluster, dir: &Path) -> (usize, bool) {
    command(cluster, 1, &["backup", dir.to_str().unwrap()]).unwrap();
    search_backup(dir)
}

pub(super) fn search_backup(dir: &Path) -> (usize, bool) {
    let (mut bytes, mut is_found) = (0, false);
    for (path, data) in files(dir) {
        let mut rest = if path.extension().is_none() { &data[..] } else { &[] };
        bytes += rest.len();
        while let Some((head, tail)) = rest.split_first_chunk::<8>() {
            let body;
            (body, rest) = tail.split_at(u32::from_le_bytes(head[..4].try_into().unwrap()) as usize);
            is_found |= match body {
                [0xfe, compressed @ ..] if !compressed.is_empty() => {
                    has_marker(&decompress(compressed, u64::MAX).unwrap())
                }
                [0xff, object @ ..] => object_has_marker(&object[ObjectId::DIGITS..]),
                _ => has_marker(body),
            };
        }
    }
    (bytes, is_found)
}

/// Writes streams that stay, and others that [`drop_data`] deletes or trims.
fn write_data(cluster: &Cluster, prefix: &str) {
    let url = |name: &str| stream(cluster, 0, &format!("{prefix}-{name}"));
    for number in 0..4 {
        create(&url(&format!("kept-{number}")), &text(100_000));
        create(&url(&format!("deleted-{number}")), GONE);
    }
    create(&url("trimmed"), GONE);
    append(&url("trimmed"), "rest");
    // This fork keeps the trimmed bytes until it is deleted.
    fork(&url("fork"), &format!("{prefix}-trimmed"), GONE.len(), 0);
}

fn drop_data(cluster: &Cluster, prefix: &str) {
    let url = |name: &str| stream(cluster, 0, &format!("{prefix}-{name}"));
    (0..4).for_each(|number| delete(&url(&format!("deleted-{number}"))));
    let trim = client()
        .post(url("trimmed"))
        .header("weir-trim-before", offset(&url("trimmed"), GONE.len()));
    assert_eq!(trim.send().unwrap().status(), 204);
    delete(&url("fork"));
}

fn assert_kept(cluster: &Cluster, prefix: &str) {
    for node in 0..NODES {
        let url = |name: &str| stream(cluster, node, &format!("{prefix}-{name}"));
        (0..4).for_each(|number| assert_holds(&url(&format!("kept-{number}")), &text(100_000)));
        assert_holds(&url("trimmed"), "rest");
    }
}

/// No later backup contains the erased data.
#[test]
fn erase_command_erases_at_once_or_fails() {
    let (s3, backups) = (S3::start(), scratch());
    let flags = ["--groups", "2", "--tier-url", &s3.url("tier"), "--tier-after", "2s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    write_data(&cluster, "old");
    wait_until_tiered(&cluster);
    let (bytes, is_found) = back_up(&cluster, &backups.path().join("before"));
    assert!(is_found && bytes < 200_000, "{bytes}");
    for place in ["journal", "object"] {
        assert!(
            places(&cluster, &s3).iter().any(|found| found.contains(place)),
            "{place}"
        );
    }

    write_data(&cluster, "new");
    ["old", "new"].iter().for_each(|prefix| drop_data(&cluster, prefix));
    let after = backups.path().join("after");
    assert!(!back_up(&cluster, &after).1);
    command(&cluster, 0, &["verify", after.to_str().unwrap()]).unwrap();

    let expiring = client().put(stream(&cluster, 0, "expired")).header("stream-ttl", "1");
    assert_eq!(expiring.body(GONE).send().unwrap().status(), 201);
    eventually("it has expired", || {
        client().head(stream(&cluster, 0, "expired")).send().unwrap().status() == 404
    });
    let said = command(&cluster, 2, &["erase", "--wait"]).unwrap();
    assert!(said.contains("3 of 3 nodes"), "{said}");
    assert_eq!(places(&cluster, &s3), [""; 0]);
    cluster.stop_all();
    cluster.start_all();
    ["old", "new"].iter().for_each(|prefix| assert_kept(&cluster, prefix));

    // Neither a bucket that keeps objects nor a node that is down passes for success.
    declare(Injected::Fault);
    write_data(&cluster, "last");
    wait_until_tiered(&cluster);
    s3.bucket().fault = Fault::KeepsObjects;
    drop_data(&cluster, "last");
    cluster.stop(1);
    let said = command(&cluster, 0, &["erase", "--wait"]).unwrap_err();
    assert!(
        said.contains("AccessDenied") && said.contains("it is unreachable"),
        "{said}"
    );
}

#[test]
fn idle_cluster_erases_by_deadline_or_reports_why() {
    declare(Injected::Fault);
    let s3 = S3::start();
    let flags = [
        "--groups",
        "1",
        "--tier-url",
        &s3.url("tier"),
        "--tier-after",
        "1s",
        "--erase-within",
        "8s",
    ];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    write_data(&cluster, "a");
    wait_until_tiered(&cluster);
    s3.bucket().fault = Fault::OverQuota;
    drop_data(&cluster, "a");
    let is_overdue = || (0..NODES).any(|node| metric(&cluster, node, "weir_erasure_overdue") == 1);
    eventually("the status warns", || {
        status(&cluster, 0)["warnings"]
            .to_string()
            .contains("within erase_within: the objects of group 1")
    });
    assert!(is_overdue());
    s3.bucket().fault = Fault::None;
    eventually("it is erased", || !is_overdue() && places(&cluster, &s3).is_empty());
    assert_kept(&cluster, "a");
    assert!((0..NODES).all(|node| metric(&cluster, node, "weir_erasure_rewritten_bytes_total") > 0));
}

#[test]
fn erasure_waits_for_running_backup() {
    let s3 = S3::start();
    let tier_url = s3.url("tier");
    let flags = [
        "--groups",
        "1",
        "--replication-factor",
        "1",
        "--tier-url",
        &tier_url,
        "--tier-after",
        "1s",
    ];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    let node = cluster.leader_of(1);
    let url = stream(&cluster, node, "large");
    create(&url, "");
    // More than the sockets' buffers take, so that the download stalls.
    let message = noise("message", 4 << 20);
    for _ in 0..6 {
        append(&url, &message);
    }
    wait_until_tiered(&cluster);
    let backup_url = format!("{}/v1/cluster/groups/1/backup", cluster.admin_urls()[node]);
    let mut download = client().get(backup_url).send().unwrap();

    delete(&url);
    let begun = command(&cluster, node, &["erase"]).unwrap();
    let other = (node + 1) % NODES;
    eventually("the erasure waits for the backup", || {
        let waits = status(&cluster, other)["waits"].clone();
        let mut waits = waits.as_array().unwrap().iter();
        waits.any(|wait| wait["waiter"] == "erasure" && wait["holder"] == "backup" && wait["group"] == 1)
    });

    let backup = scratch();
    let mut file = fs::File::create(backup.path().join("group-1")).unwrap();
    download.copy_to(&mut file).unwrap();
    let id = status(&cluster, node)["cluster"].as_str().unwrap().to_owned();
    weir_cluster::verify_group(backup.path(), &id, 1, |_| {}).unwrap();
    follow(&cluster, node, &Printed::find(&begun, "weir cluster erase")).unwrap();
    // The folder 0 may still have the nonce with which the nodes have checked the bucket.
    let mut objects = s3.keys("tier");
    objects.retain(|key| !key.contains("/0/"));
    assert_eq!(objects, [].into());
    eventually("nothing waits", || {
        status(&cluster, other)["waits"] == serde_json::json!([])
    });
}

#[test]
fn backup_waits_for_deleted_fork_chain() {
    let cluster = Cluster::start(&["--groups", "3", "--replication-factor", "1"]);
    let url = |number: usize| stream(&cluster, 0, &format!("version-{number}"));
    create(&url(0), GONE);
    for number in 1..150 {
        fork(&url(number), &format!("version-{}", number - 1), GONE.len(), 0);
    }
    // The last delete releases the whole chain, from group to group and from node to node.
    (0..150).for_each(|number| delete(&url(number)));
    assert!(!back_up(&cluster, &scratch().path().join("backup")).1);
}

#[test]
fn erasure_fails_while_worker_holds_deleted_name() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let subscription = stream(&cluster, 0, "__ds/subscriptions/index");
    let send = |request: reqwest::blocking::RequestBuilder, body: &str| {
        request.body(body.to_owned()).send().unwrap().status().is_success()
    };
    let wakes = client().put(stream(&cluster, 0, "wakes"));
    assert!(send(wakes.header("content-type", "application/json"), "[]"));
    let config = r#"{"type":"pull-wake","pattern":"users/*","wake_stream":"wakes","lease_ttl_ms":600000}"#;
    assert!(send(client().put(&subscription), config));
    create(&stream(&cluster, 0, "users/erika"), "hello");
    eventually("a worker claims the wake", || {
        send(client().post(format!("{subscription}/claim")), r#"{"worker":"slow"}"#)
    });
    delete(&stream(&cluster, 0, "users/erika"));
    let said = command(&cluster, 0, &["erase", "--wait"]).unwrap_err();
    assert!(said.contains("'index' still refers to a deleted stream"), "{said}");
}

/// An erasure that hangs is reported as overdue.
#[test]
fn deadline_survives_node_loss_and_flags_hung_erasure() {
    let mut cluster = Cluster::start(&["--groups", "1", "--erase-within", "8s"]);
    cluster.kill(2);
    eventually("the others have a leader", || cluster.leader_of(1) != 2);
    create(&stream(&cluster, 0, "secret"), GONE);
    delete(&stream(&cluster, 0, "secret"));
    eventually("it is erased, and nothing is overdue", || {
        (0..2).all(|node| {
            files_with_marker(cluster.data_dir(node)).is_empty() && metric(&cluster, node, "weir_erasure_overdue") == 0
        })
    });
    cluster.kill(1);
    eventually("the status warns", || {
        let warnings = status(&cluster, 0)["warnings"].to_string();
        warnings.contains("node 1 has not erased deleted data within erase_within: the erasure is still running")
    });
}
