//! Subscriptions whose streams are in other groups, asked of every node, with nodes that go in between.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use weir_budget::Client;
use weir_cluster::{Node, StorageKind};
use weir_protocol::{Consistency, ContentType, Create, Offset, Payload, Precondition, WriteOptions};
use weir_subscription::{
    Acknowledgement, Action, Claimed, Code, Config, Headers, Linked, ListOptions, Refusal, Subscription,
    SubscriptionFailure, Transport, Webhook,
};
use weir_test_kit::wait::eventually_async;

use crate::support::{
    Place, append, create_text, name, read_all, replicas_are_equal, scattered_with, three, until_led,
};

pub(crate) const BASE_URL: &str = "http://weir.example/v1/stream";

pub(crate) fn pull(pattern: &str) -> Config {
    Config {
        pattern: Some(pattern.to_owned()),
        wake_stream: Some("wakes".to_owned()),
        lease_ttl_ms: 60_000,
        ..Config::default()
    }
}

pub(crate) fn create_json() -> Create {
    Create {
        content_type: Some(ContentType::parse("application/json").unwrap()),
        ..create_text()
    }
}

/// A new stream with something in it.
pub(crate) async fn write(node: &Node, stream: &str) {
    let create = Create {
        payload: Payload::single("first".into()).unwrap(),
        ..create_text()
    };
    node.streams()
        .create(Client::node(), &name(stream), create, WriteOptions::default())
        .await
        .unwrap();
}

