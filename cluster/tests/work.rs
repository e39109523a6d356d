//! Each kind of long work shows its progress while it runs, and nothing afterwards.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use weir_admin_api::work::{WorkEntry, WorkSummary};
use weir_budget::Client;
use weir_cluster::{Node, RepairOptions};
use weir_protocol::WriteOptions;
use weir_test_kit::noise;
use weir_test_kit::wait::{IN_PROCESS_PATIENCE, eventually_async};

use crate::support::{Place, append, create_text, name, three, until_led};

const STREAM_BYTES: usize = 256 << 10;
const STREAMS: usize = 64;
const DATA_BYTES: u64 = (STREAMS * STREAM_BYTES) as u64;

async fn fill(node: &Node) {
    until_led(node).await;
    for number in 0..STREAMS {
        let stream = format!("s/{number}");
        node.streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(node, &stream, &noise("data", STREAM_BYTES)).await;
    }
}

/// A node with two groups, which each take several steps of any work.
async fn filled_node() -> (Place, Node) {
    let mut place = Place::new().await;
    let node = place.open(|options| options.groups = 2).await.unwrap();
    fill(&node).await;
    (place, node)
}

fn work_of(node: &Node, kind: &str) -> Option<WorkSummary> {
    node.admin()
        .work
        .of_this_node()
        .into_iter()
        .find(|work| work.kind == kind)
}

/// Returns the first summary in which this step of a group is partly done. Work pauses after each part, for longer than this
/// function does between two looks.
async fn partly_done(node: &Node, kind: &str, step: &str) -> WorkSummary {
    let watch = async {
        loop {
            if let Some(work) = work_of(node, kind) {
                let mut entries = work
                    .entries
                    .iter()
                    .filter(|entry| entry.step == step && entry.group.is_some());
                if entries.any(|entry| (1..entry.total_bytes).contains(&entry.done_bytes)) {
                    return work;
                }
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let seen = tokio::time::timeout(IN_PROCESS_PATIENCE, watch).await;
    seen.unwrap_or_else(|_| panic!("no {kind} has shown the step {step}"))
}

async fn until_ended(node: &Node, kind: &str) {
    eventually_async("the work has ended", || async { work_of(node, kind).is_none() }).await;
}

/// The other store is part of the whole from the start.
fn assert_covers_both_stores(work: &WorkSummary) {
    let is_queued_store = |entry: &&WorkEntry| {
        entry.waits_for.as_deref() == Some("turn") && entry.group.is_some() && entry.total_bytes > 0
    };
    assert_eq!(work.entries.iter().filter(is_queued_store).count(), 1, "{work:?}");
    assert!(work.total_bytes >= DATA_BYTES * 3 / 4, "{work:?}");
}

#[tokio::test]
async fn requested_scrub_shows_progress() {
    let (_place, node) = filled_node().await;
    let admin = node.admin();
    let (work, _) = tokio::join!(partly_done(&node, "scrub", "verifying"), admin.jobs.start_scrub());
    assert_covers_both_stores(&work);
}

#[tokio::test]
async fn periodic_scrub_shows_progress() {
    let (_place, node) = filled_node().await;
    let options = RepairOptions {
        scrub_interval: Duration::from_millis(100),
        ..RepairOptions::default()
    };
    node.configure_repairs(options);
    assert_covers_both_stores(&partly_done(&node, "scrub", "verifying").await);
}

#[tokio::test]
async fn erasure_shows_progress() {
    let (_place, node) = filled_node().await;
    let admin = node.admin();
    let (work, begun) = tokio::join!(partly_done(&node, "erasure", "rewriting"), admin.jobs.erase(None));
    assert_ne!(begun.state, "failed");
    assert!(work.total_bytes >= DATA_BYTES * 3 / 4, "{work:?}");
    until_ended(&node, "erasure").await;
}

#[tokio::test]
async fn split_shows_progress() {
    let (_place, node) = filled_node().await;
    let admin = node.admin();
    let request = eventually_async("the split is accepted", || admin.splits.split(1));
    let (work, _) = tokio::join!(partly_done(&node, "split", "copying"), request);
    assert_eq!(work.entries[0].group, Some(1));
    assert!(
        work.total_bytes < DATA_BYTES / 2,
        "only half of one group moves: {work:?}"
    );
    until_ended(&node, "split").await;
}

#[tokio::test]
async fn backups_and_points_show_on_every_node_until_their_download_ends() {
    let (_places, nodes) = three().await;
    fill(&nodes[0]).await;
    let sender = nodes[0].admin().overview.status().await.answered_by;
    let shown_elsewhere = async || nodes[1].admin().overview.status().await.work;

    // Nobody reads these downloads, so they stand still after their first chunks.
    let mut file = Box::pin(nodes[0].admin().backups.backup(2).await.unwrap());
    file.next().await.unwrap().unwrap();
    partly_done(&nodes[0], "backup", "sending").await;
    let work = eventually_async("another node shows it", || async { shown_elsewhere().await.pop() }).await;
    assert_eq!(work.kind, "backup");
    assert_eq!((work.entries[0].node, work.entries[0].group), (sender, Some(2)));
    assert!((1..work.total_bytes).contains(&work.done_bytes), "{work:?}");
    drop(file);
    eventually_async("it has ended", || async { shown_elsewhere().await.is_empty() }).await;

    let view = nodes[0].admin().backups.point_view(3).await.unwrap();
    let mut catalog = pin!(view.catalog());
    let work = eventually_async("the point shows", || async { work_of(&nodes[0], "backup") }).await;
    assert_eq!(work.entries[0].group, Some(3));
    while catalog.next().await.is_some() {}
    until_ended(&nodes[0], "backup").await;
}
