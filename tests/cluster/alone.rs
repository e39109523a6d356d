//! One node goes on alone, by the procedure of src/docs/kubernetes.md, "Lost majority".

use std::fs;

use weir_test_kit::cluster::Cluster;
use weir_test_kit::process::program;
use weir_test_kit::seeded;
use weir_test_kit::wait::eventually;

use super::load::{Load, wait_for_writes};

/// Not the first of the list, which would form a new cluster if it found none.
const SURVIVOR: usize = 1;
const LOST: [usize; 2] = [0, 2];

const FORCE: [&str; 2] = ["--force-new-cluster", "yes"];

/// The exit code of a node that no cluster accepts.
const NO_CLUSTER: Option<i32> = Some(15);

#[test]
fn forced_cluster_under_load_gets_new_nodes() {
    let mut cluster = Cluster::start(&["--groups", "4"]);
    let (urls, mut rng) = (cluster.urls(), seeded());
    let mut load = Load::create(&urls[0]);
    load.during(&urls, &mut rng, |_| wait_for_writes(&urls[0]));
    // Nothing that was acknowledged is only on the others.
    cluster.assert_replicas_equal();
    LOST.iter().for_each(|node| cluster.kill(*node));
    cluster.stop(SURVIVOR);
    LOST.iter()
        .for_each(|node| fs::remove_dir_all(cluster.data_dir(*node)).unwrap());

    // All nodes get the setting, as all pods do. Those without data refuse it.
    for node in LOST {
        assert_eq!(cluster.start_with(node, &FORCE), NO_CLUSTER);
    }
    assert_eq!(cluster.start_with(SURVIVOR, &FORCE), None);
    load.during(&urls[SURVIVOR..=SURVIVOR], &mut rng, |_| {
        wait_for_writes(&urls[SURVIVOR]);
        cluster.start_all();
        let admin = &cluster.admin_urls()[SURVIVOR];
        let ask = |args: &[&str]| {
            let mut command = program();
            command.args(["cluster", "--admin-url", admin]).args(args);
            command.output().unwrap().status.success()
        };
        eventually("there are three nodes again", || {
            ask(&["status", "--wait", "--nodes", "3"])
        });
        // Without the setting.
        cluster.stop(SURVIVOR);
        cluster.start_all();
        eventually("the cluster is settled", || ask(&["status", "--wait", "--nodes", "3"]));
    });
    for url in &urls {
        load.check(url, "after the loss");
    }
    load.finish(&urls, &mut rng);
    let admin = &cluster.admin_urls()[SURVIVOR];
    eventually("the replicas are equal", || {
        let mut command = program();
        command.args(["cluster", "--admin-url", admin, "groups", "--hash"]);
        command.output().unwrap().status.success()
    });
}
