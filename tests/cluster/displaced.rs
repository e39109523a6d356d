//! Files and folders that are replaced, deleted or linked under a running node. It has them open, so it loses nothing, even if it
//! is the only one.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::erasure::{GONE, files_with_marker};
use super::operator::{append, assert_holds, command, create, delete, metric, stores, stream};
use crate::harness::alarms::{Injected, declare};
use crate::harness::cluster::Cluster;
use crate::harness::process::{eventually, program};
use crate::harness::{Storage, Weir, scratch};

fn cluster_command(weir: &Weir, args: &[&str]) -> String {
    let output = program()
        .arg("cluster")
        .args(args)
        .args(["--admin-url", &weir.admin_url()])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir.join("journal"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "seg"))
        .collect()
}

/// As rsync does it.
fn replace_by_copy(path: &Path) {
    let copy = path.with_extension("tmp");
    fs::copy(path, &copy).unwrap();
    fs::rename(copy, path).unwrap();
}

/// The node may be writing there, so the folder is moved away first.
fn remove_folder(path: &Path) {
    let away = scratch();
    fs::rename(path, away.path().join("folder")).unwrap();
}

#[test]
fn sole_node_writes_its_files_again_without_a_scrub() {
    let mut weir = Weir::start_with(Storage::Redb, &["--groups", "2"], None);
    let url = weir.stream_url("orders");
    let dir = weir.data_dir();
    let mut data = "first".to_owned();
    create(&url, &data);
    declare(Injected::Damage);
    let slips: [(&str, &dyn Fn()); 7] = [
        ("replaced stores", &|| {
            stores(&dir).iter().for_each(|store| replace_by_copy(store))
        }),
        ("a replica's folder", &|| {
            remove_folder(stores(&dir)[0].parent().unwrap())
        }),
        ("the folder of all replicas", &|| remove_folder(&dir.join("groups"))),
        ("replaced segments", &|| {
            segments(&dir).iter().for_each(|segment| replace_by_copy(segment))
        }),
        ("the journal", &|| remove_folder(&dir.join("journal"))),
        ("the meta state", &|| remove_folder(&dir.join("meta"))),
        ("the identity", &|| fs::remove_file(dir.join("identity.json")).unwrap()),
    ];
    for (what, slip) in slips {
        // Purges the logs, so that only the stores have the data.
        cluster_command(&weir, &["erase", "--wait"]);
        let count = |text: &str| weir.log().matches(text).count();
        let repaired = count("replica is repaired");
        slip();
        append(&url, what);
        data += what;
        eventually(what, || count("replica is repaired") > repaired);
        assert!(cluster_command(&weir, &["scrub"]).contains("0 damaged"), "{what}");
        weir.kill();
        weir.restart();
        assert_holds(&url, &data);
    }
}

#[test]
fn store_that_is_moved_to_another_disk_is_erased_there() {
    let weir = Weir::start_with(Storage::Redb, &["--groups", "1"], None);
    let disk = scratch();
    create(&weir.stream_url("secret"), GONE);
    cluster_command(&weir, &["erase", "--wait"]);
    let store = stores(&weir.data_dir()).remove(0);
    let moved = disk.path().join("streams.redb");
    let link = store.with_extension("link");
    declare(Injected::Damage);
    fs::copy(&store, &moved).unwrap();
    symlink(&moved, &link).unwrap();
    assert_eq!(files_with_marker(disk.path()).len(), 1);
    fs::rename(link, store).unwrap();
    delete(&weir.stream_url("secret"));
    cluster_command(&weir, &["scrub"]);
    cluster_command(&weir, &["erase", "--wait"]);
    assert_eq!(
        [files_with_marker(disk.path()), files_with_marker(&weir.data_dir())].concat(),
        [""; 0]
    );
}

#[test]
fn replica_without_its_folder_is_repaired_in_a_cluster() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    create(&stream(&cluster, 0, "orders"), "first");
    let leader = cluster.leader_of(1);
    declare(Injected::Damage);
    remove_folder(stores(cluster.data_dir(leader))[0].parent().unwrap());
    command(&cluster, 0, &["scrub"]).unwrap();
    assert_eq!(metric(&cluster, leader, "weir_repairs_total"), 1);
    cluster.kill(leader);
    cluster.start_all();
    cluster.assert_replicas_equal();
    assert_holds(&stream(&cluster, leader, "orders"), "first");
}
