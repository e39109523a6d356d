//! Cordons and transfers at the edges: an older cluster version, a restart, a lost disk, a failed transfer, and no meta leader.

use weir_cluster::Node;
use weir_cluster::meta::NodeId;
use weir_test_kit::wait::eventually_async;

use crate::support::{places, three};

async fn lead(asked: &Node, node: u64) {
    let admin = asked.admin();
    eventually_async("the node leads, and is pinned", || async {
        let _ = admin.leaders.transfer(1, node).await;
        admin.overview.groups().await[0].leader_node == Some(node) && admin.leaders.pinned_leader(1) == Some(node)
    })
    .await;
}

fn id(node: &Node) -> u64 {
    node.admin().local.node_health().node
}

#[tokio::test(flavor = "multi_thread")]
async fn pin_outlasts_failed_transfer_and_cordon_outlasts_restart() {
    let (mut places, mut nodes) = three().await;
    let third = nodes.pop().unwrap();
    let stopped = id(&third);
    let admin = nodes[0].admin();
    let leader = id(&nodes[1]);
    eventually_async("the cluster has settled", || async {
        admin.overview.status().await.settled
    })
    .await;
    third.close().await.unwrap();
    eventually_async("the others have a meta leader", || async {
        admin.leaders.uncordon(stopped).await.is_ok()
    })
    .await;
    eventually_async("a transfer fails, and leaves the pin", || async {
        // A leader accepts the stopped node as its successor until it has missed some heartbeats.
        lead(&nodes[0], leader).await;
        admin.leaders.transfer(1, stopped).await.is_err() && admin.leaders.pinned_leader(1) == Some(leader)
    })
    .await;

    admin.leaders.cordon(stopped).await.unwrap();
    let third = places[2].open(|_| {}).await.unwrap();
    eventually_async("the restarted node is cordoned", || async {
        third.admin().control.states().borrow().is_cordoned(NodeId(stopped))
            && !third.admin().local.node_health().may_lead
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_id_of_replaced_node_is_refused() {
    let (mut places, mut nodes) = three().await;
    let third = nodes.pop().unwrap();
    let old = id(&third);
    let admin = nodes[0].admin();
    admin.leaders.cordon(old).await.unwrap();
    third.close().await.unwrap();
    places[2].wipe();
    let join = vec![places[0].address.clone(), places[1].address.clone()];
    let replaced = places[2].open(|options| options.join = join).await.unwrap();
    let new = NodeId(id(&replaced));
    eventually_async("the new node has inherited the cordon", || async {
        admin.control.states().borrow().is_cordoned(new)
    })
    .await;

    // Once the old node is removed, the meta group refuses it for that.
    for result in [admin.leaders.uncordon(old).await, admin.leaders.cordon(old).await] {
        assert!(result.is_err(), "{result:?}");
    }
    assert!(admin.control.states().borrow().is_cordoned(new));
}

#[tokio::test(flavor = "multi_thread")]
async fn transfer_works_without_meta_leader() {
    // Of two nodes, only the first votes in the meta group. The second gets the only replica of some group.
    let (mut places, addresses) = places(2).await;
    let first = places[0].open(|options| options.replication_factor = 1).await.unwrap();
    let join = vec![addresses[0].clone()];
    let second = places[1].open(|options| options.join = join).await.unwrap();
    let admin = second.admin();
    let led = || async {
        admin
            .overview
            .groups()
            .await
            .into_iter()
            .find(|group| group.leader_node == Some(2))
    };
    eventually_async("the second node has a group", || async {
        led().await.is_some() && admin.overview.status().await.settled
    })
    .await;
    let group = led().await.unwrap().id;
    first.close().await.unwrap();
    admin.leaders.transfer(group, 2).await.unwrap();
    assert_eq!(admin.leaders.pinned_leader(group), None);
}
