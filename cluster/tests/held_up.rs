//! Groups and receivers that do not respond hold up no subscription that does not need them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{Consistency, WriteOptions};
use weir_subscription::{Code, Config, Headers, Refusal, Transport, Webhook};
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, create_json, pull, write};
use crate::support::{Place, append, name, read_all, scattered, until_led};

fn group_of(node: &Node, name: &str) -> u64 {
    node.admin().control.states().borrow().group_of(name).unwrap().0
}

/// The groups that a node has.
fn groups_on(node: &Node) -> Vec<u64> {
    let replicas = node.admin().local.report().replicas;
    let groups = replicas.into_iter().map(|replica| replica.group);
    groups.filter(|group| *group != 0).collect()
}

/// So many names that a group has, of streams or of subscriptions.
fn names(node: &Node, group: u64, path: &str, count: usize) -> Vec<String> {
    let names = (0..).map(|number| format!("n{number:05}"));
    let those = names.filter(|name| group_of(node, &format!("{path}{name}")) == group);
    those.take(count).collect()
}

async fn subscribe(node: &Node, id: &str, stream: &str, wake_stream: &str) {
    let config = Config {
        pattern: None,
        streams: vec![stream.to_owned()],
        wake_stream: Some(wake_stream.to_owned()),
        ..pull("")
    };
    node.subscriptions()
        .create(Client::node(), None, id, config, BASE_URL)
        .await
        .unwrap();
}

async fn until_watching(node: &Node, id: &str) {
    eventually_async("the stream is watched", || async {
        let subscription = node.subscriptions().get(Client::node(), id).await.unwrap();
        subscription.links.values().all(|link| link.watched)
    })
    .await;
}

async fn until_announced(node: &Node, wake_stream: &str, id: &str) {
    eventually_async("the wake is announced", || async {
        let events = read_all(node, wake_stream, Consistency::Linearizable).await;
        events.contains(&format!("\"{id}\""))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unresponsive_group_delays_no_other_wakes() {
    let (_places, mut nodes) = scattered().await;
    let (alive, dead) = (groups_on(&nodes[1])[0], groups_on(&nodes[2])[0]);
    let node = &nodes[0];
    let streams = names(node, alive, "", 3);
    let [stream, other, wakes] = &streams[..] else {
        panic!("{streams:?}");
    };
    let lost_wakes = &names(node, dead, "", 1)[0];
    node.streams()
        .create(Client::node(), &name(wakes), create_json(), WriteOptions::default())
        .await
        .unwrap();
    write(node, stream).await;
    write(node, other).await;
    let healthy = &names(node, alive, "__ds/", 72)[..];
    let (told, healthy) = healthy.split_first().unwrap();
    let (last, stuck) = healthy.split_last().unwrap();
    let untold = &names(node, dead, "__ds/", 1)[0];
    subscribe(node, told, stream, wakes).await;
    subscribe(node, untold, stream, wakes).await;
    subscribe(node, last, other, wakes).await;
    for id in stuck {
        subscribe(node, id, stream, lost_wakes).await;
    }
    for id in stuck.iter().chain([told, untold, last]) {
        until_watching(node, id).await;
    }
    drop(nodes.pop());
    let node = &nodes[0];
    append(node, stream, "more").await;
    until_announced(node, wakes, told).await;
    // The events of all the others come before this one, and have nowhere to go.
    eventually_async("the others are awake", || async {
        let last = node
            .subscriptions()
            .get(Client::node(), &stuck[stuck.len() - 1])
            .await
            .unwrap();
        last.wake.is_some()
    })
    .await;
    append(node, other, "more").await;
    until_announced(node, wakes, last).await;
}

/// The claim fails because the group with the cluster's secrets is down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_claim_takes_no_wake() {
    let (_places, mut nodes) = scattered().await;
    // Workers' tokens need the cluster's secrets.
    let secrets = group_of(&nodes[0], "__ds/");
    let dead = nodes
        .iter()
        .position(|node| groups_on(node).contains(&secrets))
        .unwrap();
    drop(nodes.swap_remove(dead));
    let node = &nodes[0];
    let alive = groups_on(node)[0];
    let streams = names(node, alive, "", 2);
    let id = &names(node, alive, "__ds/", 1)[0];
    write(node, &streams[0]).await;
    subscribe(node, id, &streams[0], &streams[1]).await;
    until_watching(node, id).await;
    append(node, &streams[0], "more").await;
    eventually_async("it is awake", || async {
        node.subscriptions()
            .get(Client::node(), id)
            .await
            .unwrap()
            .wake
            .is_some()
    })
    .await;
    let refused = node
        .subscriptions()
        .claim(Client::node(), None, None, id, "w".to_owned())
        .await
        .unwrap_err();
    assert_ne!(refused.code(), Code::AlreadyClaimed);
    let wake = node
        .subscriptions()
        .get(Client::node(), id)
        .await
        .unwrap()
        .value
        .wake
        .unwrap();
    assert_eq!(wake.holder, None);
}

/// Never answers for one host, and counts who else was posted to.
#[derive(Default)]
struct Receiver(AtomicUsize);

#[async_trait]
impl Transport for Receiver {
    async fn check(&self, _: &Client, _url: &str) -> Result<(), Refusal> {
        Ok(())
    }

    async fn post(&self, _: &Client, webhook: Webhook, _: &Headers) -> (u32, Result<Vec<u8>, String>) {
        if webhook.url.contains("slow") {
            std::future::pending::<()>().await;
        }
        self.0.fetch_add(1, Ordering::Relaxed);
        (0, Ok(br#"{"done":true}"#.to_vec()))
    }
}

/// Thousands of webhooks wait for the slow host.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_webhook_host_delays_no_other_hosts() {
    let mut place = Place::new().await;
    let receiver = Arc::new(Receiver::default());
    let opened = place.open(|options| {
        options.groups = 1;
        options.delivery.transport = Some(Arc::clone(&receiver) as Arc<dyn Transport>);
    });
    let node = opened.await.unwrap();
    until_led(&node).await;
    let subscribe = async |id: String, stream: &str, host: &str| {
        let config = Config {
            webhook_url: Some(format!("https://{host}.example/{id}")),
            streams: vec![stream.to_owned()],
            lease_ttl_ms: 60_000,
            ..Config::default()
        };
        node.subscriptions()
            .create(Client::node(), None, &id, config, BASE_URL)
            .await
            .unwrap();
    };
    write(&node, "first").await;
    write(&node, "second").await;
    let slow = (0..1100).map(|number| subscribe(format!("slow{number}"), "first", "slow"));
    futures_util::future::join_all(slow).await;
    subscribe("quick".to_owned(), "second", "quick").await;
    append(&node, "first", "more").await;
    for number in 0..1100 {
        eventually_async("it is awake", || async {
            let subscription = node
                .subscriptions()
                .get(Client::node(), &format!("slow{number}"))
                .await
                .unwrap();
            subscription.wake.is_some()
        })
        .await;
    }
    append(&node, "second", "more").await;
    eventually_async("the quick one is posted to", || async {
        receiver.0.load(Ordering::Relaxed) == 1
    })
    .await;
}
