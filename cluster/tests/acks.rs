//! What workers acknowledge.

use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{Create, Offset, WriteOptions, json};
use weir_subscription::{Acknowledgement, Claimed, Code, SubscriptionFailure};

use crate::subscriptions::{BASE_URL, create_json, pull, write};
use crate::support::{Place, name, until_led};

async fn acknowledge(node: &Node, claimed: &Claimed, position: u64) -> Result<bool, SubscriptionFailure> {
    let said = Acknowledgement {
        wake_id: claimed.subscription.wake.clone().unwrap().id,
        generation: claimed.subscription.generation,
        acks: vec![(name("in/a"), Offset::new(position).unwrap())],
        done: false,
    };
    node.subscriptions()
        .acknowledge(Client::node(), "s", &claimed.token, said, false)
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ack_inside_message_is_refused() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.subscriptions()
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    let create = Create {
        payload: json::split(&r#"[{"n":1},{"n":2}]"#.into()).unwrap(),
        ..create_json()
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
    let tail = claimed.subscription.links["in/a"].seen.tail;
    for position in 1..tail {
        let expected = match position == tail / 2 {
            true => Ok(false),
            false => Err(Code::InvalidOffset),
        };
        let result = acknowledge(&node, &claimed, position).await;
        assert_eq!(result.map_err(|refusal| refusal.code()), expected, "{position}");
    }
    let nonsense = br#"{"wake_id": "w", "generation": 1, "acks": [{"stream": "in/a", "offset": "-1"}]}"#;
    let nonsense = Acknowledgement::parse(nonsense).unwrap();
    let (_, offset) = nonsense.acks[0];
    let refused = acknowledge(&node, &claimed, offset.position()).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidOffset);
    // Whoever has no token does not get so far.
    let refused = node
        .subscriptions()
        .acknowledge(Client::node(), "s", "false", nonsense, false)
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::TokenInvalid);
    assert_eq!(acknowledge(&node, &claimed, tail).await, Ok(false));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_reveal_neither_streams_nor_subscriptions() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    let subscriptions = node.subscriptions();
    for id in ["s", "other"] {
        subscriptions
            .create(Client::node(), None, id, pull("own"), BASE_URL)
            .await
            .unwrap();
    }
    write(&node, "own").await;
    let claimed = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    let missing = acknowledge(&node, &claimed, 1).await.unwrap_err();
    let create = Create {
        payload: json::split(&"[100]".into()).unwrap(),
        ..create_json()
    };
    node.streams()
        .create(Client::node(), &name("in/a"), create, WriteOptions::default())
        .await
        .unwrap();
    for position in 0..6 {
        assert_eq!(acknowledge(&node, &claimed, position).await.unwrap_err(), missing);
    }
    let forged = subscriptions.authenticate("s", "false").await.unwrap_err();
    for (id, token) in [("none", "false"), ("none", &claimed.token), ("other", &claimed.token)] {
        assert_eq!(subscriptions.authenticate(id, token).await.unwrap_err(), forged);
    }
    let said = Acknowledgement {
        wake_id: claimed.subscription.wake.clone().unwrap().id,
        generation: claimed.subscription.generation,
        acks: vec![(name("own"), Offset::ZERO); 10_001],
        done: true,
    };
    let refused = subscriptions
        .acknowledge(Client::node(), "s", &claimed.token, said, false)
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidRequest);
    node.close().await.unwrap();
}
