//! Adding nodes, moving replicas, removing nodes, transferring leadership.

use std::time::Duration;

use weir_admin_api::groups::Group;
use weir_budget::Client;
use weir_cluster::Node;
use weir_cluster::meta::{Command, GroupId, NodeId, StartMove};
use weir_protocol::{Consistency, WriteOptions};
use weir_test_kit::wait::eventually_async;

use crate::support::{Place, append, create_text, name, places, read_all, replicas_are_equal, three, until_led};

fn is_settled(groups: &[Group], replicas: usize) -> bool {
    let settled = |group: &Group| {
        group.change.is_none()
            && group.leader.is_some()
            && group.replicas.len() == replicas
            && group
                .replicas
                .iter()
                .all(|replica| replica.lag.is_some_and(|lag| lag < 100))
    };
    groups.iter().all(settled)
}

/// Three nodes with ten streams, and a fourth one that joins them.
async fn three_and_one_more() -> (Vec<Place>, Vec<Node>, Node) {
    let (mut places, nodes) = three().await;
    for stream in 0..10 {
        let stream = format!("s/{stream}");
        nodes[0]
            .streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(&nodes[1], &stream, &stream).await;
    }
    let mut place = Place::new().await;
    let join = vec![places[0].address.clone()];
    let fourth = place.open(move |options| options.join = join).await.unwrap();
    places.push(place);
    (places, nodes, fourth)
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_from_one_node_to_three_keeps_streams() {
    let (mut places, addresses) = places(3).await;
    let mut nodes = vec![places[0].open(|_| {}).await.unwrap()];
    for stream in 0..20 {
        let stream = format!("s/{stream}");
        nodes[0]
            .streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(&nodes[0], &stream, &stream).await;
    }
    for place in &mut places[1..] {
        let join = vec![addresses[0].clone()];
        nodes.push(place.open(move |options| options.join = join).await.unwrap());
        // It has no replica yet, or an empty one, and serves requests all the same. Whatever has to wait for the
        // replica fails after ten seconds.
        let new = nodes.last().unwrap();
        for stream in 0..20 {
            let stream = format!("s/{stream}");
            let text = read_all(new, &stream, Consistency::Linearizable).await;
            assert!(text.starts_with(&stream), "{text}");
            append(new, &stream, "-").await;
        }
    }
    eventually_async("every group has three replicas", || async {
        is_settled(&nodes[0].admin().overview.groups().await, 3)
    })
    .await;
    eventually_async("all three vote in the meta group", || async {
        nodes[0]
            .admin()
            .overview
            .nodes()
            .iter()
            .filter(|node| node.votes_in_meta_group)
            .count()
            == 3
    })
    .await;
    replicas_are_equal(&nodes).await;
    // The first node, from which all data came, shuts down.
    nodes.remove(0).close().await.unwrap();
    for stream in 0..20 {
        let stream = format!("s/{stream}");
        append(&nodes[0], &stream, "+").await;
        let text = read_all(&nodes[1], &stream, Consistency::Linearizable).await;
        assert_eq!(text, format!("{stream}--+"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_move_and_decommission_complete() {
    let (_places, nodes, fourth) = three_and_one_more().await;
    let id = fourth.admin().overview.status().await.answered_by;
    eventually_async("the new node has its share", || async {
        let groups = fourth.admin().overview.groups().await;
        let share = groups
            .iter()
            .flat_map(|group| &group.replicas)
            .filter(|replica| replica.node == id);
        share.count() >= 2 && is_settled(&groups, 3)
    })
    .await;
    // The first node is removed for good.
    let leaving = NodeId(nodes[0].admin().overview.status().await.answered_by);
    fourth
        .admin()
        .control
        .execute(Command::SetDraining(leaving))
        .await
        .unwrap();
    eventually_async("nothing is in the way of removing the node", || async {
        let nodes = fourth.admin().overview.nodes();
        let leaving = nodes.iter().find(|node| node.id == leaving.0).unwrap();
        leaving.in_the_way.as_ref().is_some_and(Vec::is_empty)
    })
    .await;
    fourth
        .admin()
        .control
        .execute(Command::RemoveNode(leaving))
        .await
        .unwrap();
    nodes[0].close().await.unwrap();
    for stream in 0..10 {
        let stream = format!("s/{stream}");
        append(&nodes[1], &stream, "+").await;
        let text = read_all(&fourth, &stream, Consistency::Linearizable).await;
        assert_eq!(text, format!("{stream}+"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_on_request() {
    let (_places, nodes) = three().await;
    until_led(&nodes[0]).await;
    let group = nodes[0].admin().overview.groups().await.remove(0);
    let target = group
        .replicas
        .iter()
        .find(|replica| Some(replica.id) != group.leader)
        .unwrap();
    let target = target.node;
    eventually_async("the target of the transfer leads", || async {
        // Repeated, as a target that lacks entries at that moment refuses.
        let _ = nodes[1].admin().leaders.transfer(group.id, target).await;
        let now = nodes[2].admin().overview.groups().await;
        now.iter()
            .any(|now| now.id == group.id && now.leader_node == Some(target))
    })
    .await;
    let unknown = nodes[0].admin().leaders.transfer(999, target).await;
    assert!(unknown.is_err());
    assert!(
        nodes[0]
            .admin()
            .control
            .execute(StartMove {
                group: GroupId(group.id),
                from: None,
                to: None,
            })
            .await
            .is_err()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_to_self_keeps_leader() {
    let (mut places, _) = places(1).await;
    let node = places[0].open(|_| {}).await.unwrap();
    node.streams()
        .create(Client::node(), &name("s"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    until_led(&node).await;
    for group in node.admin().overview.groups().await {
        node.admin().leaders.transfer(group.id, 1).await.unwrap();
    }
    append(&node, "s", "x").await;
    assert_eq!(read_all(&node, "s", Consistency::Linearizable).await, "x");
}

/// A leader that transfers its leadership takes no proposals until another replica leads.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_avoids_unresponsive_node() {
    let (_places, mut nodes) = three().await;
    for stream in 0..12 {
        nodes[0]
            .streams()
            .create(
                Client::node(),
                &name(&format!("s/{stream}")),
                create_text(),
                WriteOptions::default(),
            )
            .await
            .unwrap();
    }
    let gone = nodes.pop().unwrap();
    let id = gone.admin().overview.status().await.answered_by;
    gone.close().await.unwrap();
    eventually_async("the others lead", || async {
        let groups = nodes[0].admin().overview.groups().await;
        groups
            .iter()
            .all(|group| group.leader_node.is_some_and(|node| node != id))
    })
    .await;
    // Wait until the node counts as gone.
    tokio::time::sleep(Duration::from_secs(2)).await;
    for group in nodes[0].admin().overview.groups().await {
        assert!(nodes[0].admin().leaders.transfer(group.id, id).await.is_err());
    }
    // No group is waiting for another election.
    for stream in 0..12 {
        append(&nodes[stream % 2], &format!("s/{stream}"), "x").await;
    }
}

/// A move may be aborted only while its new replica has no vote, which only the group itself knows.
#[tokio::test(flavor = "multi_thread")]
async fn decommission_during_move_keeps_quorum() {
    let (_places, nodes, fourth) = three_and_one_more().await;
    let id = NodeId(fourth.admin().overview.status().await.answered_by);
    // The delays range from the first step of the first move to the last step of the second.
    for delay_ms in [0, 400, 800, 1200, 1600, 2000] {
        nodes[0].admin().control.execute(Command::SetActive(id)).await.unwrap();
        eventually_async("something moves to the new node", || async {
            let groups = nodes[0].admin().overview.groups().await;
            groups
                .iter()
                .any(|group| group.replicas.iter().any(|replica| replica.node == id.0))
        })
        .await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        nodes[0]
            .admin()
            .control
            .execute(Command::SetDraining(id))
            .await
            .unwrap();
        eventually_async("all groups are as they should be without it", || async {
            let groups = nodes[0].admin().overview.groups().await;
            let mut replicas = groups.iter().flat_map(|group| &group.replicas);
            is_settled(&groups, 3) && replicas.all(|replica| replica.node != id.0)
        })
        .await;
    }
    nodes[0].admin().control.execute(Command::RemoveNode(id)).await.unwrap();
    fourth.close().await.unwrap();
    replicas_are_equal(&nodes).await;
    for stream in 0..10 {
        let stream = format!("s/{stream}");
        append(&nodes[0], &stream, "+").await;
        let text = read_all(&nodes[2], &stream, Consistency::Linearizable).await;
        assert_eq!(text, format!("{stream}+"));
    }
}
