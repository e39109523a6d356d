//! Nodes whose clocks are wrong by a day. No stream may end early or be emptied, and none may stay for a day too long.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use futures_util::future::join_all;
use weir_admin_api::nodes;
use weir_budget::Client;
use weir_cluster::{Node, SystemClock};
use weir_protocol::{
    Clock, Consistency, Create, CreateStreamResult, HeadError, Lifetime, Payload, Timestamp, WriteOptions,
};

use weir_subscription::Linked;
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, create_json, pull};
use crate::support::{Place, append, create_text, name, places, read_all, replicas_are_equal, until_led};

const DAY_MS: i64 = 86_400_000;

/// A clock that is ahead by this, in milliseconds.
struct Wrong(i64);

impl Clock for Wrong {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(SystemClock.now().as_millis().saturating_add_signed(self.0))
    }
}

fn lasting_ms(millis: u64) -> Create {
    Create {
        lifetime: Lifetime::ExpiresAt(Timestamp::from_millis(SystemClock.now().as_millis() + millis)),
        payload: Payload::single("precious".into()).unwrap(),
        ..create_text()
    }
}

async fn open(place: &mut Place, nodes: &[String], ahead_ms: i64) -> Node {
    let nodes = nodes.to_vec();
    let opened = place.open(move |options| (options.nodes, options.clock) = (nodes, Arc::new(Wrong(ahead_ms))));
    opened.await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_start_with_wrong_clock_empties_no_stream() {
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| open(place, &addresses, 0));
    let nodes: Vec<Node> = join_all(opened).await;
    until_led(&nodes[0]).await;
    let in_an_hour = lasting_ms(3_600_000);
    let streams: Vec<String> = (0..12).map(|number| number.to_string()).collect();
    for stream in &streams {
        nodes[0]
            .streams()
            .create(
                Client::node(),
                &name(stream),
                in_an_hour.clone(),
                WriteOptions::default(),
            )
            .await
            .unwrap();
    }
    join_all(nodes.iter().map(Node::close))
        .await
        .into_iter()
        .for_each(Result::unwrap);
    drop(nodes);

    let [first, second, third] = &mut places[..] else {
        panic!("three places");
    };
    let wrong = open(first, &addresses, DAY_MS).await;
    let (second, third) = tokio::join!(open(second, &addresses, 0), open(third, &addresses, 0));
    let nodes = [wrong, second, third];
    until_led(&nodes[1]).await;
    for group in 1..=3 {
        // It may lead already, or be told that it should not.
        let _ = nodes[0].admin().leaders.transfer(group, 1).await;
    }
    for stream in &streams {
        let created = nodes[1]
            .streams()
            .create(
                Client::node(),
                &name(stream),
                in_an_hour.clone(),
                WriteOptions::default(),
            )
            .await
            .unwrap();
        assert_eq!(created.result.status, CreateStreamResult::AlreadyExists);
        assert_eq!(read_all(&nodes[0], stream, Consistency::Linearizable).await, "precious");
    }
    eventually_async("the node notices its clock", || async {
        nodes[0].admin().local.report().clock_ahead_ms > DAY_MS / 2
    })
    .await;
    assert!(nodes[1].admin().local.report().clock_ahead_ms < DAY_MS / 2);
    eventually_async("it leads nothing, the meta group included", || async {
        let status = nodes[1].admin().overview.status().await;
        status.settled && status.meta_leader != Some(1) && status.unfit_leaders.is_empty()
    })
    .await;
    for node in &nodes {
        let status = node.admin().overview.status().await;
        let is_ahead = |node: &nodes::Node| node.clock_ahead_ms.flatten() > Some(DAY_MS / 2);
        let ahead: Vec<u64> = status
            .nodes
            .iter()
            .filter(|node| is_ahead(node))
            .map(|node| node.id)
            .collect();
        assert_eq!(ahead, [1], "node {} blames the right clock", status.answered_by);
    }
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_with_wrong_clock_keeps_cluster_time() {
    let (mut places, addresses) = places(2).await;
    let first = open(&mut places[0], &[], 0).await;
    until_led(&first).await;
    first
        .streams()
        .create(
            Client::node(),
            &name("hour"),
            lasting_ms(3_600_000),
            WriteOptions::default(),
        )
        .await
        .unwrap();
    first
        .streams()
        .create(
            Client::node(),
            &name("short"),
            lasting_ms(2_000),
            WriteOptions::default(),
        )
        .await
        .unwrap();
    let join = vec![addresses[0].clone()];
    let second = places[1].open(move |options| (options.join, options.clock) = (join, Arc::new(Wrong(-DAY_MS))));
    let nodes = [first, second.await.unwrap()];
    for node in &nodes {
        eventually_async("the stream ends on every node", || async {
            let head = node
                .streams()
                .head(Client::node(), &name("short"), Consistency::Linearizable)
                .await;
            matches!(head, Err(HeadError::NotFound))
        })
        .await;
        assert_eq!(read_all(node, "hour", Consistency::Linearizable).await, "precious");
    }
    eventually_async("the new node notices its clock", || async {
        nodes[1].admin().local.report().clock_ahead_ms < -DAY_MS / 2
    })
    .await;
    assert!(nodes[0].admin().local.report().clock_ahead_ms > -DAY_MS / 2);
    replicas_are_equal(&nodes).await;
}

/// A clock that somebody sets.
struct Set(Arc<AtomicI64>);

impl Clock for Set {
    fn now(&self) -> Timestamp {
        Wrong(self.0.load(Ordering::SeqCst)).now()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pattern_matches_streams_hidden_by_wrong_clock() {
    let (mut place, ahead_ms) = (Place::new().await, Arc::new(AtomicI64::new(0)));
    let clock = Arc::new(Set(Arc::clone(&ahead_ms)));
    let node = place.open(move |options| options.clock = clock).await.unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let in_an_hour = lasting_ms(3_600_000);
    node.streams()
        .create(Client::node(), &name("in/1"), in_an_hour, WriteOptions::default())
        .await
        .unwrap();
    let is_there = async || {
        node.streams()
            .head(Client::node(), &name("in/1"), Consistency::Linearizable)
            .await
            .is_ok()
    };
    ahead_ms.store(DAY_MS, Ordering::SeqCst);
    eventually_async("the stream is hidden", || async { !is_there().await }).await;
    let created = node
        .subscriptions()
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await;
    created.unwrap();
    ahead_ms.store(0, Ordering::SeqCst);
    eventually_async("the stream is back", || async { is_there().await }).await;
    append(&node, "in/1", "news").await;
    eventually_async("the stream wakes the subscription", || async {
        let links = node.subscriptions().get(Client::node(), "s").await.unwrap().value.links;
        links.get("in/1").is_some_and(Linked::is_pending)
    })
    .await;
    node.close().await.unwrap();
}
