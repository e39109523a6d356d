//! Nodes that restart at other addresses, by the procedure of src/docs/kubernetes.md, "Move a cluster".

use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::seeded;

use super::load::{Load, wait_for_writes};

#[test]
fn addresses_change_singly_and_together_under_load() {
    let mut cluster = Cluster::start(&["--groups", "4"]);
    let (urls, mut rng) = (cluster.urls(), seeded());
    let mut load = Load::create(&urls[0]);
    load.during(&urls, &mut rng, |_| {
        for node in 0..NODES {
            wait_for_writes(&urls[0]);
            cluster.stop(node);
            cluster.move_away(&[node]);
            cluster.start_all();
            cluster.wait_until_settled();
        }
        wait_for_writes(&urls[0]);
        cluster.stop_all();
        cluster.move_away(&[0, 1, 2]);
        cluster.start_all();
        cluster.wait_until_settled();
        wait_for_writes(&urls[0]);
    });
    for url in &urls {
        load.check(url, "after the moves");
    }
    load.finish(&urls, &mut rng);
    cluster.assert_replicas_equal();
    assert!(load.acknowledged() > 100, "the load did not run");
}

/// Either of them may lead then, and the other one knows only its old address.
#[test]
fn two_nodes_that_move_together_meet_through_the_third() {
    let mut cluster = Cluster::start(&["--groups", "2"]);
    cluster.kill(0);
    cluster.kill(1);
    cluster.move_away(&[0, 1]);
    cluster.set_flags(&["--join", &cluster.ports().peer(2)]);
    cluster.start_all();
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();
}
