//! Forcing a new cluster, and disks that must not be used.

use futures_util::future::join_all;
use weir_budget::Client;
use weir_cluster::meta::{Command, NodeId};
use weir_cluster::{DiskError, Node, OpenError};
use weir_protocol::WriteOptions;
use weir_test_kit::wait::eventually_async;

use crate::support::{Place, append, create_text, name, places, read_all, replicas_are_equal, three, until_led};

async fn crash(nodes: Vec<Node>) {
    for closed in join_all(nodes.iter().map(Node::close)).await {
        closed.unwrap();
    }
}

/// Writes to enough streams that every group has some.
async fn write_everywhere(node: &Node) {
    for number in 0..12 {
        let stream = format!("s{number}");
        node.streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(node, &stream, "kept").await;
    }
}

pub(crate) fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &target),
            false => drop(std::fs::copy(entry.path(), target).unwrap()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forced_cluster_of_one_survivor_grows_again() {
    let (mut places, nodes) = three().await;
    write_everywhere(&nodes[0]).await;
    crash(nodes).await;

    // While another node responds, a majority may exist without forcing a new cluster.
    let (survivor, rest) = places.split_at_mut(1);
    let second = rest[0].open(|_| {}).await.unwrap();
    let refused = survivor[0].open(|options| options.forces_new_cluster = true).await;
    assert!(
        matches!(refused, Err(OpenError::Disk(DiskError::NotAlone(_)))),
        "{:?}",
        refused.err()
    );
    second.close().await.unwrap();
    eventually_async("the second node has ended", || async {
        tokio::net::TcpStream::connect(&rest[0].address).await.is_err()
    })
    .await;

    let alone = survivor[0]
        .open(|options| options.forces_new_cluster = true)
        .await
        .unwrap();
    until_led(&alone).await;
    for number in 0..12 {
        let stream = format!("s{number}");
        append(&alone, &stream, ", and more").await;
        assert_eq!(read_all(&alone, &stream, Default::default()).await, "kept, and more");
    }
    let states: Vec<_> = alone
        .admin()
        .overview
        .nodes()
        .into_iter()
        .map(|node| node.state)
        .collect();
    assert_eq!(
        states.iter().filter(|state| *state == "removed").count(),
        2,
        "{states:?}"
    );

    // The third node restarts with its old disk.
    rest[1].expect_errors();
    let refused = rest[1].open(|_| {}).await;
    assert!(
        matches!(refused, Err(OpenError::Disk(DiskError::Removed(_)))),
        "{:?}",
        refused.err()
    );

    // The order is still in the settings, but is ignored.
    alone.close().await.unwrap();
    let mut nodes = vec![
        survivor[0]
            .open(|options| options.forces_new_cluster = true)
            .await
            .unwrap(),
    ];
    let join = vec![survivor[0].address.clone()];
    for place in rest.iter_mut() {
        place.wipe();
        let join = join.clone();
        nodes.push(place.open(move |options| options.join = join).await.unwrap());
    }
    eventually_async("every group has three replicas", || async {
        let groups = nodes[0].admin().overview.groups().await;
        groups
            .iter()
            .all(|group| group.change.is_none() && group.replicas.len() == 3)
    })
    .await;
    assert_eq!(read_all(&nodes[2], "s7", Default::default()).await, "kept, and more");
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copied_data_directory_is_refused() {
    let (mut places, mut nodes) = three().await;
    write_everywhere(&nodes[0]).await;
    // While a node runs, its files come and go, so one may be gone before it is copied.
    nodes.remove(2).close().await.unwrap();
    let mut elsewhere = Place::new().await;
    copy(places[2].dir.path(), elsewhere.dir.path());
    nodes.push(places[2].open(|_| {}).await.unwrap());
    let refused = elsewhere.open(|_| {}).await;
    assert!(
        matches!(refused, Err(OpenError::Disk(DiskError::Copy(_)))),
        "{:?}",
        refused.err()
    );
    for node in &nodes {
        append(node, "s1", "+").await;
    }
    replicas_are_equal(&nodes).await;
}

/// The copy starts first, and the original knows nobody who could tell it of the copy.
#[tokio::test(flavor = "multi_thread")]
async fn stale_copy_ends_when_original_returns() {
    let (mut places, mut nodes) = three().await;
    nodes.remove(2).close().await.unwrap();
    let mut elsewhere = Place::new().await;
    copy(places[2].dir.path(), elsewhere.dir.path());
    nodes.push(places[2].open(|_| {}).await.unwrap());
    write_everywhere(&nodes[2]).await;
    replicas_are_equal(&nodes).await;
    crash(nodes).await;

    elsewhere.expect_damage();
    let stale = elsewhere.open(|_| {}).await.unwrap();
    // The copy's search may reach the original just as that starts, which then gives way.
    let mut original = places[2].open(|_| {}).await;
    if matches!(original, Err(OpenError::Disk(DiskError::Copy(_)))) {
        original = places[2].open(|_| {}).await;
    }
    let mut nodes = vec![original.unwrap()];
    for place in &mut places[..2] {
        nodes.push(place.open(|_| {}).await.unwrap());
    }
    eventually_async("the copy ends", || async { stale.wants_restart() }).await;
    crash(vec![stale]).await;
    let refused = elsewhere.open(|_| {}).await;
    assert!(matches!(refused, Err(OpenError::Disk(DiskError::Copy(_)))));
    until_led(&nodes[0]).await;
    append(&nodes[0], "s1", "+").await;
    replicas_are_equal(&nodes).await;
}

/// Only the first node has the late write. It is replaced while it is down, so no leader's request shows it the conflict.
#[tokio::test(flavor = "multi_thread")]
async fn replaced_replica_is_kept_if_its_group_has_lost_its_writes() {
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| {
        place.open(|options| {
            options.nodes = addresses.clone();
            options.groups = 1;
        })
    });
    let mut nodes = Vec::from_iter(join_all(opened).await.into_iter().map(Result::unwrap));
    eventually_async("it has settled", || async {
        nodes[0].admin().overview.status().await.settled
    })
    .await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("s"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    places[0].expect_damage();
    let snapshot = tempfile::tempdir().unwrap();
    nodes.remove(1).close().await.unwrap();
    copy(places[1].dir.path(), snapshot.path());
    let second = places[1].open(|_| {}).await.unwrap();
    nodes.remove(1).close().await.unwrap();
    // As if the third node had been down before the second one started.
    let _ = std::fs::remove_file(places[2].dir.path().join("seen"));
    append(&nodes[0], "s", "late").await;
    second.close().await.unwrap();
    let first = NodeId(nodes[0].admin().overview.status().await.answered_by);
    crash(nodes).await;
    drop(second);

    places[1].dir = snapshot;
    let mut spare = Place::new().await;
    let join = vec![places[2].address.clone()];
    let _second = places[1].open(|_| {}).await.unwrap();
    let third = places[2].open(|_| {}).await.unwrap();
    until_led(&third).await;
    let _spare = spare.open(move |options| options.join = join).await.unwrap();
    third
        .admin()
        .control
        .execute(Command::SetDraining(first))
        .await
        .unwrap();
    eventually_async("the first node is replaced", || async {
        let group = third.admin().overview.groups().await.remove(0);
        group.change.is_none() && group.replicas.iter().all(|replica| replica.node != first.0)
    })
    .await;

    let _first = places[0].open(|_| {}).await.unwrap();
    eventually_async("the status names its files", || async {
        let warnings = third.admin().overview.status().await.warnings;
        warnings.concat().contains(&format!("node {first} keeps the files"))
    })
    .await;
}
