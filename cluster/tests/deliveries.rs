//! The address that receivers get, and the options of subscriptions across an upgrade.

use futures_util::future::join_all;
use weir_budget::Client;
use weir_protocol::Offset;
use weir_subscription::{Acknowledgement, Code, Config, Update};
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, pull, write};
use crate::support::{Place, append, name, places, scattered, until_led};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callback_url_names_live_node() {
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().enumerate().map(|(number, place)| {
        let addresses = addresses.clone();
        place.open(move |options| {
            options.nodes = addresses;
            options.client_address = format!("node{number}.example:80");
            options.delivery.client_scheme = Some("https");
        })
    });
    let mut nodes: Vec<_> = join_all(opened).await.into_iter().map(Result::unwrap).collect();
    until_led(&nodes[0]).await;
    let subscriptions = nodes[0].subscriptions();
    let direct = "http://NODE2.example/v1/stream";
    subscriptions
        .create(Client::node(), None, "direct", pull("a"), direct)
        .await
        .unwrap();
    // The latest PUT counts, unless it came through a port forward.
    for base_url in ["http://old.example/v1/stream", BASE_URL, "http://localhost:9/v1/stream"] {
        subscriptions
            .create(Client::node(), None, "proxied", pull("a"), base_url)
            .await
            .unwrap();
    }
    let names = async |id, url: &str| {
        subscriptions
            .get(Client::node(), id)
            .await
            .is_ok_and(|found| found.base_url == url)
    };
    eventually_async("the creating node is named", || {
        names("direct", "https://NODE2.example/v1/stream")
    })
    .await;
    drop(nodes.pop());
    eventually_async("another node stands in", || {
        names("direct", "https://node0.example:80/v1/stream")
    })
    .await;
    eventually_async("the proxy is still named", || names("proxied", BASE_URL)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callback_url_follows_address_change() {
    let mut place = Place::new().await;
    for address in ["old.example:80", "new.example:80"] {
        let node = place
            .open(|options| options.client_address = address.to_owned())
            .await
            .unwrap();
        until_led(&node).await;
        let (subscriptions, url) = (node.subscriptions(), format!("http://{address}/v1/stream"));
        if address.starts_with("old") {
            subscriptions
                .create(Client::node(), None, "s", pull("a"), &url)
                .await
                .unwrap();
        }
        eventually_async("its address is named", || async {
            subscriptions.get(Client::node(), "s").await.unwrap().base_url == url
        })
        .await;
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn update_changes_delivery_and_misleading_pattern_is_refused() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    let subscriptions = node.subscriptions();
    let body = br#"{"type":"pull-wake","pattern":"chat-*","wake_stream":"wakes","lease_ttl_ms":60000}"#;
    let refused = subscriptions
        .create(Client::node(), None, "t", Config::parse(body).unwrap(), BASE_URL)
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidRequest);
    subscriptions
        .create(Client::node(), None, "s", pull("chat/*"), BASE_URL)
        .await
        .unwrap();
    let update = Update::parse(br#"{"pending_only":true}"#).unwrap();
    assert!(
        subscriptions
            .update(Client::node(), "s", update)
            .await
            .unwrap()
            .is_pending_only()
    );
    node.close().await.unwrap();
}

/// The worker can still acknowledge such a link.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_only_claim_omits_quiet_links() {
    let (_places, nodes) = scattered().await;
    for stream in ["in/busy", "in/quiet"] {
        write(&nodes[0], stream).await;
    }
    let config = Config {
        pending_only: true,
        ..pull("in/*")
    };
    let subscriptions = nodes[0].subscriptions();
    subscriptions
        .create(Client::node(), None, "s", config, BASE_URL)
        .await
        .unwrap();
    eventually_async("the link is quiet", || async {
        subscriptions.get(Client::node(), "s").await.unwrap().links["in/quiet"].watched
    })
    .await;
    append(&nodes[0], "in/busy", "more").await;
    let claimed = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    assert_eq!(Vec::from_iter(claimed.subscription.links.keys()), ["in/busy"]);
    for node in &nodes {
        let said = Acknowledgement {
            wake_id: claimed.subscription.wake.clone().unwrap().id,
            generation: claimed.subscription.generation,
            acks: vec![(name("in/quiet"), Offset::new(5).unwrap())],
            done: false,
        };
        assert_eq!(
            node.subscriptions()
                .acknowledge(Client::node(), "s", &claimed.token, said, false)
                .await,
            Ok(false)
        );
    }
}
