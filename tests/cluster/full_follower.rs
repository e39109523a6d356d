//! One disk of three is smaller than the data. Its node forwards reads, reports its state, and recovers by itself.

use weir_test_kit::cluster::Cluster;
use weir_test_kit::disk::Disk;
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::wait::eventually;

use super::operator::{admin, append, assert_holds, client, create, delete, status, stream};

const SMALL: usize = 2;
const STREAMS: usize = 8;

fn leave_little_space(disk: &Disk) {
    eventually("the journal has its segments", || {
        let before = disk.free_bytes();
        std::thread::sleep(std::time::Duration::from_secs(2));
        before.abs_diff(disk.free_bytes()) < 1 << 20
    });
    disk.take("ballast", disk.free_bytes() - (70 << 20));
}

/// It recovers after deletes, or when it gets more space.
#[test]
fn full_follower_forwards_reads_and_recovers() {
    let Some(disk) = Disk::mount_or_skip(1 << 30) else {
        return;
    };
    let home = scratch();
    let dirs = vec![home.path().join("1"), home.path().join("2"), disk.path().join("data")];
    let mut cluster = Cluster::start_in(home, dirs, &["--groups", "2", "--keep-log-bytes", "4194304"]);
    leave_little_space(&disk);
    let message = noise("message", 1 << 20);
    let is_ready = |cluster: &Cluster| admin(cluster, SMALL, "/readyz").0 == 200;
    let overfill = |cluster: &Cluster, round: &str| {
        eventually("the other nodes lead", || {
            cluster
                .groups()
                .into_iter()
                .all(|group| cluster.leader_of(group) != SMALL)
        });
        for number in 0..STREAMS {
            let url = stream(cluster, 0, &format!("big/{number}"));
            create(&url, "");
            (0..12).for_each(|_| append(&url, &message));
        }
        for number in 0..STREAMS {
            let url = stream(cluster, SMALL, &format!("{round}/{number}"));
            create(&url, round);
            assert_holds(&url, round);
        }
        eventually("the node reports its disk", || {
            // A follower that applies slowly may have taken everything into its journal. It is behind once it refuses an entry.
            append(&stream(cluster, 0, "big/0"), "x");
            let (_, reason) = admin(cluster, SMALL, "/readyz");
            reason.starts_with("a local replica is behind because the disk is full")
        });
        let status = status(cluster, 0);
        assert_eq!(
            (&status["settled"], &status["problems"][0]["node"]),
            (&false.into(), &3.into()),
            "{status}"
        );
        assert!(disk.free_bytes() > 4 << 20, "the reserve is used up");
    };

    overfill(&cluster, "first");
    (0..STREAMS).for_each(|number| delete(&stream(&cluster, SMALL, &format!("big/{number}"))));
    eventually("the node has recovered", || is_ready(&cluster));
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();

    overfill(&cluster, "second");
    cluster.stop(SMALL);
    cluster.start_all();
    assert_holds(&stream(&cluster, SMALL, "second/0"), "second");
    disk.remove("ballast");
    eventually("the node has caught up", || is_ready(&cluster));
    cluster.assert_replicas_equal();
}

#[test]
fn writes_get_507_when_both_followers_are_full() {
    let Some(disk) = Disk::mount_or_skip(1 << 30) else {
        return;
    };
    let home = scratch();
    let dirs = vec![home.path().join("1"), disk.path().join("2"), disk.path().join("3")];
    let cluster = Cluster::start_in(home, dirs, &["--groups", "1"]);
    let url = stream(&cluster, 0, "big");
    create(&url, "");
    leave_little_space(&disk);
    eventually("the node with space leads", || cluster.leader_of(1) == 0);
    let message = noise("message", 1 << 20);
    let post = || {
        client()
            .post(&url)
            .header("content-type", "text/plain")
            .body(message.clone())
            .send()
            .unwrap()
            .status()
            .as_u16()
    };
    assert_eq!(
        std::iter::repeat_with(post).take(40).find(|status| *status != 204),
        Some(507)
    );
    delete(&url);
}
