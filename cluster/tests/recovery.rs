//! Recoveries of clusters in which each group has other nodes.

use std::collections::BTreeSet;

use weir_admin_api::recovery::RecoveryRequest;
use weir_budget::Client;
use weir_cluster::meta::Slot;
use weir_cluster::meta::plan::Loss;
use weir_cluster::{AdminError, Node, RecoveryReport};
use weir_protocol::{Consistency, WriteOptions};
use weir_test_kit::wait::eventually_async;

use crate::blocked_port;
use crate::partition::Partition;
use crate::subscriptions::{BASE_URL, create_json, finish, pull, write};
use crate::support::{Place, append, create_text, name, places, read_all, replicas_are_equal, scattered};

const STREAMS: usize = 30;

async fn write_streams(node: &Node) {
    for number in 0..STREAMS {
        let stream = format!("s{number}");
        node.streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(node, &stream, "kept").await;
    }
}

/// Ends the nodes after the first `survivors`, and empties their disks.
async fn lose(places: &mut [Place], nodes: &mut Vec<Node>, survivors: usize) {
    places[survivors..].iter_mut().for_each(|place| place.expect_errors());
    let lost = nodes.split_off(survivors);
    futures_util::future::join_all(lost.iter().map(Node::close)).await;
    drop(lost);
    places[survivors..].iter_mut().for_each(Place::wipe);
}

async fn five() -> (Vec<Place>, Vec<Node>) {
    let (mut places, addresses) = places(5).await;
    let opened = places.iter_mut().map(|place| {
        place.open(|options| {
            options.nodes = addresses.clone();
            options.groups = 5;
        })
    });
    let nodes = futures_util::future::join_all(opened).await;
    let nodes: Vec<Node> = nodes.into_iter().map(Result::unwrap).collect();
    eventually_async("it has settled", || async {
        nodes[0].admin().overview.status().await.settled
    })
    .await;
    (places, nodes)
}

async fn plan(node: &Node) -> RecoveryReport {
    let request = RecoveryRequest {
        dry_run: true,
        ..RecoveryRequest::default()
    };
    node.admin().recovery.recover(request).await.unwrap()
}

fn stores_keys(node: &Node) -> bool {
    let slot = Slot::new(weir_protocol::slot::of_control_path("")).unwrap();
    let group = node
        .admin()
        .control
        .states()
        .borrow()
        .cluster()
        .unwrap()
        .slots
        .group(slot);
    let replicas = node.admin().local.report().replicas;
    replicas.iter().any(|replica| replica.group == group.0)
}

async fn assert_wake_token_is_shared(issuer: &Node, verifier: &Node) {
    issuer
        .streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let subscriptions = issuer.subscriptions();
    subscriptions
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    write(issuer, "in/a").await;
    let claimed = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    assert_eq!(finish(verifier, &claimed).await, Ok(false));
}

