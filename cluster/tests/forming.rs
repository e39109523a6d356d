//! The first start of a cluster, starts on damaged files, and starts that must be refused.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use weir_admin_api::groups::Group;
use weir_admin_api::recovery::RecoveryRequest;
use weir_budget::Client;
use weir_cluster::{Node, NodeOptions, OpenError};
use weir_protocol::WriteOptions;
use weir_test_kit::wait::{IN_PROCESS_PATIENCE, eventually_async};

use crate::alarms::Alarms;
use crate::support::{Place, append, create_text, name, places, read_all, replicas_are_equal, three, until_led};

/// One of the nodes starts late.
#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_in_any_order_forms_one_cluster() {
    let (mut places, addresses) = places(3).await;
    let (first, others) = places.split_at_mut(1);
    let started = others.iter_mut().rev().map(|place| {
        let addresses = addresses.clone();
        place.open(move |options| options.nodes = addresses)
    });
    let started = join_all(started);
    let late = async {
        // The delay counts from the moment at which the others look for this node.
        first[0].refuse_one_peer().await;
        tokio::time::sleep(Duration::from_millis(1500)).await;
        let addresses = addresses.clone();
        first[0].open(move |options| options.nodes = addresses).await
    };
    let (started, late) = tokio::join!(started, late);
    let mut nodes: Vec<_> = started.into_iter().map(Result::unwrap).collect();
    nodes.push(late.unwrap());
    let mut clusters = BTreeSet::new();
    for node in &nodes {
        let status = node.admin().overview.status().await;
        clusters.insert(status.cluster);
        assert_eq!(status.nodes.len(), 3);
    }
    assert_eq!(clusters.len(), 1, "{clusters:?}");
    until_led(&nodes[0]).await;
    for group in nodes[0].admin().overview.groups().await {
        assert_eq!(group.replicas.len(), 3, "{group:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_rejoins_with_its_data() {
    let (mut places, mut nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[1], "a", "one,").await;
    nodes.remove(2).close().await.unwrap();
    append(&nodes[1], "a", "two,").await;
    // The list of nodes is only needed for the first start.
    let node = places[2].open(|_| {}).await.unwrap();
    assert_eq!(node.admin().overview.status().await.nodes.len(), 3);
    assert_eq!(read_all(&node, "a", Default::default()).await, "one,two,");
    append(&node, "a", "three").await;
    assert_eq!(read_all(&nodes[0], "a", Default::default()).await, "one,two,three");
    nodes.push(node);
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_empty_disk_joins_as_new_node() {
    let (mut places, mut nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "a", "kept").await;
    let before = nodes[1].admin().overview.status().await;
    // The first node loses its disk, and must not bootstrap a second cluster.
    nodes.remove(0).close().await.unwrap();
    places[0].wipe();
    let addresses: Vec<String> = places.iter().map(|place| place.address.clone()).collect();
    let node = places[0].open(move |options| options.nodes = addresses).await.unwrap();
    let after = node.admin().overview.status().await;
    assert_eq!(after.cluster, before.cluster);
    assert_eq!(after.nodes.len(), 4, "{after:?}");
    let own = after.nodes.iter().find(|node| node.id == after.answered_by).unwrap();
    assert!(before.nodes.iter().all(|old| old.uuid != own.uuid));
    assert!(["lost", "removed"].contains(&&*after.nodes[0].state), "{after:?}");
    assert_eq!(read_all(&node, "a", Default::default()).await, "kept");
    // It replaces the lost node, and gets the same data again.
    eventually_async("the new node hosts all groups", || async {
        let groups = node.admin().overview.groups().await;
        let on_new =
            |group: &Group| group.change.is_none() && group.replicas.iter().any(|replica| replica.node == own.id);
        groups.iter().all(|group| on_new(group) && group.replicas.len() == 3)
    })
    .await;
    eventually_async("the lost node is removed", || async {
        node.admin().overview.nodes()[0].state == "removed"
    })
    .await;
    nodes.push(node);
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_cannot_take_address_of_running_node() {
    let (places, nodes) = three().await;
    // The node that is asked may be the one that has the address.
    for asked in &places[..2] {
        let mut newcomer = Place::new().await;
        let opened = newcomer.open(|options| {
            options.peer_address = places[0].address.clone();
            options.join = vec![asked.address.clone()];
        });
        let refusal = format!("{:?}", opened.await.err());
        assert!(refusal.contains("already has this peer address"), "{refusal}");
    }
    let states = Vec::from_iter(nodes[1].admin().overview.nodes().into_iter().map(|node| node.state));
    assert_eq!(states, ["active"; 3]);
}

/// As in a StatefulSet of five, whose pods all list the first three.
#[tokio::test(flavor = "multi_thread")]
async fn listed_nodes_with_empty_disks_join_discovered_survivors() {
    let (mut places, all) = places(5).await;
    let listed = &all[..3];
    let mut nodes = join_all(places.iter_mut().map(|place| place.open_discovering(listed, &all))).await;
    eventually_async("it has settled", || async {
        let status = nodes[4].admin().overview.status().await;
        status.settled && status.nodes.len() == 5
    })
    .await;
    let cluster = nodes[4].admin().overview.status().await.cluster;
    let survivors = nodes.split_off(3);
    let lost = &mut places[..3];
    lost.iter().for_each(Place::expect_errors);
    join_all(nodes.iter().map(Node::close)).await;
    drop(nodes);
    lost.iter_mut().for_each(Place::wipe);

    let recover = async {
        let mut request = RecoveryRequest {
            dry_run: true,
            ..RecoveryRequest::default()
        };
        let admin = survivors[0].admin();
        eventually_async("the three wait with empty disks", || async {
            let notes = admin.recovery.recover(request.clone()).await.unwrap().notes;
            notes.iter().filter(|note| note.contains("empty")).count() == 3
        })
        .await;
        let planned = admin.recovery.recover(request.clone()).await.unwrap();
        let lost_addresses = planned.plan.lost_nodes.iter().map(|node| &planned.peer_addresses[node]);
        assert_eq!(Vec::from_iter(lost_addresses.cloned()), listed);
        request.dry_run = false;
        request.lost_nodes = planned.plan.lost_nodes;
        request.drop_groups = planned.dropped_groups;
        admin.recovery.recover(request).await.unwrap();
    };
    let opened = join_all(lost.iter_mut().map(|place| place.open_discovering(listed, &all)));
    let (opened, ()) = tokio::join!(tokio::time::timeout(IN_PROCESS_PATIENCE, opened), recover);
    for node in opened.unwrap() {
        assert_eq!(node.admin().overview.status().await.cluster, cluster);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_waits_for_silent_discovered_node() {
    let (mut places, all) = places(2).await;
    let [first, survivor] = &mut places[..] else {
        unreachable!()
    };
    survivor.open(|_| {}).await.unwrap().close().await.unwrap();
    let mut opening = Box::pin(first.open_discovering(&all[..1], &all));
    let early = tokio::time::timeout(Duration::from_secs(1), &mut opening).await;
    assert!(early.is_err(), "it has formed a cluster");
    let survivor = survivor.open(|_| {}).await.unwrap();
    let first = opening.await;
    let cluster = survivor.admin().overview.status().await.cluster;
    assert_eq!(first.admin().overview.status().await.cluster, cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn start_without_journal_is_refused() {
    let (mut places, _) = places(1).await;
    let node = places[0].open(|_| {}).await.unwrap();
    node.close().await.unwrap();
    std::fs::remove_dir_all(places[0].dir.path().join("journal")).unwrap();
    // A supervisor would restart it at once.
    for _ in 0..3 {
        let refused = places[0].open(|_| {}).await;
        assert!(matches!(refused, Err(OpenError::JournalLost(_))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn start_with_disk_of_other_cluster_is_refused() {
    let (mut places, _) = places(2).await;
    for place in &mut places {
        let node = place.open(|_| {}).await.unwrap();
        node.close().await.unwrap();
    }
    // The journal of one node with the identity of another.
    let [left, right] = [
        places[0].dir.path().join("journal"),
        places[1].dir.path().join("journal"),
    ];
    std::fs::remove_dir_all(&left).unwrap();
    std::fs::rename(&right, &left).unwrap();
    let refused = places[0].open(|_| {}).await;
    assert!(matches!(refused, Err(OpenError::Journal(_))), "{:?}", refused.err());
}

fn damage(file: std::path::PathBuf) -> Vec<u8> {
    Alarms::of_this_test().expect_damage();
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[20] ^= 1;
    std::fs::write(file, &bytes).unwrap();
    bytes
}

/// Its settings have neither `nodes` nor `join`, so it must find the nodes that joined it in its own files.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_first_node_rejoins_from_new_address() {
    let (mut places, addresses) = places(3).await;
    let mut nodes = vec![places[0].open(|_| {}).await.unwrap()];
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "a", "kept").await;
    for place in &mut places[1..] {
        let join = addresses[..1].to_vec();
        nodes.push(place.open(|options| options.join = join).await.unwrap());
    }
    let dir = places[0].dir.path().to_owned();
    eventually_async("all three have everything", || async {
        let status = nodes[0].admin().overview.status().await;
        let voters = status.nodes.iter().filter(|node| node.votes_in_meta_group);
        let identity = std::fs::read_to_string(dir.join("identity.json")).unwrap();
        status.settled && voters.count() == 3 && identity.contains(&addresses[2])
    })
    .await;
    nodes.remove(0).close().await.unwrap();
    damage(dir.join("meta/1.state"));
    places[0].move_away().await;
    let node = places[0].open(|_| {}).await.unwrap();
    assert_eq!(read_all(&node, "a", Default::default()).await, "kept");
    eventually_async("the old node is removed", || async {
        let states = node.admin().overview.nodes().into_iter().map(|node| node.state);
        states.eq(["removed", "active", "active", "active"])
    })
    .await;
}

/// The cluster needs the damaged node for a majority.
#[tokio::test(flavor = "multi_thread")]
async fn rejoin_is_refused_without_majority() {
    // One declaration for all clusters, as the tasks of one end while the next begins.
    let _alarms = Alarms::of_this_test();
    for (count, replication_factor) in [(1, 3), (2, 3), (3, 1)] {
        let (mut places, addresses) = places(count).await;
        let wish = |options: &mut NodeOptions| {
            options.nodes.clone_from(&addresses);
            options.replication_factor = replication_factor;
        };
        let opened = join_all(places.iter_mut().map(|place| place.open(wish))).await;
        let mut nodes: Vec<Node> = opened.into_iter().map(Result::unwrap).collect();
        nodes.pop().unwrap().close().await.unwrap();
        let place = places.last_mut().unwrap();
        let file = place.dir.path().join(format!("meta/{count}.state"));
        let damaged = damage(file.clone());
        let refused = place.open(wish).await.err().unwrap().to_string();
        assert!(refused.contains(file.to_str().unwrap()), "{refused}");
        assert_eq!(std::fs::read(file).unwrap(), damaged);
    }
}

/// A file in a newer format, a copy of a running node's directory and another cluster's directory all stay unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn rejoin_spares_newer_copied_and_foreign_files() {
    let ((mut places, mut nodes), mut stranger) = (three().await, Place::new().await);
    let addresses: Vec<String> = places.iter().map(|place| place.address.clone()).collect();
    let wish = |options: &mut NodeOptions| options.join.clone_from(&addresses);
    let identity = |place: &Place| place.dir.path().join("identity.json");

    nodes.pop().unwrap().close().await.unwrap();
    let intact = std::fs::read(identity(&places[2])).unwrap();
    std::fs::write(identity(&places[2]), r#"{"format":2}"#).unwrap();
    assert!(matches!(places[2].open(wish).await, Err(OpenError::Identity(_))));
    std::fs::write(identity(&places[2]), intact).unwrap();

    let mut copy = Place::new().await;
    let mut cp = std::process::Command::new("cp");
    let copied = cp.arg("-rT").args([places[2].dir.path(), copy.dir.path()]).status();
    assert!(copied.unwrap().success());
    nodes.push(places[2].open(wish).await.unwrap());
    let damaged = damage(identity(&copy));
    assert!(matches!(copy.open(wish).await, Err(OpenError::Identity(_))));
    assert_eq!(std::fs::read(identity(&copy)).unwrap(), damaged);

    // With an intact meta state, it would know that it has no other nodes.
    stranger.open(|_| {}).await.unwrap().close().await.unwrap();
    damage(stranger.dir.path().join("meta/1.state"));
    let damaged = damage(identity(&stranger));
    let waited = tokio::time::timeout(Duration::from_secs(3), stranger.open(wish)).await;
    assert!(waited.is_err());
    assert_eq!(std::fs::read(identity(&stranger)).unwrap(), damaged);
    assert_eq!(nodes[0].admin().overview.nodes().len(), 3);
}

/// Two nodes start without their volumes, and are restarted with them.
#[tokio::test(flavor = "multi_thread")]
async fn abandoned_joins_without_a_majority_replace_nobody() {
    let (mut places, mut nodes) = three().await;
    places[0].expect_errors();
    let addresses = Vec::from_iter(places.iter().map(|place| place.address.clone()));
    for node in nodes.split_off(1) {
        node.close().await.unwrap();
    }
    let mut volumes = Vec::new();
    for place in &mut places[1..] {
        volumes.push(std::mem::replace(&mut place.dir, tempfile::tempdir().unwrap()));
    }
    let unmounted = places[1..].iter_mut();
    let joins = join_all(unmounted.map(|place| place.open(|options| options.nodes = addresses.clone())));
    assert!(tokio::time::timeout(Duration::from_secs(2), joins).await.is_err());
    for (place, volume) in places[1..].iter_mut().zip(volumes) {
        place.dir = volume;
        nodes.push(place.open(|_| {}).await.unwrap());
    }
    eventually_async("it has settled", || async {
        nodes[0].admin().overview.status().await.settled
    })
    .await;
    assert_eq!(nodes[0].admin().overview.status().await.nodes.len(), 3);
}
