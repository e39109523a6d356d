//! A cluster is settled only if any one node may be stopped.

use futures_util::future::join_all;
use weir_admin_api::recovery::RecoveryRequest;
use weir_cluster::Node;
use weir_cluster::meta::NodeId;
use weir_test_kit::wait::eventually_async;

use crate::support::{places, three};

async fn until_settled(node: &Node) {
    eventually_async("it has settled", || async {
        node.admin().overview.status().await.settled
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_serve_once_a_recovery_has_settled() {
    let (_places, nodes) = three().await;
    until_settled(&nodes[0]).await;
    nodes[0]
        .admin()
        .recovery
        .recover(RecoveryRequest::default())
        .await
        .unwrap();
    eventually_async("the recovery has settled", || async {
        let status = nodes[0].admin().overview.status().await;
        status.settled && status.recovery.is_some()
    })
    .await;
    for node in &nodes {
        assert_eq!(node.admin().local.why_not_ready(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_know_a_change_once_it_has_settled() {
    let (_places, nodes) = three().await;
    until_settled(&nodes[0]).await;
    let id = nodes[2].admin().local.node_health().node;
    nodes[0].admin().leaders.cordon(id).await.unwrap();
    until_settled(&nodes[0]).await;
    for node in &nodes {
        assert!(node.admin().control.states().borrow().is_cordoned(NodeId(id)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_turns_clients_away_keeps_the_cluster_unsettled() {
    let (_places, nodes) = three().await;
    until_settled(&nodes[0]).await;
    nodes[2].admin().local.set_client_port_open(false);
    for node in &nodes {
        assert!(!node.admin().overview.status().await.settled);
    }
    nodes[2].admin().local.set_client_port_open(true);
    until_settled(&nodes[0]).await;
}

/// Without another node, the meta group would have no majority.
#[tokio::test(flavor = "multi_thread")]
async fn stopped_voter_without_replicas_keeps_the_cluster_unsettled() {
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| {
        place.open(|options| {
            options.nodes.clone_from(&addresses);
            options.groups = 1;
            options.replication_factor = 1;
        })
    });
    let mut nodes = Vec::from_iter(join_all(opened).await.into_iter().map(Result::unwrap));
    until_settled(&nodes[0]).await;
    let has_no_replica = |node: &Node| node.admin().local.report().replicas.len() == 1;
    let stopped = nodes.remove(nodes.iter().position(has_no_replica).unwrap());
    stopped.close().await.unwrap();
    let status = eventually_async("all groups have a leader, and the node is known to be down", || async {
        let status = nodes[0].admin().overview.status().await;
        let is_led = status.meta_leader.is_some() && status.groups_without_leader.is_empty();
        (is_led && status.nodes.iter().any(|node| !node.answers)).then_some(status)
    })
    .await;
    assert!(!status.settled);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_is_unsettled_until_configured_nodes_join() {
    let (mut places, addresses) = places(2).await;
    let first = places[0].open(|_| {}).await.unwrap();
    until_settled(&first).await;
    first.close().await.unwrap();
    drop(first);
    let first = places[0]
        .open(|options| options.nodes = addresses.clone())
        .await
        .unwrap();
    eventually_async("it is ready", || async {
        first.admin().local.why_not_ready().is_none()
    })
    .await;
    let status = first.admin().overview.status().await;
    assert_eq!((status.settled, status.missing_nodes), (false, 1));
    let join = addresses[..1].to_vec();
    let _second = places[1].open(|options| options.join = join).await.unwrap();
    until_settled(&first).await;
    assert_eq!(first.admin().overview.status().await.missing_nodes, 0);
}
