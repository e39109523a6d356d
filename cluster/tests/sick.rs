//! Nodes that respond to pings, but cannot do their work. The simulation checks how soon service resumes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{AppendError, Consistency, Fault, TailEvent, WriteOptions};
use weir_test_kit::wait::{IN_PROCESS_PATIENCE, eventually_async};

use crate::blocked_port::{three, three_with, until_handed_over};
use crate::hanging_disk::HangingDisk;
use crate::partition::Partition;
use crate::support::{append, append_text, name, read_all, replicas_are_equal};

async fn until_status(node: &Node, status: &str) {
    eventually_async(status, || async { node.admin().local.node_health().status == status }).await;
}

/// Waits for a status with this warning, which must not be settled.
async fn until_warned(node: &Node, text: &str) {
    eventually_async(text, || async {
        let status = node.admin().overview.status().await;
        !status.settled && status.warnings.iter().any(|warning| warning.contains(text))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leader_with_hung_disk_is_replaced_and_says_so() {
    let disk = HangingDisk::default();
    let (_places, nodes, id) = three_with(|index, options| {
        if index == 0 {
            options.platform.disk = Arc::new(disk.clone());
        }
    })
    .await;
    let hang = disk.hang();
    append(&nodes[1], "a", "first ").await;
    until_status(&nodes[0], "stalled").await;
    until_handed_over(&nodes[1], id).await;
    until_warned(&nodes[1], &format!("node {id} is stalled: its disk")).await;
    assert!(!nodes[0].admin().local.is_ready());
    assert!(nodes[0].streams().is_cut_off(&name("a")));
    let refused = nodes[0]
        .streams()
        .append(Client::node(), &name("a"), append_text("lost"), WriteOptions::default())
        .await;
    let reason = refused.unwrap_err().to_string();
    assert!(reason.contains("disk has stalled"), "{reason}");

    drop(hang);
    until_status(&nodes[0], "probation").await;
    assert_eq!(
        read_all(&nodes[0], "a", Consistency::Linearizable).await,
        "first served"
    );
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 6)]
async fn nodes_stay_ready_when_all_disks_hang() {
    let disk = HangingDisk::default();
    let (_places, nodes, id) = three_with(|_, options| options.platform.disk = Arc::new(disk.clone())).await;
    let hang = disk.hang();
    let streams = nodes[0].streams();
    let waiting = tokio::spawn(async move {
        streams
            .append(Client::node(), &name("a"), append_text("late"), WriteOptions::default())
            .await
    });
    eventually_async("the sync has hung for longer than a stall takes", || async {
        assert!(nodes.iter().all(|node| node.admin().local.is_ready()));
        nodes[0].admin().local.progress().unfinished_sync.as_secs() >= 5
    })
    .await;
    until_warned(&nodes[1], &format!("a sync on the disk of node {id}")).await;
    drop(hang);
    waiting.await.unwrap().unwrap();
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn third_node_leads_when_a_link_breaks() {
    let partition = Partition::default();
    let (places, nodes, id) = three(&partition).await;
    partition.break_link(&places[0].address, &places[1].address);
    until_warned(&nodes[2], &format!("its network link to node {id} is broken")).await;
    let third = Some(nodes[2].admin().local.node_health().node);
    eventually_async("the third node leads all groups", || async {
        let admin = nodes[2].admin();
        admin.overview.groups().await[0].leader_node == third && admin.overview.status().await.meta_leader == third
    })
    .await;
    eventually_async("a transfer to a sick node is refused", || async {
        let transferred = nodes[2].admin().leaders.transfer(1, id).await;
        transferred.is_err_and(|error| error.to_string().contains("again at once: its network link to node"))
    })
    .await;
    for node in &nodes {
        eventually_async("the node is ready", || async { node.admin().local.is_ready() }).await;
        append(node, "a", "x").await;
    }
    assert_eq!(read_all(&nodes[1], "a", Consistency::Linearizable).await, "xxx");
    partition.heal();
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_node_ends_its_watches_and_is_not_ready() {
    let partition = Partition::default();
    let (places, nodes, _) = three(&partition).await;
    read_all(&nodes[1], "a", Consistency::Linearizable).await;
    let mut watch = nodes[1].streams().watch(&name("a")).await.unwrap();
    partition.isolate(&places[1].address);
    assert_eq!(
        tokio::time::timeout(IN_PROCESS_PATIENCE, watch.changed()).await,
        Ok(TailEvent::Gone)
    );
    assert!(nodes[1].streams().is_cut_off(&name("a")));
    until_status(&nodes[1], "cut-off").await;
    assert!(!nodes[1].admin().local.is_ready() && nodes[0].admin().local.is_ready());

    partition.heal();
    until_status(&nodes[1], "healthy").await;
    eventually_async("heartbeats resume", || async {
        !nodes[1].streams().is_cut_off(&name("a"))
    })
    .await;
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_follower_is_no_part_of_a_majority() {
    let disk = HangingDisk::default();
    let (places, mut nodes, _) = three_with(|index, options| {
        if index == 1 {
            options.platform.disk = Arc::new(disk.clone());
        }
    })
    .await;
    disk.is_full.store(true, Ordering::Relaxed);
    let full = nodes[1].admin().local.node_health().node;
    eventually_async("the full node leads nothing", || async {
        nodes[0]
            .admin()
            .overview
            .status()
            .await
            .meta_leader
            .is_some_and(|leader| leader != full)
    })
    .await;
    until_warned(&nodes[0], "its disk is full").await;

    append(&nodes[0], "a", "kept").await;
    places[2].expect_errors();
    nodes.remove(2).close().await.unwrap();
    let streams = nodes[0].streams();
    eventually_async("appends are refused", || async {
        let stream = name("a");
        // Those that come before the leader misses the third node wait for it.
        let response = tokio::time::timeout(
            std::time::Duration::from_secs(1),
            streams.append(Client::node(), &stream, append_text("x"), WriteOptions::default()),
        )
        .await;
        response == Ok(Err(AppendError::Fault(Fault::StorageFull).into()))
    })
    .await;
}
