//! Subscriptions of a stream whose TTL has just ended, by a clock that only the test moves.

use std::sync::Arc;

use weir_budget::Client;
use weir_protocol::{Clock, Create, Lifetime, Payload, WriteOptions};
use weir_subscription::Linked;
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, create_json, finish, pull};
use crate::support::{Place, Still, create_text, name, until_led};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn link_stays_while_stream_can_be_renewed() {
    let clock = Arc::new(Still::default());
    let mut place = Place::new().await;
    let node = place
        .open(|options| options.clock = Arc::clone(&clock) as Arc<dyn Clock>)
        .await
        .unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    node.subscriptions()
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    let create = Create {
        lifetime: Lifetime::Ttl(10),
        payload: Payload::single("first".into()).unwrap(),
        ..create_text()
    };
    node.streams()
        .create(Client::node(), &name("in/a"), create, WriteOptions::default())
        .await
        .unwrap();
    let claimed = node
        .subscriptions()
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    // A read from before the end may be on its way for two seconds.
    clock.pass_seconds(11);
    assert_eq!(finish(&node, &claimed).await, Ok(false));
    let link = async || -> Option<Linked> {
        let subscription = node.subscriptions().get(Client::node(), "s").await.unwrap();
        subscription.links.get("in/a").cloned()
    };
    eventually_async("the stream is watched", || async {
        link().await.expect("the stream is lost").watched
    })
    .await;
    assert!(link().await.unwrap().seen.exists());
    clock.pass_seconds(5);
    eventually_async("the end is told", || async { link().await.is_none() }).await;
    node.close().await.unwrap();
}
