//! Files and folders that are replaced, deleted or linked under a running node. It has them open, so it loses nothing, even if it
//! is the only one.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::Cluster;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

use super::erasure::{GONE, files_with_marker};
use super::operator::{append, assert_holds, command, create, delete, metric, stores, stream};

/// The exit code of a process whose data directory another one has.
const IN_USE: i32 = 11;

fn cluster_command(weir: &Server, args: &[&str]) -> String {
    let output = program()
        .arg("cluster")
        .args(args)
        .args(["--admin-url", &weir.admin_url])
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
    match fs::copy(path, &copy) {
        // The node has found an earlier segment replaced, and has rewritten its whole journal.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        copied => copied.and_then(|_| fs::rename(copy, path)).unwrap(),
    }
}

/// The node may be writing there, so the folder is moved away first.
fn remove_folder(path: &Path) {
    let away = scratch();
    fs::rename(path, away.path().join("folder")).unwrap();
}

#[test]
fn single_node_rewrites_its_files_without_scrub() {
    let mut weir = Server::start_with(Storage::Redb, &["--groups", "2"]);
    let url = weir.stream_url("orders");
    let dir = weir.data_dir();
    let mut data = "first".to_owned();
    create(&url, &data);
    declare(Injected::Damage);
    let slips: [(&str, &dyn Fn()); 10] = [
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
        ("truncated segments", &|| {
            segments(&dir)
                .iter()
                .for_each(|segment| fs::write(segment, "").unwrap())
        }),
        ("a truncated identity", &|| {
            fs::write(dir.join("identity.json"), "").unwrap()
        }),
        ("the whole directory", &|| remove_folder(&dir)),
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
        let second = program()
            .args([
                "dev",
                "--listen",
                "127.0.0.1:0",
                "--admin-listen",
                "127.0.0.1:0",
                "--data-dir",
            ])
            .arg(&dir)
            .output();
        assert_eq!(second.unwrap().status.code(), Some(IN_USE), "{what}");
        weir.kill();
        weir.restart();
        assert_holds(&url, &data);
    }
}

#[test]
fn linked_store_is_erased_only_if_node_used_it() {
    let mut weir = Server::start_with(Storage::Redb, &["--groups", "1"]);
    let disk = scratch();
    create(&weir.stream_url("secret"), GONE);
    weir.stop();
    let store = stores(&weir.data_dir()).remove(0);
    let [used, saved] = ["used.redb", "saved.redb"].map(|name| disk.path().join(name));
    fs::copy(&store, &saved).unwrap();
    fs::rename(&store, &used).unwrap();
    symlink(&used, &store).unwrap();
    weir.restart();
    delete(&weir.stream_url("secret"));
    cluster_command(&weir, &["erase", "--wait"]);

    declare(Injected::Damage);
    let link = store.with_extension("link");
    symlink(&saved, &link).unwrap();
    fs::rename(link, store).unwrap();
    assert!(cluster_command(&weir, &["scrub"]).contains("0 damaged"));
    assert_eq!(files_with_marker(&weir.data_dir()), [""; 0]);
    assert_eq!(files_with_marker(disk.path()), [saved.display().to_string()]);
}

#[test]
fn single_node_waits_for_uncreatable_folders() {
    let mut weir = Server::start_with(Storage::Redb, &["--groups", "1"]);
    let url = weir.stream_url("orders");
    create(&url, "first");
    cluster_command(&weir, &["erase", "--wait"]);
    declare(Injected::Damage);
    let folders = ["groups", "journal", "meta"].map(|name| weir.data_dir().join(name));
    for folder in &folders {
        remove_folder(folder);
        // The node may have created it again already.
        while fs::write(folder, "a file in its place").is_err() {
            remove_folder(folder);
        }
    }
    eventually("the node reports all three", || {
        weir.log().matches("replica is damaged").count() >= 3
    });
    eventually("a repair fails", || weir.log().contains("cannot be repaired now"));
    assert_holds(&url, "first");
    folders.iter().for_each(|folder| fs::remove_file(folder).unwrap());
    eventually("all is repaired", || {
        weir.log().matches("replica is repaired").count() >= 3
    });
    append(&url, " second");
    weir.kill();
    weir.restart();
    assert_holds(&url, "first second");
}

#[test]
fn replica_without_folder_is_repaired_in_cluster() {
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

#[test]
fn erasure_detects_store_overwritten_with_old_copy() {
    let cluster = Cluster::start(&["--groups", "1"]);
    create(&stream(&cluster, 0, "secret"), GONE);
    command(&cluster, 0, &["erase", "--wait"]).unwrap();
    let store = stores(cluster.data_dir(2)).remove(0);
    let old = fs::read(&store).unwrap();
    delete(&stream(&cluster, 0, "secret"));
    for _ in 0..2 {
        command(&cluster, 0, &["erase", "--wait"]).unwrap();
    }
    declare(Injected::Damage);
    fs::write(&store, old).unwrap();
    eventually("an erasure succeeds", || {
        command(&cluster, 0, &["erase", "--wait"]).is_ok()
    });
    assert_eq!(files_with_marker(cluster.data_dir(2)), [""; 0]);
}