/// Acks all that the subscription knows of, and ends the wake.
pub(crate) async fn finish(node: &Node, claimed: &Claimed) -> Result<bool, SubscriptionFailure> {
    let Subscription {
        links,
        wake,
        generation,
        id,
        ..
    } = &claimed.subscription;
    let ack = |(stream, link): (&String, &Linked)| (name(stream), Offset::new(link.seen.tail).unwrap());
    let said = Acknowledgement {
        wake_id: wake.clone().unwrap().id,
        generation: *generation,
        acks: links.iter().map(ack).collect(),
        done: true,
    };
    node.subscriptions()
        .acknowledge(Client::node(), id, &claimed.token, said, false)
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wake_survives_loss_of_any_node() {
    let (_places, mut nodes) = three().await;
    until_led(&nodes[0]).await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let created = nodes[0]
        .subscriptions()
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    assert!(created.is_new);
    for round in 0..6_usize {
        let stream = format!("in/{round}");
        write(&nodes[round % 3], &stream).await;
        // Whatever node is asked next sees it at once, before any event.
        let claimed = nodes[(round + 1) % 3]
            .subscriptions()
            .claim(Client::node(), None, None, "s", "w".to_owned())
            .await
            .unwrap();
        assert!(claimed.subscription.links[&stream].is_pending());
        let refused = nodes[round % 3]
            .subscriptions()
            .claim(Client::node(), None, None, "s", "late".to_owned())
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Code::AlreadyClaimed);
        assert_eq!(finish(&nodes[(round + 2) % 3], &claimed).await, Ok(false));
        assert_eq!(
            finish(&nodes[round % 3], &claimed).await.unwrap_err().code(),
            Code::Fenced
        );
    }
    // The node that answers an append goes at once, whatever it led.
    write(&nodes[2], "in/last").await;
    drop(nodes.pop());
    let event = |text: &str| text.contains("in/last");
    eventually_async("the wake is announced", || async {
        event(&read_all(&nodes[0], "wakes", Consistency::Linearizable).await)
    })
    .await;
    let claimed = nodes[1]
        .subscriptions()
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    assert_eq!(finish(&nodes[0], &claimed).await, Ok(false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claim_overtaken_by_lease_end_sees_every_append() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let subscriptions = node.subscriptions();
    subscriptions
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    write(&node, "in/1").await;
    let claimed = subscriptions
        .claim(Client::node(), None, None, "s", "first".to_owned())
        .await
        .unwrap();

    node.probe()
        .delay_subscription_commands(|command| match command.action {
            Some(Action::Notify(_)) => Some(Duration::from_millis(1000)),
            Some(Action::Claim(_)) => Some(Duration::from_millis(300)),
            _ => None,
        });
    write(&node, "in/2").await;
    let (second, finished) = tokio::join!(
        subscriptions.claim(Client::node(), None, None, "s", "second".to_owned()),
        finish(&node, &claimed)
    );
    finished.unwrap();
    match second {
        Ok(second) => assert!(second.subscription.links["in/2"].is_pending()),
        Err(refusal) => assert_eq!(refusal.code(), Code::AlreadyClaimed),
    }
}

/// A receiver that does at once whatever it is sent.
#[derive(Default)]
struct Receiver(Mutex<Vec<Value>>);

#[async_trait]
impl Transport for Receiver {
    async fn check(&self, _: &Client, _url: &str) -> Result<(), Refusal> {
        Ok(())
    }

    async fn post(&self, _: &Client, webhook: Webhook, _: &Headers) -> (u32, Result<Vec<u8>, String>) {
        let mut posts = self.0.lock();
        posts.push(serde_json::from_slice(&webhook.body).unwrap());
        // The first attempt of each wake fails.
        match posts
            .iter()
            .filter(|post| post["wake_id"] == posts[posts.len() - 1]["wake_id"])
            .count()
        {
            1 => (0, Err("busy".to_owned())),
            _ => (0, Ok(br#"{"done":true}"#.to_vec())),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_retries_webhooks_until_accepted() {
    let receiver = Arc::new(Receiver::default());
    let (_places, nodes) =
        scattered_with(&|options| options.delivery.transport = Some(Arc::clone(&receiver) as Arc<dyn Transport>)).await;
    let config = Config {
        webhook_url: Some("https://hooks.example/in".to_owned()),
        streams: vec!["later".to_owned(), "named".to_owned()],
        wake_stream: None,
        ..pull("in/**")
    };
    write(&nodes[0], "in/old").await;
    write(&nodes[0], "named").await;
    let created = nodes[1]
        .subscriptions()
        .create(Client::node(), None, "hook é/1", config.clone(), BASE_URL)
        .await
        .unwrap();
    assert!(created.subscription.links.values().all(|link| !link.is_pending()));
    assert!(
        !nodes[2]
            .subscriptions()
            .create(Client::node(), None, "hook é/1", config, BASE_URL)
            .await
            .unwrap()
            .is_new
    );
    for (node, stream) in ["in/a", "in/b/c", "later"].into_iter().enumerate() {
        write(&nodes[node], stream).await;
    }
    append(&nodes[0], "named", "more").await;
    append(&nodes[0], "in/old", "more").await;
    eventually_async("all of it is acknowledged", || async {
        let subscription = nodes[0].subscriptions().get(Client::node(), "hook é/1").await.unwrap();
        let is_done = |link: &Linked| link.seen.exists() && !link.is_pending();
        subscription.links.len() == 5 && subscription.links.values().all(is_done) && subscription.wake.is_none()
    })
    .await;
    let posts = receiver.0.lock().clone();
    let url = format!("{BASE_URL}/__ds/subscriptions/hook%20%C3%A9%2F1/callback");
    assert!(posts.iter().all(|post| post["callback_url"] == url), "{posts:?}");
    // An append replaces a wake that waits for its retry, so only the last wake certainly has two attempts.
    let wakes = Vec::from_iter(posts.chunk_by(|left, right| left["generation"] == right["generation"]));
    assert_eq!(wakes.last().unwrap().len(), 2, "{posts:?}");
    for attempts in wakes {
        let is_same = attempts.iter().all(|attempt| *attempt == attempts[0]);
        assert!(attempts.len() <= 2 && is_same, "{attempts:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_in_text_stream_are_lines() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    for id in ["s", "t"] {
        node.subscriptions()
            .create(Client::node(), None, id, pull("in/*"), BASE_URL)
            .await
            .unwrap();
    }
    write(&node, "in/a").await;
    eventually_async("both wakes are announced", || async {
        let events = read_all(&node, "wakes", Consistency::Linearizable).await;
        let ids = events.lines().filter_map(|line| {
            let event: Value = serde_json::from_str(line).ok()?;
            Some(event["subscription_id"].as_str()?.to_owned())
        });
        ids.collect::<BTreeSet<_>>().len() == 2
    })
    .await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn public_url_replaces_base_url_of_creator() {
    let mut place = Place::new().await;
    let receiver = Arc::new(Receiver::default());
    let mut open = async |base_url: Option<&str>| {
        let opened = place.open(|options| {
            options.delivery.transport = Some(Arc::clone(&receiver) as Arc<dyn Transport>);
            options.delivery.base_url = base_url.map(str::to_owned);
        });
        let node = opened.await.unwrap();
        until_led(&node).await;
        node
    };
    let node = open(None).await;
    let config = Config {
        webhook_url: Some("https://hooks.example/in".to_owned()),
        wake_stream: None,
        ..pull("in/*")
    };
    let subscriptions = node.subscriptions();
    subscriptions
        .create(Client::node(), None, "s", config.clone(), BASE_URL)
        .await
        .unwrap();
    let public = "https://public.example/v1/stream";
    node.close().await.unwrap();
    drop((node, subscriptions));
    let node = open(Some(public)).await;
    let subscriptions = node.subscriptions();
    let again = subscriptions
        .create(Client::node(), None, "s", config, BASE_URL)
        .await
        .unwrap();
    let listed = subscriptions
        .list(Client::node(), "", None, 1, &ListOptions::default())
        .await
        .unwrap()
        .value
        .subscriptions;
    assert_eq!([&again.subscription.base_url, &listed[0].base_url], [public; 2]);
    write(&node, "in/a").await;
    eventually_async("the webhook is posted", || async { !receiver.0.lock().is_empty() }).await;
    let url = format!("{public}/__ds/subscriptions/s/callback");
    assert_eq!(receiver.0.lock()[0]["callback_url"], url);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_survive_restart() {
    for storage in [StorageKind::File, StorageKind::Redb] {
        let mut place = Place::new().await;
        let node = place.open(|options| options.storage = storage).await.unwrap();
        until_led(&node).await;
        node.subscriptions()
            .create(Client::node(), None, "s", pull("**"), BASE_URL)
            .await
            .unwrap();
        write(&node, "a").await;
        let claimed = node
            .subscriptions()
            .claim(Client::node(), None, None, "s", "w".to_owned())
            .await
            .unwrap();
        let keys = node.subscriptions().keys(Client::node()).await.unwrap();
        node.close().await.unwrap();
        drop(node);
        let node = place.open(|options| options.storage = storage).await.unwrap();
        until_led(&node).await;
        assert_eq!(node.subscriptions().keys(Client::node()).await.unwrap(), keys);
        assert_eq!(finish(&node, &claimed).await, Ok(false));
        // The wake stream comes late, and gets what it is owed.
        write(&node, "b").await;
        node.streams()
            .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
            .await
            .unwrap();
        eventually_async("the wake is announced", || async {
            read_all(&node, "wakes", Consistency::Linearizable)
                .await
                .contains("\"b\"")
        })
        .await;
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_deleted_during_wake_causes_no_new_wake() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    node.subscriptions()
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    write(&node, "in/a").await;
    let claimed = node
        .subscriptions()
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    append(&node, "in/a", "more").await;
    node.streams()
        .delete(Client::node(), &name("in/a"), Precondition::default())
        .await
        .unwrap();
    let said = Acknowledgement {
        wake_id: claimed.subscription.wake.clone().unwrap().id,
        generation: claimed.subscription.generation,
        acks: Vec::new(),
        done: true,
    };
    let next = node
        .subscriptions()
        .acknowledge(Client::node(), "s", &claimed.token, said, false)
        .await;
    assert_eq!(next, Ok(false));
    let refused = node
        .subscriptions()
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::NoPendingWork);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_subscription_leaves_no_state() {
    let mut place = Place::new().await;
    let node = place.open(|options| options.groups = 1).await.unwrap();
    until_led(&node).await;
    for stream in ["deleted", "here", "unlinked"] {
        write(&node, stream).await;
    }
    let streams = ["deleted", "here", "never", "unlinked"].map(str::to_owned).to_vec();
    let config = Config {
        pattern: None,
        streams,
        ..pull("")
    };
    let subscriptions = node.subscriptions();
    subscriptions
        .create(Client::node(), None, "s", config, BASE_URL)
        .await
        .unwrap();
    let until_watched = async |gone: usize| {
        eventually_async("all streams are watched as they are", || async {
            let links = subscriptions.get(Client::node(), "s").await.unwrap().value.links;
            let are_gone = links.values().filter(|link| link.seen.gone).count();
            are_gone == gone && links.values().all(|link| link.watched)
        })
        .await;
    };
    until_watched(0).await;
    for stream in ["deleted", "unlinked"] {
        node.streams()
            .delete(Client::node(), &name(stream), Precondition::default())
            .await
            .unwrap();
    }
    until_watched(2).await;
    let watches = || node.probe().watches(1).unwrap();
    assert_eq!(watches(), 4);
    subscriptions
        .unlink(Client::node(), "s", &name("unlinked"))
        .await
        .unwrap();
    assert_eq!(watches(), 3);
    subscriptions.delete(Client::node(), "s").await.unwrap();
    assert_eq!(watches(), 0);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claim_sees_first_append_to_new_stream() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    node.subscriptions()
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    // Whether the stream is linked before the claim, during it or after it is a matter of luck.
    for round in 0..100 {
        let stream = format!("in/{round}");
        node.streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(&node, &stream, "first").await;
        let claimed = node
            .subscriptions()
            .claim(Client::node(), None, None, "s", "w".to_owned())
            .await
            .unwrap();
        assert!(claimed.subscription.links[&stream].is_pending());
        assert_eq!(finish(&node, &claimed).await, Ok(false));
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscription_misses_no_append_after_create_returns() {
    let (_places, nodes) = three().await;
    until_led(&nodes[0]).await;
    let nodes = Arc::new(nodes);
    let writer = {
        let nodes = Arc::clone(&nodes);
        tokio::spawn(async move {
            for number in 0..60_usize {
                write(&nodes[number % 3], &format!("race/{number}")).await;
            }
        })
    };
    let created = nodes[0]
        .subscriptions()
        .create(Client::node(), None, "racer", pull("race/*"), BASE_URL)
        .await
        .unwrap();
    writer.await.unwrap();
    let before = created.subscription.links.len();
    eventually_async("every stream is linked", || async {
        nodes[1]
            .subscriptions()
            .get(Client::node(), "racer")
            .await
            .unwrap()
            .links
            .len()
            == 60
    })
    .await;
    let links = nodes[2]
        .subscriptions()
        .get(Client::node(), "racer")
        .await
        .unwrap()
        .value
        .links;
    let pending = links.values().filter(|link| link.is_pending()).count();
    assert!(
        pending >= 60 - before - 1,
        "{pending} pending, {before} were there before"
    );
    let nodes = Arc::into_inner(nodes).unwrap();
    replicas_are_equal(&nodes).await;
}