async fn until_recovered(nodes: &[Node]) {
    let has_recovered =
        |node: &Node| node.admin().recovery.last().is_some() && node.admin().recovery.refusal().is_none();
    eventually_async("all serve", || async { nodes.iter().all(has_recovered) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_has_just_come_back_is_not_lost() {
    let partition = Partition::default();
    let (places, nodes, _) = blocked_port::three(&partition).await;
    for _ in 0..3 {
        partition.isolate(&places[2].address);
        assert_eq!(plan(&nodes[0]).await.plan.lost_nodes.len(), 1);
        partition.heal();
        assert_eq!(plan(&nodes[0]).await.plan.lost_nodes.len(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_survivors_of_five_keep_every_group_that_either_has() {
    let (mut places, nodes) = five().await;
    write_streams(&nodes[0]).await;
    replicas_are_equal(&nodes).await;
    // The second survivor has all groups that the first lacks.
    let groups = nodes[0].admin().overview.groups().await;
    let hosts = |node: &Node| {
        let replicas = node.admin().local.report().replicas;
        BTreeSet::from_iter(replicas.iter().map(|replica| replica.group))
    };
    let pairs = (0..5).flat_map(|first| (first + 1..5).map(move |second| (first, second)));
    let mut pairs =
        pairs.filter(|(first, second)| (&hosts(&nodes[*first]) | &hosts(&nodes[*second])).len() == groups.len() + 1);
    let (first, second) = pairs.next().unwrap();
    let mut nodes = nodes;
    for (from, to) in [(first, 0), (second, 1)] {
        nodes.swap(from, to);
        places.swap(from, to);
    }
    lose(&mut places, &mut nodes, 2).await;

    let planned = plan(&nodes[1]).await;
    assert_eq!((planned.plan.lost_nodes.len(), planned.dropped_groups.len()), (3, 0));
    assert!(planned.plan.groups.iter().any(|group| group.loss == Loss::RecentWrites));
    let mut request = RecoveryRequest::default();
    let refused = nodes[1].admin().recovery.recover(request.clone()).await;
    assert!(matches!(refused, Err(AdminError::Impossible(_))), "{refused:?}");
    request.lost_nodes = planned.plan.lost_nodes;
    nodes[1].admin().recovery.recover(request).await.unwrap();
    until_recovered(&nodes).await;
    for number in 0..STREAMS {
        let stream = format!("s{number}");
        append(&nodes[0], &stream, ", and more").await;
        assert_eq!(
            read_all(&nodes[1], &stream, Consistency::Linearizable).await,
            "kept, and more"
        );
    }
    eventually_async("it has settled again", || async {
        nodes[0].admin().overview.status().await.settled
    })
    .await;
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_without_replica_is_dropped_only_with_consent() {
    let (mut places, mut nodes) = scattered().await;
    write_streams(&nodes[0]).await;
    // The subscriptions' keys are lost, and one survivor has cached them.
    let holder = nodes.iter().position(stores_keys).unwrap();
    nodes.swap(holder, 2);
    places.swap(holder, 2);
    nodes[0].subscriptions().keys(Client::node()).await.unwrap();
    lose(&mut places, &mut nodes, 2).await;
    let planned = plan(&nodes[0]).await;
    assert_eq!(planned.dropped_groups.len(), 2);
    assert!(planned.plan.drops.concat().contains("sign webhooks"));
    let mut request = RecoveryRequest {
        lost_nodes: planned.plan.lost_nodes,
        ..RecoveryRequest::default()
    };
    let refusal = nodes[0].admin().recovery.recover(request.clone()).await.unwrap_err();
    assert!(refusal.to_string().contains("no surviving replica"), "{refusal}");
    assert_eq!(nodes[0].admin().recovery.refusal(), None);

    request.drop_groups.clone_from(&planned.dropped_groups);
    nodes[0].admin().recovery.recover(request).await.unwrap();
    until_recovered(&nodes).await;
    let mut created = 0;
    for number in 0..STREAMS {
        let stream = format!("s{number}");
        nodes[1]
            .streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        created += usize::from(read_all(&nodes[0], &stream, Consistency::Linearizable).await.is_empty());
    }
    assert!((1..STREAMS * 2 / 3).contains(&created), "{created}");
    assert_wake_token_is_shared(&nodes[0], &nodes[1]).await;

    // A later recovery does not forget them.
    nodes[1]
        .admin()
        .recovery
        .recover(RecoveryRequest::default())
        .await
        .unwrap();
    until_recovered(&nodes).await;
    let status = nodes[1].admin().overview.status().await;
    let recovery = status.recovery.unwrap();
    let dropped = Vec::from_iter(recovery.dropped_groups.iter().map(|dropped| dropped.group));
    assert_eq!((recovery.count, dropped), (2, planned.dropped_groups));
    assert!(status.warnings.iter().any(|warning| warning.contains("has dropped")));
}

/// Without a leader, it cannot announce its address.
#[tokio::test(flavor = "multi_thread")]
async fn survivor_at_a_new_address_is_not_lost() {
    let (mut places, mut nodes) = five().await;
    lose(&mut places, &mut nodes, 2).await;
    let survivors = plan(&nodes[0]).await.plan.survivors;
    nodes.remove(1).close().await.unwrap();
    let mut moved = Place::new().await;
    std::mem::swap(&mut moved.dir, &mut places[1].dir);
    let join = vec![places[0].address.clone()];
    let _moved_node = moved.open(move |options| options.join = join).await.unwrap();
    assert_eq!(plan(&nodes[0]).await.plan.survivors, survivors);
}
