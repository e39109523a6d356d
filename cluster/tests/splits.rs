//! Groups that are split while clients use them. Whatever node is asked, no request fails, and nothing changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use weir_budget::Client;
use weir_cluster::{AdminError, Node};
use weir_protocol::{
    Consistency, Create, ForkRequest, HeadError, ListFilter, ListRequest, Offset, Precondition, StreamMetadata,
    TailEvent, WriteOptions,
};
use weir_subscription::ListOptions;
use weir_test_kit::noise;
use weir_test_kit::wait::eventually_async;

use crate::serving::{limit_users, used};
use crate::subscriptions::{BASE_URL, create_json, finish, pull, write};
use crate::support::{
    Place, append, append_by, create_text, name, read_all, replicas_are_equal, scattered, three, until_led,
};

const STREAMS: usize = 24;

/// Splits until the cluster has this many groups, and every node knows that.
async fn split_to(nodes: &[Node], groups: usize) {
    eventually_async("the split is accepted", || async {
        nodes[0].admin().splits.split_to(groups as u64).await.is_ok()
    })
    .await;
    for node in nodes {
        eventually_async("the splits have ended", || async {
            let status = node.admin().splits.status().await;
            status.groups == groups && status.current.is_none()
        })
        .await;
    }
}

async fn head(node: &Node, stream: &str) -> Result<StreamMetadata, HeadError> {
    node.streams()
        .head(Client::node(), &name(stream), Consistency::Linearizable)
        .await
        .map(|stream| stream.value)
}

async fn listed(node: &Node, prefix: &str) -> Vec<String> {
    let request = ListRequest {
        prefix: prefix.to_owned(),
        after: None,
        limit: 1000,
        with_expired: false,
    };
    let page = node
        .streams()
        .list(Client::node(), request, &ListFilter::All, Consistency::Linearizable)
        .await
        .unwrap();
    page.streams.iter().map(|stream| stream.name.to_string()).collect()
}

async fn fork(node: &Node, stream: &str, source: &str) {
    let fork = Some(ForkRequest {
        source: name(source),
        offset: None,
        sub_offset: 0,
    });
    let create = Create { fork, ..create_text() };
    node.streams()
        .create(Client::node(), &name(stream), create, WriteOptions::default())
        .await
        .unwrap();
}

