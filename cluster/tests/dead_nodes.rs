//! A node that stays dead has its replicas rebuilt on spare nodes.

use std::time::Duration;

use weir_budget::Client;
use weir_cluster::{Node, RepairOptions};
use weir_protocol::{Consistency, WriteOptions};
use weir_test_kit::wait::eventually_async;

use crate::support::{Place, append, create_text, name, places, read_all};

async fn in_zones(zones: &[&str]) -> (Vec<Place>, Vec<Node>) {
    let (mut places, addresses) = places(zones.len()).await;
    let opened = places.iter_mut().zip(zones).map(|(place, zone)| {
        place.open(|options| (options.nodes, options.zone) = (addresses.clone(), (*zone).to_owned()))
    });
    let nodes = futures_util::future::try_join_all(opened).await.unwrap();
    eventually_async("the cluster is settled", || async {
        nodes[0].admin().overview.status().await.settled
    })
    .await;
    (places, nodes)
}

fn replace_after(nodes: &[Node], seconds: u64) {
    let options = RepairOptions {
        replace_after: Duration::from_secs(seconds),
        ..RepairOptions::default()
    };
    nodes.iter().for_each(|node| node.configure_repairs(options));
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_replicas_move_within_zone_unless_disabled() {
    let (mut places, mut nodes) = in_zones(&["a", "a", "b", "c", "c"]).await;
    let admin = nodes[0].admin();
    let replicas = |node: usize| admin.overview.nodes()[node].replicas;
    let warnings = admin.overview.status().await.warnings;
    assert!(
        warnings.len() == 1 && warnings[0].contains("more nodes (5) than groups (3)"),
        "{warnings:?}"
    );
    nodes[0]
        .streams()
        .create(Client::node(), &name("kept"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "kept", "data").await;

    replace_after(&nodes, 0);
    nodes.pop().unwrap().close().await.unwrap();
    eventually_async("the node is missed", || async {
        !admin.overview.status().await.nodes[4].answers
    })
    .await;
    // Nothing moves, although more time passes than the setting below allows.
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert!(replicas(4) > 0 && !admin.overview.status().await.settled);

    replace_after(&nodes, 5);
    eventually_async("the replicas have moved", || async {
        replicas(4) == 0 && admin.overview.status().await.settled
    })
    .await;
    assert_eq!(replicas(3), 3);
    assert!(admin.overview.status().await.warnings[0].contains("node 5 has been unreachable"));
    assert_eq!(read_all(&nodes[3], "kept", Consistency::Linearizable).await, "data");

    let returned = places[4].open(|options| options.zone = "c".to_owned()).await.unwrap();
    eventually_async("it has its share again", || async {
        replicas(4) > 0 && admin.overview.status().await.settled
    })
    .await;
    assert_eq!(read_all(&returned, "kept", Consistency::Linearizable).await, "data");
}

#[tokio::test(flavor = "multi_thread")]
async fn zone_with_majority_causes_warning() {
    let (_places, nodes) = in_zones(&["a", "a", "b"]).await;
    assert_eq!(
        nodes[2].admin().overview.status().await.warnings,
        ["zone a holds a majority of the replicas in 3 of 3 groups: these groups stop if that zone fails"]
    );
}
