//! Nodes that restart at other addresses, as in the restore procedure of `src/docs/kubernetes.md`.

use std::cell::Cell;

use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::WriteOptions;
use weir_test_kit::wait::eventually_async;

use crate::support::{Place, append, create_text, name, read_all, replicas_are_equal, three, until_led};

/// Opens all nodes at once. Each gets the current addresses of all.
async fn open_all(places: &mut [Place]) -> Vec<Node> {
    let addresses: Vec<String> = places.iter().map(|place| place.address.clone()).collect();
    let opened = places.iter_mut().map(|place| {
        let addresses = addresses.clone();
        place.open(move |options| options.nodes = addresses)
    });
    let nodes = futures_util::future::join_all(opened).await;
    nodes.into_iter().map(Result::unwrap).collect()
}

async fn close_all(nodes: Vec<Node>) {
    for closed in futures_util::future::join_all(nodes.iter().map(Node::close)).await {
        closed.unwrap();
    }
}

/// Waits until the cluster knows all addresses, and writes through each node.
async fn all_take_part(places: &[Place], nodes: &[Node]) {
    until_led(&nodes[0]).await;
    for node in nodes {
        eventually_async("every node knows where all are", || async {
            let known = node.admin().overview.nodes();
            let is_known = |place: &Place| known.iter().any(|node| node.peer_address == place.address);
            places.iter().all(is_known)
        })
        .await;
        append(node, "a", "+").await;
    }
    let expected = format!("kept{}", "+".repeat(nodes.len()));
    for node in nodes {
        assert_eq!(read_all(node, "a", Default::default()).await, expected);
    }
    replicas_are_equal(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_find_each_other_after_all_addresses_change() {
    let (mut places, nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "a", "kept").await;
    close_all(nodes).await;
    for place in &mut places {
        place.move_away().await;
    }
    let nodes = open_all(&mut places).await;
    all_take_part(&places, &nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_addresses_are_resolved() {
    let (mut places, nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "a", "kept").await;
    close_all(nodes).await;
    let (left, right) = places.split_at_mut(2);
    std::mem::swap(&mut left[1].dir, &mut right[0].dir);
    let nodes = open_all(&mut places).await;
    all_take_part(&places, &nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_node_reaches_leader_elected_without_it() {
    let (mut places, mut nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "a", "kept").await;
    // The fourth node has no vote, so the others can elect a leader without it.
    let (mut fourth, join) = (Place::new().await, vec![places[0].address.clone()]);
    let node = fourth.open(move |options| options.join = join).await.unwrap();
    let leader = Cell::new(None);
    eventually_async("the fourth node knows the leader", || async {
        leader.set(node.admin().overview.status().await.meta_leader);
        leader.get().is_some()
    })
    .await;
    let leader = leader.get().unwrap();
    node.close().await.unwrap();
    fourth.move_away().await;
    let mut old = 0;
    while nodes[old].admin().overview.status().await.answered_by != leader {
        old += 1;
    }
    nodes.remove(old).close().await.unwrap();
    eventually_async("another node leads", || async {
        let status = nodes[0].admin().overview.status().await;
        status.meta_leader.is_some_and(|now| now != leader)
    })
    .await;
    nodes.push(places[old].open(|_| {}).await.unwrap());
    // It gets no addresses, as the others have not moved.
    nodes.push(fourth.open(|_| {}).await.unwrap());
    places.push(fourth);
    all_take_part(&places, &nodes).await;
}
