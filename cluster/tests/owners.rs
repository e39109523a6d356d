//! Subscriptions whose owner's token is revoked.

use weir_budget::Client;
use weir_cluster::Node;
use weir_cluster::meta::{Command, TokenInfo};
use weir_protocol::{Consistency, WriteOptions};
use weir_subscription::{Acknowledgement, Claimed, Code, Config, Owner, SubscriptionFailure, parse_streams};
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, create_json, pull, write};
use crate::support::{Place, append, name, read_all, three, until_led};

async fn create_token(node: &Node, grants: &[&str]) {
    let token = TokenInfo {
        hash: [7; 32],
        grants: grants.iter().map(|grant| (*grant).to_owned()).collect(),
        expires_at: None,
    };
    let name = "web".to_owned();
    node.admin()
        .control
        .execute(Command::CreateToken { name, token })
        .await
        .unwrap();
}

async fn revoke_token(node: &Node) {
    node.admin()
        .control
        .execute(Command::RevokeToken("web".to_owned()))
        .await
        .unwrap();
}

/// Creates the subscription, or confirms it, with this token or without one.
async fn create(node: &Node, token: Option<&str>) {
    let owner = token.map(|token| Owner {
        token: Some(token.to_owned()),
        ..Owner::default()
    });
    let config = Config {
        lease_ttl_ms: 1000,
        ..pull("in/*")
    };
    node.subscriptions()
        .create(Client::node(), owner, "s", config, BASE_URL)
        .await
        .unwrap();
}

async fn claim(node: &Node) -> Result<(), SubscriptionFailure> {
    node.subscriptions()
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .map(drop)
}

async fn until_suspended(nodes: &[Node], reason: Option<&str>) {
    eventually_async(&format!("all nodes say that it is suspended: {reason:?}"), || async {
        let mut all_say_so = true;
        for node in nodes {
            let suspended = node
                .subscriptions()
                .get(Client::node(), "s")
                .await
                .unwrap()
                .value
                .suspended;
            all_say_so &= suspended.as_deref() == reason;
        }
        all_say_so
    })
    .await;
}

/// The owner's token no longer allows the subscription.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscription_is_suspended_without_owner_permission() {
    let (_places, nodes) = three().await;
    until_led(&nodes[0]).await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    create_token(&nodes[0], &["all:/"]).await;
    create(&nodes[0], Some("web")).await;
    // The other nodes may get to know the token a moment later.
    until_suspended(&nodes, None).await;
    revoke_token(&nodes[1]).await;
    let revoked = Some("the token 'web' that created it was revoked");
    until_suspended(&nodes, revoked).await;
    write(&nodes[0], "in/a").await;
    eventually_async("the leader has tried to announce the wake", || async {
        let subscription = nodes[2].subscriptions().get(Client::node(), "s").await.unwrap();
        subscription.failures > 0 && Some(subscription.last_failure.as_str()) == revoked
    })
    .await;
    for node in &nodes {
        assert_eq!(claim(node).await.unwrap_err().code(), Code::Forbidden);
    }
    let events = async || read_all(&nodes[0], "wakes", Consistency::Linearizable).await;
    assert_eq!(events().await, "");

    // Somebody creates the token anew, first with fewer rights.
    create_token(&nodes[0], &["subscribe+read:/"]).await;
    let reduced = "the token 'web' that created it does not allow it any more";
    until_suspended(&nodes, Some(reduced)).await;
    assert_eq!(claim(&nodes[0]).await.unwrap_err().code(), Code::Forbidden);
    revoke_token(&nodes[0]).await;
    create_token(&nodes[0], &["all:/"]).await;
    until_suspended(&nodes, None).await;
    eventually_async("the wake is announced", || async { events().await.contains("in/a") }).await;
    claim(&nodes[1]).await.unwrap();

    // Who wants the same subscription, and may have it, takes it over.
    revoke_token(&nodes[0]).await;
    until_suspended(&nodes, revoked).await;
    create(&nodes[2], None).await;
    until_suspended(&nodes, None).await;
    append(&nodes[0], "in/a", "more").await;
    eventually_async("the lease of before has ended", || async {
        claim(&nodes[0]).await.is_ok()
    })
    .await;
}

