//! Replacing the key that signs webhooks, with a clock that the test moves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use async_trait::async_trait;
use parking_lot::Mutex;
use weir_budget::Client;
use weir_cluster::{Node, SystemClock};
use weir_protocol::{Clock, Timestamp, WriteOptions};
use weir_subscription::{Config, Headers, Refusal, Transport, Webhook};
use weir_test_kit::wait::eventually_async;

use crate::support::{append, create_text, name, places, replicas_are_equal, until_led};

const MINUTE_MS: u64 = 60_000;

/// Runs ahead of the machine's clock.
struct Ahead {
    started: Instant,
    by_ms: AtomicU64,
}

impl Clock for Ahead {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(SystemClock.now().as_millis() + self.by_ms.load(Ordering::Relaxed))
    }

    fn monotonic_ms(&self) -> Option<u64> {
        let elapsed = u64::try_from(self.started.elapsed().as_millis()).unwrap();
        Some(elapsed + self.by_ms.load(Ordering::Relaxed))
    }
}

/// Keeps the ids of the keys that signed.
#[derive(Default)]
struct Receiver(Mutex<Vec<String>>);

#[async_trait]
impl Transport for Receiver {
    async fn check(&self, _: &Client, _url: &str) -> Result<(), Refusal> {
        Ok(())
    }

    async fn post(&self, _: &Client, webhook: Webhook, _: &Headers) -> (u32, Result<Vec<u8>, String>) {
        let key = webhook.signature.split(',').find_map(|part| part.strip_prefix("kid="));
        self.0.lock().push(key.unwrap().to_owned());
        (0, Ok(br#"{"done":true}"#.to_vec()))
    }
}

async fn published(node: &Node) -> Vec<String> {
    let keys = node.subscriptions().keys(Client::node()).await.unwrap();
    keys.into_iter().map(|key| key.kid).collect()
}

async fn all_publish(nodes: &[Node], expected: &[&String]) {
    eventually_async("all nodes publish the same keys", || async {
        let mut are_equal = true;
        for node in nodes {
            are_equal &= published(node).await.iter().eq(expected.iter().copied());
        }
        are_equal
    })
    .await;
}

/// The new key is published before it signs, and the old one stays published after that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_rotation_publishes_both_keys() {
    let clock = Arc::new(Ahead {
        started: Instant::now(),
        by_ms: AtomicU64::new(0),
    });
    let (mut places, addresses) = places(3).await;
    let receiver = Arc::new(Receiver::default());
    let opened = places.iter_mut().map(|place| {
        place.open(|options| {
            options.nodes.clone_from(&addresses);
            options.clock = Arc::<Ahead>::clone(&clock);
            options.delivery.transport = Some(Arc::clone(&receiver) as Arc<dyn Transport>);
        })
    });
    let nodes: Vec<Node> = futures_util::future::join_all(opened)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    until_led(&nodes[0]).await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("a"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    let config = Config {
        webhook_url: Some("https://hooks.example/in".to_owned()),
        streams: vec!["a".to_owned()],
        lease_ttl_ms: 60_000,
        ..Config::default()
    };
    nodes[0]
        .subscriptions()
        .create(Client::node(), None, "s", config, "http://weir.example")
        .await
        .unwrap();
    let signed_by = async |expected: &String| {
        let before = receiver.0.lock().len();
        append(&nodes[0], "a", "news").await;
        eventually_async("the webhook is posted", || async { receiver.0.lock().len() > before }).await;
        assert_eq!(receiver.0.lock().last(), Some(expected));
    };
    let old = published(&nodes[0]).await.remove(0);
    signed_by(&old).await;

    let next = nodes[1].admin().subscriptions.rotate_signing_key().await.unwrap();
    assert!(next.signs_in_ms > 5 * MINUTE_MS && next.id != old, "{next:?}");
    // The same order again, from somebody who has not seen the answer.
    assert_eq!(
        nodes[2].admin().subscriptions.rotate_signing_key().await.unwrap().id,
        next.id
    );
    all_publish(&nodes, &[&old, &next.id]).await;
    clock.by_ms.fetch_add(5 * MINUTE_MS, Ordering::Relaxed);
    signed_by(&old).await;
    clock.by_ms.fetch_add(MINUTE_MS, Ordering::Relaxed);
    all_publish(&nodes, &[&next.id, &old]).await;
    signed_by(&next.id).await;
    clock.by_ms.fetch_add(11 * MINUTE_MS, Ordering::Relaxed);
    all_publish(&nodes, &[&next.id]).await;
    signed_by(&next.id).await;
    replicas_are_equal(&nodes).await;
}