/// Producers, live readers, forks and lists on all nodes, while the groups become `groups`.
async fn split_under_load(nodes: &[Node], groups: usize) {
    let node = |number: usize| &nodes[number % nodes.len()];
    let names = Vec::from_iter((0..STREAMS).map(|number| format!("s/{number:02}")));
    let mut incarnations = BTreeMap::new();
    for stream in &names {
        node(0)
            .streams()
            .create(Client::node(), &name(stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        incarnations.insert(stream, head(node(0), stream).await.unwrap().incarnation);
    }
    let is_over = &AtomicBool::new(false);
    let writers = names.iter().enumerate().map(|(number, stream)| async move {
        let (mut text, mut forks) = (String::new(), Vec::new());
        let mut watch = node(number).streams().watch(&name(stream)).await.unwrap();
        for seq in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let (node, message) = (node(number + seq as usize), format!("{seq},"));
            let appended = node
                .streams()
                .append(
                    Client::node(),
                    &name(stream),
                    append_by("p", seq, &message),
                    WriteOptions::default(),
                )
                .await;
            assert!(!appended.unwrap().result.producer.unwrap().duplicate);
            text.push_str(&message);
            assert_eq!(read_all(node, stream, Consistency::Linearizable).await, text);
            // A reader hears of every append, or is told to look again.
            loop {
                match watch.changed().await {
                    TailEvent::Tail { next_offset, .. } if next_offset < Offset::new(text.len() as u64).unwrap() => {}
                    TailEvent::Tail { .. } => break,
                    TailEvent::Gone => break watch = node.streams().watch(&name(stream)).await.unwrap(),
                }
            }
            if seq % 4 == 0 {
                forks.push((format!("f/{number}/{seq}"), text.clone()));
                fork(node, &format!("f/{number}/{seq}"), stream).await;
            }
            tokio::time::sleep(Duration::from_millis(150)).await;
        }
        (text, forks)
    });
    let lists = async {
        for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            assert_eq!(listed(node(number), "s/").await, names);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let splits = async {
        split_to(nodes, groups).await;
        is_over.store(true, Ordering::Relaxed);
    };
    let (written, (), ()) = tokio::join!(join_all(writers), lists, splits);

    for (number, (stream, (text, forks))) in names.iter().zip(written).enumerate() {
        assert_eq!(read_all(node(number), stream, Consistency::Linearizable).await, text);
        assert_eq!(
            head(node(number), stream).await.unwrap().incarnation,
            incarnations[stream]
        );
        let repeated = node(number)
            .streams()
            .append(
                Client::node(),
                &name(stream),
                append_by("p", 0, "0,"),
                WriteOptions::default(),
            )
            .await;
        assert!(repeated.unwrap().result.producer.unwrap().duplicate);
        node(number)
            .streams()
            .delete(Client::node(), &name(stream), Precondition::default())
            .await
            .unwrap();
        for (fork, text) in forks {
            assert_eq!(head(node(number), stream).await, Err(HeadError::Gone));
            assert_eq!(read_all(node(number), &fork, Consistency::Linearizable).await, text);
            node(number)
                .streams()
                .delete(Client::node(), &name(&fork), Precondition::default())
                .await
                .unwrap();
        }
    }
    for stream in &names {
        eventually_async("the source is released", || async {
            head(node(0), stream).await == Err(HeadError::NotFound)
        })
        .await;
    }
    assert_eq!(node(0).admin().splits.status().await.failure, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn split_is_transparent_on_three_nodes() {
    let (_places, nodes) = three().await;
    split_under_load(&nodes, 7).await;
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn split_is_transparent_on_nodes_without_replica() {
    let (_places, nodes) = scattered().await;
    split_under_load(&nodes, 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_splits_and_restarts() {
    let mut place = Place::new().await;
    let mut nodes = vec![place.open(|options| options.groups = 1).await.unwrap()];
    split_under_load(&nodes, 4).await;
    for number in 0..STREAMS {
        write(&nodes[0], &format!("kept/{number}")).await;
    }
    nodes.remove(0).close().await.unwrap();
    let node = place.open(|_| {}).await.unwrap();
    assert_eq!(listed(&node, "kept/").await.len(), STREAMS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_and_patterns_follow_split() {
    let (_places, nodes) = three().await;
    until_led(&nodes[0]).await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let ids = Vec::from_iter((0..8).map(|number| format!("s{number}")));
    for id in &ids {
        let created = nodes[0]
            .subscriptions()
            .create(Client::node(), None, id, pull("in/*"), BASE_URL)
            .await;
        assert!(created.unwrap().is_new);
    }
    let all = Vec::from_iter((0..STREAMS).map(|number| format!("in/{number}")));
    let (old, new) = all.split_at(STREAMS / 2);
    let work_off = async |streams: &[String]| {
        for (id, node) in ids.iter().zip(nodes.iter().cycle()) {
            // A claim that finds work does not wait for the notifications in flight. The next one has them.
            let mut left = BTreeSet::from_iter(streams);
            while !left.is_empty() {
                let claimed = node
                    .subscriptions()
                    .claim(Client::node(), None, None, id, "w".to_owned())
                    .await
                    .unwrap();
                let links = &claimed.subscription.links;
                left.retain(|stream| !links.get(*stream).is_some_and(|link| link.is_pending()));
                finish(node, &claimed).await.unwrap();
            }
            assert!(
                node.subscriptions()
                    .claim(Client::node(), None, None, id, "w".to_owned())
                    .await
                    .is_err()
            );
        }
    };
    for stream in old {
        write(&nodes[1], stream).await;
    }
    work_off(old).await;
    let keys = nodes[0].subscriptions().keys(Client::node()).await.unwrap();

    split_to(&nodes, 9).await;
    for (old, new) in old.iter().zip(new) {
        append(&nodes[2], old, "more").await;
        write(&nodes[1], new).await;
    }
    work_off(&all).await;
    let page = nodes[1]
        .subscriptions()
        .list(Client::node(), "", None, 100, &ListOptions::default())
        .await
        .unwrap();
    assert!(page.subscriptions.iter().map(|subscription| &subscription.id).eq(&ids));
    assert_eq!(nodes[2].subscriptions().keys(Client::node()).await.unwrap(), keys);
    replicas_are_equal(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_split_gives_reason_and_changes_nothing() {
    let (_places, mut nodes) = three().await;
    let admin = nodes[0].admin().clone();
    let refusal = |result: Result<u64, AdminError>| result.unwrap_err().to_string();
    assert!(refusal(admin.splits.split(4).await).contains("no group 4"));
    assert!(refusal(admin.splits.split_to(2).await).contains("cannot be merged"));
    assert!(refusal(admin.splits.split_to(5000).await).contains("at most 1024"));
    nodes.pop().unwrap().close().await.unwrap();
    let cause = refusal(admin.splits.split(1).await);
    assert!(cause.contains("does not respond"), "{cause}");
    assert_eq!(admin.splits.status().await.next, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn growth_to_three_and_six_nodes_has_no_warning() {
    let mut places = vec![Place::new().await];
    let mut nodes = vec![places[0].open_automatic(u64::MAX, |_| {}).await];
    assert_eq!(nodes[0].admin().splits.status().await.groups, 1);
    for number in 0..STREAMS {
        write(&nodes[0], &format!("kept/{number}")).await;
    }
    for size in [3, 6] {
        while nodes.len() < size {
            let (mut place, join) = (Place::new().await, vec![places[0].address.clone()]);
            nodes.push(place.open_automatic(u64::MAX, |options| options.join = join).await);
            places.push(place);
        }
        eventually_async("the cluster is balanced", || async {
            let admin = nodes[0].admin();
            let leaders = admin.overview.groups().await.into_iter().map(|group| group.leader_node);
            BTreeSet::from_iter(leaders.flatten()).len() == size && admin.overview.status().await.settled
        })
        .await;
        assert_eq!(nodes[0].admin().overview.status().await.warnings, [""; 0]);
        assert_eq!(listed(&nodes[size - 1], "kept/").await.len(), STREAMS);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_store_is_split() {
    let mut place = Place::new().await;
    let node = place.open_automatic(4 << 20, |_| {}).await;
    let text = noise("large", 100_000);
    for number in 0..60 {
        let stream = format!("large/{number}");
        node.streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(&node, &stream, &text).await;
    }
    eventually_async("the group is split", || async {
        node.admin().splits.status().await.groups > 1
    })
    .await;
    assert_eq!(listed(&node, "large/").await.len(), 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_quota_counts_each_stream_once_during_splits() {
    let mut place = Place::new().await;
    let nodes = [place.open(|options| options.groups = 1).await.unwrap()];
    let node = &nodes[0];
    let users = Vec::from_iter((0..300).map(|number| format!("users/{number}")));
    let creates = users.iter().map(|user| async move {
        let stream = name(&format!("{user}/notes"));
        node.streams()
            .create(Client::node(), &stream, create_text(), WriteOptions::default())
            .await
            .unwrap();
    });
    join_all(creates).await;
    limit_users(node, 1).await;
    let is_split = AtomicBool::new(false);
    let split = async {
        split_to(&nodes, 4).await;
        is_split.store(true, Ordering::Relaxed);
    };
    // A user's totals are too old by its next turn, so each turn reads them.
    let check = async {
        for user in users.iter().cycle().take_while(|_| !is_split.load(Ordering::Relaxed)) {
            assert_eq!(used(node, user).await.streams, 1, "{user}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::join!(split, check);
}
