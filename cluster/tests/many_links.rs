//! Subscriptions with more links than a wake names, and the policies' limit on subscriptions.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use weir_budget::Client;
use weir_cluster::{Node, PolicyState};
use weir_protocol::{Offset, WriteOptions};
use weir_subscription::{Acknowledgement, Action, Code, Config, MAX_WAKE_STREAMS, StreamPosition, StreamPositions};
use weir_test_kit::wait::eventually_async;

use crate::subscriptions::{BASE_URL, create_json, finish, pull, write};
use crate::support::{Place, name, scattered, until_led};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_is_worked_off_in_several_wakes() {
    const STREAMS: usize = MAX_WAKE_STREAMS + 200;
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let subscriptions = node.subscriptions();
    subscriptions
        .create(Client::node(), None, "s", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    let names = Vec::from_iter((0..STREAMS).map(|number| format!("in/{number:04}")));
    stream::iter(&names)
        .for_each_concurrent(64, |stream| write(&node, stream))
        .await;
    let pending = async || {
        subscriptions
            .pending(Client::node(), "s")
            .await
            .unwrap()
            .unwrap()
            .streams
    };
    eventually_async("all streams are pending", || async {
        pending().await == STREAMS as u64
    })
    .await;
    assert_eq!(
        subscriptions.get(Client::node(), "s").await.unwrap().links.len(),
        STREAMS
    );

    let first = subscriptions
        .claim(Client::node(), None, None, "s", "w".to_owned())
        .await
        .unwrap();
    assert!(first.subscription.links.keys().eq(&names[..MAX_WAKE_STREAMS]));
    let acknowledge = async |last_position, done| {
        let mut acks = Vec::from_iter(names.iter().map(|stream| (name(stream), Offset::ZERO)));
        acks[0].1 = Offset::new(5).unwrap();
        acks[STREAMS - 1].1 = Offset::new(last_position).unwrap();
        let report = Acknowledgement {
            wake_id: first.subscription.wake.clone().unwrap().id,
            generation: first.subscription.generation,
            acks,
            done,
        };
        subscriptions
            .acknowledge(Client::node(), "s", &first.token, report, false)
            .await
    };
    // These take two commands. A wrong ack in the second one must prevent the first.
    assert_eq!(acknowledge(6, true).await.unwrap_err().code(), Code::InvalidOffset);
    assert_eq!(pending().await, STREAMS as u64);
    assert_eq!(acknowledge(5, true).await, Ok(true));
    assert_eq!(pending().await, STREAMS as u64 - 2);

    let mut named = BTreeSet::new();
    for has_next_wake in [true, false] {
        let claimed = subscriptions
            .claim(Client::node(), None, None, "s", "w".to_owned())
            .await
            .unwrap();
        let links = claimed.subscription.links.iter();
        named.extend(
            links
                .filter(|(_, link)| link.is_pending())
                .map(|(stream, _)| stream.clone()),
        );
        // Those that the first wake has left out come first.
        assert!(named.contains(&names[STREAMS - 2]));
        assert_eq!(finish(&node, &claimed).await, Ok(has_next_wake));
    }
    assert!(named.iter().eq(&names[1..STREAMS - 1]));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delete_and_create_with_many_links() {
    static REMOVALS: AtomicUsize = AtomicUsize::new(0);
    let mut place = Place::new().await;
    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    let subscriptions = node.subscriptions();
    node.probe().delay_subscription_commands(|command| {
        if command.key == "deleted" && matches!(command.action, Some(Action::Expire(_))) {
            REMOVALS.fetch_add(1, Ordering::Relaxed);
        }
        None
    });
    let large = Config {
        streams: (0..4200).map(|number| format!("named/{number:04}")).collect(),
        ..pull("in/*")
    };
    for id in ["deleted", "replaced"] {
        let created = subscriptions
            .create(Client::node(), None, id, large.clone(), BASE_URL)
            .await
            .unwrap();
        assert_eq!(created.subscription.links.len(), 4200);
        subscriptions.delete(Client::node(), id).await.unwrap();
    }
    let created = subscriptions
        .create(Client::node(), None, "replaced", pull("in/*"), BASE_URL)
        .await
        .unwrap();
    assert!(created.is_new);
    assert_eq!(created.subscription.link_count(), 0);
    // The links fill three pages or more, of which the delete has removed one.
    eventually_async("the leader has removed the other links", || async {
        REMOVALS.load(Ordering::Relaxed) >= 2
    })
    .await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_spelled_names_are_linked_in_pages() {
    let mut place = Place::new().await;
    let node = place.open_with_memory(1 << 30).await;
    until_led(&node).await;
    let subscriptions = node.subscriptions();
    let streams = Vec::from_iter((0..2000).map(|number| format!("n{number:01000}")));
    let spell = |stream: &String| (stream.clone(), stream.replace('n', "%6E"));
    let spellings = BTreeMap::from_iter(streams.iter().map(spell));
    let large = Config {
        streams: streams.clone(),
        spellings: spellings.clone(),
        pattern: None,
        ..pull("in/*")
    };
    let created = subscriptions
        .create(Client::node(), None, "a", large, BASE_URL)
        .await
        .unwrap();
    assert_eq!(create(&node, "b").await, Ok(true));
    let named = StreamPositions {
        streams,
        spellings: spellings.clone(),
        seen: Vec::new(),
    };
    subscriptions.link(Client::node(), "b", named).await.unwrap();
    for subscription in [
        created.value.subscription,
        subscriptions.get(Client::node(), "b").await.unwrap().value,
    ] {
        let links = subscription.links.into_iter();
        let stored = links.map(|(stream, link)| (stream, link.spelling.unwrap()));
        assert!(BTreeMap::from_iter(stored) == spellings);
    }
    let none = subscriptions
        .link(Client::node(), "missing", StreamPositions::default())
        .await;
    assert_eq!(none.unwrap_err().code(), Code::NotFound);
    node.close().await.unwrap();
}

async fn create(node: &Node, id: &str) -> Result<bool, Code> {
    let created = node
        .subscriptions()
        .create(Client::node(), None, id, pull("none"), BASE_URL)
        .await;
    created.map(|created| created.is_new).map_err(|refusal| refusal.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_limits_subscriptions_of_all_groups() {
    let (_places, nodes) = scattered().await;
    for (prefix, each_child, limit) in [("acme", false, 8), ("acme/none", false, 0), ("teams/*", true, 2)] {
        let mut policy = PolicyState::default();
        policy.policy.prefix = prefix.to_owned();
        // A node shows when it knows a quota.
        policy.policy.max_streams = Some(1);
        policy.each_child = each_child;
        policy.max_subscriptions = Some(limit);
        nodes[0].admin().policies.set(&policy).await.unwrap();
    }
    for node in &nodes {
        eventually_async("the node knows the last policy", || async {
            node.admin().policies.quota("teams/red").await.is_some()
        })
        .await;
    }
    assert_eq!(create(&nodes[2], "acme/none/a").await, Err(Code::TooMany));
    // One node admits exactly as many as are allowed, also at once.
    let ids = Vec::from_iter((0..12).map(|number| format!("acme/{number}")));
    let results = join_all(ids.iter().map(|id| create(&nodes[0], id))).await;
    let count = |wanted| results.iter().filter(|result| **result == wanted).count();
    assert_eq!((count(Ok(true)), count(Err(Code::TooMany))), (8, 4));
    let admitted = &ids[results.iter().position(Result::is_ok).unwrap()];
    for node in &nodes {
        assert_eq!(create(node, "acme/more").await, Err(Code::TooMany));
        assert_eq!(create(node, "acme").await, Err(Code::TooMany));
        assert_eq!(create(node, admitted).await, Ok(false));
    }
    assert_eq!(create(&nodes[1], "acme2/a").await, Ok(true));
    nodes[1].subscriptions().delete(Client::node(), admitted).await.unwrap();
    assert_eq!(create(&nodes[2], "acme/more").await, Ok(true));

    // Each child has a limit of its own, which counts the subscriptions of its root, too.
    for team in ["teams/red", "teams/blue"] {
        assert_eq!(create(&nodes[0], &format!("{team}//a")).await, Ok(true));
        assert_eq!(create(&nodes[1], &format!("{team}/b")).await, Ok(true));
        assert_eq!(create(&nodes[2], &format!("{team}//c")).await, Err(Code::TooMany));
    }

    // The quota of streams also limits the links.
    let link = async |id, stream: &str| {
        let named = StreamPositions::from_iter([(stream.to_owned(), StreamPosition::default())]);
        let linked = nodes[1].subscriptions().link(Client::node(), id, named).await;
        linked.map_err(|refusal| refusal.code())
    };
    for (id, second) in [("teams/red//a", Err(Code::TooMany)), ("acme2/a", Ok(()))] {
        let results = tokio::join!(link(id, "missing/1"), link(id, "missing/2"));
        assert!(
            results == (Ok(()), second) || results == (second, Ok(())),
            "{results:?}"
        );
        let linked = if results.0.is_ok() { "missing/1" } else { "missing/2" };
        assert_eq!(link(id, linked).await, Ok(()), "a repeat adds no link");
        write(&nodes[0], &format!("existing/{}", id.len())).await;
        assert_eq!(link(id, &format!("existing/{}", id.len())).await, second);
    }
}
