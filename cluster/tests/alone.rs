//! Forcing a new cluster, and disks that must not be used.

use weir_cluster::{DiskError, Node, OpenError};

use crate::support::{Place, append, create_text, name, read_all, replicas_are_equal, three, until, until_led};

async fn crash(nodes: Vec<Node>) {
    for closed in futures_util::future::join_all(nodes.iter().map(Node::close)).await {
        closed.unwrap();
    }
}

/// Writes to enough streams that every group has some.
async fn write_everywhere(node: &Node) {
    for number in 0..12 {
        let stream = format!("s{number}");
        node.streams().create(&name(&stream), create_text()).await.unwrap();
        append(node, &stream, "kept").await;
    }
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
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
    let refused = survivor[0].open_as_new_cluster(|_| {}).await;
    assert!(
        matches!(refused, Err(OpenError::Disk(DiskError::NotAlone(_)))),
        "{:?}",
        refused.err()
    );
    second.close().await.unwrap();
    until("the second node has ended", || async {
        tokio::net::TcpStream::connect(&rest[0].address).await.is_err()
    })
    .await;

    let alone = survivor[0].open_as_new_cluster(|_| {}).await.unwrap();
    until_led(&alone).await;
    for number in 0..12 {
        let stream = format!("s{number}");
        append(&alone, &stream, ", and more").await;
        assert_eq!(read_all(&alone, &stream, Default::default()).await, "kept, and more");
    }
    let states: Vec<_> = alone.admin().nodes().into_iter().map(|node| node.state).collect();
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
    let mut nodes = vec![survivor[0].open_as_new_cluster(|_| {}).await.unwrap()];
    let join = vec![survivor[0].address.clone()];
    for place in rest.iter_mut() {
        place.wipe();
        let join = join.clone();
        nodes.push(place.open(move |options| options.join = join).await.unwrap());
    }
    until("every group has three replicas", || async {
        let groups = nodes[0].admin().groups().await;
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
    let mut nodes = Vec::new();
    for place in places.iter_mut().rev() {
        nodes.push(place.open(|_| {}).await.unwrap());
    }
    until("the copy ends", || async { stale.wants_restart() }).await;
    crash(vec![stale]).await;
    let refused = elsewhere.open(|_| {}).await;
    assert!(matches!(refused, Err(OpenError::Disk(DiskError::Copy(_)))));
    until_led(&nodes[0]).await;
    append(&nodes[0], "s1", "+").await;
    replicas_are_equal(&nodes).await;
}
