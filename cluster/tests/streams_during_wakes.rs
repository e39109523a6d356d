//! Streams that go or grow during a wake, when nobody watches them.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{Consistency, Offset, Precondition, WriteOptions};
use weir_subscription::{Acknowledgement, Code, Config, Headers, Refusal, Transport, Webhook};
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, create_json, finish, pull, write};
use crate::support::{Place, append, name, until_led};

/// A receiver that reads each stream with news. It does not find `in/a`.
struct Reader;

#[async_trait]
impl Transport for Reader {
    async fn check(&self, _: &Client, _url: &str) -> Result<(), Refusal> {
        Ok(())
    }

    async fn post(&self, _: &Client, webhook: Webhook, _: &Headers) -> (u32, Result<Vec<u8>, String>) {
        let body: Value = serde_json::from_slice(&webhook.body).unwrap();
        let mut streams = body["streams"].as_array().unwrap().iter();
        match streams.any(|stream| stream["has_pending"] == true && stream["path"] == "in/a") {
            true => (0, Err("in/a was not found".to_owned())),
            false => (0, Ok(br#"{"done":true}"#.to_vec())),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn webhook_for_deleted_stream_delays_no_other() {
    let mut place = Place::new().await;
    let node = place
        .open(|options| options.delivery.transport = Some(Arc::new(Reader)))
        .await
        .unwrap();
    until_led(&node).await;
    let config = Config {
        webhook_url: Some("https://hooks.example/in".to_owned()),
        wake_stream: None,
        ..pull("in/*")
    };
    let subscriptions = node.subscriptions();
    subscriptions
        .create(Client::node(), None, "s", config, BASE_URL)
        .await
        .unwrap();
    write(&node, "in/a").await;
    eventually_async("the receiver has failed", || async {
        subscriptions.get(Client::node(), "s").await.unwrap().failures > 0
    })
    .await;
    node.streams()
        .delete(Client::node(), &name("in/a"), Precondition::default())
        .await
        .unwrap();
    write(&node, "in/b").await;
    eventually_async("the other stream is delivered", || async {
        let subscription = subscriptions.get(Client::node(), "s").await.unwrap();
        let link = subscription.links.get("in/b");
        link.is_some_and(|link| link.cursor.is_some()) && subscription.wake.is_none() && subscription.failures == 0
    })
    .await;
    node.close().await.unwrap();
}

async fn subscribed(place: &mut Place, lease_ttl_ms: u64) -> Node {
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let config = Config {
        lease_ttl_ms,
        ..pull("in/*")
    };
    node.subscriptions()
        .create(Client::node(), None, "s", config, BASE_URL)
        .await
        .unwrap();
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_wake_for_deleted_stream_is_not_repeated() {
    let mut place = Place::new().await;
    let node = subscribed(&mut place, 60_000).await;
    let subscriptions = node.subscriptions();
    write(&node, "in/a").await;
    let claimed = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    node.streams()
        .delete(Client::node(), &name("in/a"), Precondition::default())
        .await
        .unwrap();
    let said = Acknowledgement {
        wake_id: claimed.subscription.wake.clone().unwrap().id,
        generation: claimed.subscription.generation,
        acks: Vec::new(),
        done: false,
    };
    subscriptions
        .release(Client::node(), "s", &claimed.token, said)
        .await
        .unwrap();
    assert_eq!(subscriptions.get(Client::node(), "s").await.unwrap().wake, None);
    let refused = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::NoPendingWork);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unclaimed_wake_for_deleted_stream_ends() {
    let mut place = Place::new().await;
    let node = subscribed(&mut place, 1000).await;
    let subscriptions = node.subscriptions();
    write(&node, "in/a").await;
    eventually_async("the wake is announced", || async {
        let wake = subscriptions.get(Client::node(), "s").await.unwrap().value.wake;
        wake.is_some_and(|wake| wake.deliveries > 0)
    })
    .await;
    node.streams()
        .delete(Client::node(), &name("in/a"), Precondition::default())
        .await
        .unwrap();
    eventually_async("the wake is over", || async {
        subscriptions.get(Client::node(), "s").await.unwrap().wake.is_none()
    })
    .await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claim_reports_appends_since_wake_began() {
    let mut place = Place::new().await;
    let node = subscribed(&mut place, 60_000).await;
    let subscriptions = node.subscriptions();
    for stream in ["in/a", "in/b"] {
        write(&node, stream).await;
    }
    eventually_async("both have woken it", || async {
        let links = subscriptions.get(Client::node(), "s").await.unwrap().value.links;
        links.len() == 2 && links.values().all(|link| !link.watched)
    })
    .await;
    let mut tails = Vec::new();
    for stream in ["in/a", "in/b"] {
        append(&node, stream, "more").await;
        let head = node
            .streams()
            .head(Client::node(), &name(stream), Consistency::Linearizable)
            .await;
        tails.push(head.unwrap().next_offset);
    }
    let claimed = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    let links = claimed.subscription.links.values();
    let told: Vec<Offset> = links.map(|link| Offset::new(link.seen.tail).unwrap()).collect();
    assert_eq!(told, tails);
    assert_eq!(finish(&node, &claimed).await, Ok(false));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claim_sees_write_beyond_first_page_of_new_links() {
    let mut place = Place::new().await;
    let node = subscribed(&mut place, 60_000).await;
    let subscriptions = node.subscriptions();
    let config = Config {
        pattern: None,
        streams: (1000..=4000).map(|number| format!("named/{number}")).collect(),
        ..pull("in/*")
    };
    subscriptions
        .create(Client::node(), None, "many", config, BASE_URL)
        .await
        .unwrap();
    write(&node, "named/4000").await;
    let claimed = subscriptions
        .claim(Client::node(), None, None, "many", "w".to_owned())
        .await
        .unwrap();
    assert!(claimed.subscription.links["named/4000"].is_pending());
    node.close().await.unwrap();
}