/// The link that suspends it has no news, so no wake reads it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_takes_over_subscription_that_quiet_link_suspends() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    create_token(&node, &["subscribe:s", "read:in", "append:wakes"]).await;
    create(&node, Some("web")).await;
    let other = parse_streams(br#"{"streams": ["other"]}"#).unwrap();
    node.subscriptions().link(Client::node(), "s", other).await.unwrap();
    let get = async || node.subscriptions().get(Client::node(), "s").await.unwrap();
    eventually_async("the link is quiet", || async { get().await.links["other"].watched }).await;
    assert!(get().await.suspended.is_some());
    create(&node, None).await;
    assert_eq!(get().await.suspended, None);
}

/// The owner may not read a stream that was added to the subscription.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_added_stream_suspends_subscription() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    create_token(&node, &["all:/"]).await;
    create(&node, Some("web")).await;
    write(&node, "other").await;
    let other = parse_streams(br#"{"streams": ["other"]}"#).unwrap();
    node.subscriptions().link(Client::node(), "s", other).await.unwrap();
    // It has no news, but the worker of another stream's wake would get to know it.
    eventually_async("the added stream is watched", || async {
        let subscription = node.subscriptions().get(Client::node(), "s").await.unwrap();
        subscription.links["other"].watched
    })
    .await;
    revoke_token(&node).await;
    create_token(&node, &["subscribe:s", "read:in", "append:wakes"]).await;
    let reason = "the token 'web' that created it does not allow it any more";
    until_suspended(std::slice::from_ref(&node), Some(reason)).await;
    write(&node, "in/a").await;
    assert_eq!(claim(&node).await.unwrap_err().code(), Code::Forbidden);
    node.subscriptions()
        .unlink(Client::node(), "s", &name("other"))
        .await
        .unwrap();
    claim(&node).await.unwrap();
    node.close().await.unwrap();
}

async fn report(node: &Node, claimed: &Claimed, done: bool) -> Result<bool, Code> {
    let subscription = &claimed.subscription;
    let said = Acknowledgement {
        wake_id: subscription.wake.clone().unwrap().id,
        generation: subscription.generation,
        acks: Vec::new(),
        done,
    };
    let reported = node
        .subscriptions()
        .acknowledge(Client::node(), &subscription.id, &claimed.token, said, false)
        .await;
    reported.map_err(|refusal| refusal.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_lease_needs_valid_logins() {
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    create_token(&node, &["all:/"]).await;
    let web = Some(Owner {
        token: Some("web".to_owned()),
        ..Owner::default()
    });
    let subscriptions = node.subscriptions();
    let claim = async |id: &str, owner, login, expires_at| {
        subscriptions
            .create(Client::node(), owner, id, pull(id), BASE_URL)
            .await
            .unwrap();
        write(&node, id).await;
        subscriptions
            .claim(Client::node(), login, expires_at, id, "w".to_owned())
            .await
            .unwrap()
    };
    let claimed = claim("claimed", None, web.clone(), None).await;
    let owned = claim("owned", web.clone(), None, Some(u64::MAX)).await;
    let expired = claim("expired", None, None, Some(1)).await;
    assert_eq!(subscriptions.authenticate("claimed", &claimed.token).await, Ok(web));
    for wake in [&claimed, &owned] {
        assert_eq!(report(&node, wake, false).await, Ok(false));
    }
    assert_eq!(report(&node, &expired, false).await, Err(Code::TokenInvalid));
    assert_eq!(report(&node, &expired, true).await, Ok(true));

    revoke_token(&node).await;
    eventually_async("the revocation is known", || async {
        report(&node, &claimed, false).await.is_err()
    })
    .await;
    assert_eq!(report(&node, &claimed, true).await, Err(Code::TokenInvalid));
    assert_eq!(report(&node, &owned, true).await, Err(Code::Forbidden));
    // Another token with the same name resumes the subscription, but not the claim.
    create_token(&node, &["all:owned", "all:wakes"]).await;
    eventually_async("the new token is known", || async {
        report(&node, &owned, false).await.is_ok()
    })
    .await;
    assert_eq!(report(&node, &claimed, true).await, Err(Code::TokenInvalid));
    node.close().await.unwrap();
}
