//! Backups with a dying node or a slow client, and mistakes around a restore.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::operator::{append, assert_holds, client, command, create, delete, noise, status, stores, stream};
use crate::harness::cluster::{Cluster, NODES};
use crate::harness::process::program;
use crate::harness::proxy::{Fate, Proxy};
use crate::harness::{scratch, tests_dir};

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
