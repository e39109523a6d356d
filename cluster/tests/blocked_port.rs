//! A node that reaches the others, while they cannot connect to it.

use futures_util::future::join_all;
use weir_cluster::Node;

use crate::partition::Partition;
use crate::support::{append, create_text, name, places, replicas_are_equal, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_blocked_port_hands_its_group_over() {
    let ((mut places, addresses), partition) = (places(3).await, Partition::default());
    let opened = places.iter_mut().map(|place| {
        place.open(|options| {
            options.nodes.clone_from(&addresses);
            options.groups = 1;
            options.platform.network = partition.network_of(&options.peer_address);
        })
    });
    let nodes: Vec<Node> = join_all(opened).await.into_iter().map(Result::unwrap).collect();
    let (blocked, other) = (nodes[0].admin(), nodes[1].admin());
    until("the cluster has settled", || async { other.status().await.settled }).await;
    nodes[1].streams().create(&name("a"), create_text()).await.unwrap();
    let id = blocked.status().await.answered_by;
    until("the first node leads", || async {
        let _ = blocked.transfer(1, id).await;
        other.groups().await[0].leader_node == Some(id)
    })
    .await;

    partition.block_port(&addresses[0]);
    until("another node leads", || async {
        other.groups().await[0].leader_node.is_some_and(|leader| leader != id)
    })
    .await;
    append(&nodes[1], "a", "served").await;

    partition.heal();
    replicas_are_equal(&nodes).await;
}
