//! A node that reaches the others, while they cannot connect to it.

use std::time::Duration;

use futures_util::future::join_all;
use weir_budget::Client;
use weir_cluster::{Node, NodeOptions};
use weir_protocol::WriteOptions;
use weir_test_kit::wait::eventually_async;

use crate::partition::Partition;
use crate::support::{Place, append, create_text, name, places, replicas_are_equal};

/// Three nodes with one group, and the id of the first, which leads it.
pub(crate) async fn three(partition: &Partition) -> (Vec<Place>, Vec<Node>, u64) {
    three_with(|_, options| options.platform.network = partition.network_of(&options.peer_address)).await
}

/// As [`three`], with options for the node of each index.
pub(crate) async fn three_with(wish: impl Fn(usize, &mut NodeOptions)) -> (Vec<Place>, Vec<Node>, u64) {
    let (mut places, addresses) = places(3).await;
    // A node is sick only beside others that are quick.
    places.iter_mut().for_each(Place::use_tmpfs);
    let (addresses, wish) = (&addresses, &wish);
    let opened = places.iter_mut().enumerate().map(|(index, place)| {
        place.open(move |options| {
            options.nodes.clone_from(addresses);
            options.groups = 1;
            wish(index, options);
        })
    });
    let nodes: Vec<Node> = join_all(opened).await.into_iter().map(Result::unwrap).collect();
    let (blocked, other) = (nodes[0].admin(), nodes[1].admin());
    eventually_async("the cluster has settled", || async {
        other.overview.status().await.settled
    })
    .await;
    nodes[1]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    let id = blocked.overview.status().await.answered_by;
    eventually_async("the first node leads", || async {
        let _ = blocked.leaders.transfer(1, id).await;
        other.overview.groups().await[0].leader_node == Some(id)
    })
    .await;
    (places, nodes, id)
}

pub(crate) async fn until_handed_over(node: &Node, from: u64) {
    eventually_async("another node leads", || async {
        node.admin().overview.groups().await[0]
            .leader_node
            .is_some_and(|leader| leader != from)
    })
    .await;
    append(node, "a", "served").await;
}

async fn until_leads_nothing(node: &Node) {
    eventually_async("the node reports no leadership", || async {
        let replicas = node.admin().local.report().replicas;
        replicas
            .iter()
            .all(|replica| !replica.leads && replica.worst_lag.is_none())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_leader_reports_no_leadership() {
    let partition = Partition::default();
    let (places, nodes, _) = three(&partition).await;
    assert!(nodes[0].admin().local.report().replicas[1].leads);
    partition.isolate(&places[0].address);
    until_leads_nothing(&nodes[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_blocked_port_transfers_leadership() {
    let partition = Partition::default();
    let (places, nodes, id) = three(&partition).await;
    partition.block_port(&places[0].address);
    eventually_async("the node is not ready", || async { !nodes[0].admin().local.is_ready() }).await;
    until_handed_over(&nodes[1], id).await;
    let reason = nodes[0].admin().local.why_not_ready().unwrap();
    assert!(reason.starts_with("the other nodes cannot connect"), "{reason}");
    until_leads_nothing(&nodes[0]).await;

    partition.heal();
    eventually_async("the node is ready", || async { nodes[0].admin().local.is_ready() }).await;
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_leader_stays_until_others_have_majority() {
    let partition = Partition::default();
    let (mut places, mut nodes, id) = three(&partition).await;
    nodes.remove(2).close().await.unwrap();
    let admin = nodes[0].admin();
    let term = || {
        admin
            .local
            .report()
            .replicas
            .iter()
            .find(|replica| replica.group == 1)
            .unwrap()
            .term
    };
    let before = term();
    partition.block_port(&places[0].address);
    eventually_async("the node has noticed", || async {
        let mut troubles = admin
            .overview
            .status()
            .await
            .nodes
            .into_iter()
            .filter_map(|node| node.trouble);
        troubles.any(|trouble| trouble.contains("cannot connect"))
    })
    .await;
    tokio::time::sleep(Duration::from_secs(4)).await;
    append(&nodes[0], "a", "kept").await;
    assert_eq!(term(), before);
    eventually_async("the only node that serves is ready", || async {
        admin.local.is_ready()
    })
    .await;

    let opened = places[2].open(|options| options.platform.network = partition.network_of(&options.peer_address));
    nodes.push(opened.await.unwrap());
    until_handed_over(&nodes[1], id).await;
    partition.heal();
    replicas_are_equal(&nodes).await;
}
