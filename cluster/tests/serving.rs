//! Streams on every node, while nodes stop and restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::select_ok;
use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{
    AppendError, Consistency, Fault, ListFilter, ListRequest, Offset, Read, ReadError, ReadFrom, TailEvent, WriteError,
    WriteOptions,
};
use weir_storage::features::retention::{PolicyState, Totals};
use weir_test_kit::wait::{IN_PROCESS_PATIENCE, eventually_async};

use crate::support::{
    append, append_by, append_text, create_text, name, read_all, replicas_are_equal, scattered, three, until_led,
};

#[tokio::test(flavor = "multi_thread")]
async fn writes_on_any_node_are_readable_at_once() {
    let (_places, nodes) = three().await;
    for stream in 0..12 {
        let stream = format!("s/{stream}");
        nodes[0]
            .streams()
            .create(Client::node(), &name(&stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        let mut expected = String::new();
        for round in 0..6 {
            let text = format!("{round};");
            expected.push_str(&text);
            append(&nodes[round % 3], &stream, &text).await;
            for node in &nodes {
                assert_eq!(read_all(node, &stream, Consistency::Linearizable).await, expected);
            }
        }
        let eventual = read_all(&nodes[2], &stream, Consistency::Eventual).await;
        assert!(expected.starts_with(&eventual));
    }
    let request = ListRequest {
        prefix: "s/".to_owned(),
        after: None,
        limit: 5,
        with_expired: false,
    };
    let page = nodes[1]
        .streams()
        .list(Client::node(), request, &ListFilter::All, Consistency::Linearizable)
        .await
        .unwrap();
    let names: Vec<_> = page.streams.iter().map(|stream| stream.name.to_string()).collect();
    assert_eq!(names, ["s/0", "s/1", "s/10", "s/11", "s/2"]);
    assert!(page.more);
    replicas_are_equal(&nodes).await;
}

fn eventual(from: Offset) -> Read {
    Read {
        from: ReadFrom::At(from),
        max_bytes: 1000,
        consistency: Consistency::Eventual,
        renews: false,
    }
}

/// A replica that lags does not know the offset yet. It must not reject it, but ask a replica that may know it.
#[tokio::test(flavor = "multi_thread")]
async fn offset_is_valid_on_all_nodes_at_any_consistency() {
    let (_places, nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("o"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    for round in 0..300 {
        let tail = append(&nodes[round % 3], "o", "x").await.next_offset;
        for node in &nodes {
            let result = node.streams().read(Client::node(), &name("o"), eventual(tail)).await;
            assert_eq!(result.map(|result| result.next_offset), Ok(tail), "round {round}");
        }
    }
    for node in &nodes {
        let beyond = node
            .streams()
            .read(Client::node(), &name("o"), eventual(Offset::new(301).unwrap()))
            .await;
        assert_eq!(beyond.err(), Some(ReadError::OffsetBeyondTail));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_is_valid_on_replica_without_its_stream() {
    let (_places, nodes) = three().await;
    for round in 0..100 {
        let stream = name(&format!("new-{round}"));
        let created = nodes[round % 3]
            .streams()
            .create(Client::node(), &stream, create_text(), WriteOptions::default())
            .await;
        let tail = created.unwrap().result.next_offset;
        for node in &nodes {
            let result = node.streams().read(Client::node(), &stream, eventual(tail)).await;
            assert_eq!(result.map(|result| result.next_offset), Ok(tail), "round {round}");
        }
    }
    for node in &nodes {
        let missing = node
            .streams()
            .read(Client::node(), &name("missing"), eventual(Offset::ZERO))
            .await;
        assert_eq!(missing.err(), Some(ReadError::NotFound));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_reports_writes_on_other_nodes() {
    let (_places, nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("w"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    for (writer, reader) in [(0, 1), (1, 2), (2, 0)] {
        let mut watch = nodes[reader].streams().watch(&name("w")).await.unwrap();
        let appended = append(&nodes[writer], "w", "x").await;
        loop {
            let event = tokio::time::timeout(IN_PROCESS_PATIENCE, watch.changed())
                .await
                .unwrap();
            match event {
                TailEvent::Tail { next_offset, .. } if next_offset >= appended.next_offset => break,
                TailEvent::Tail { .. } => {}
                TailEvent::Gone => panic!("the stream is there"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_loss_delays_writes_but_loses_none() {
    let (mut places, mut nodes) = three().await;
    nodes[0]
        .streams()
        .create(Client::node(), &name("load"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    until_led(&nodes[0]).await;
    let writer = nodes[0].streams();
    let stop = Arc::new(AtomicBool::new(false));
    let ended = Arc::clone(&stop);
    let load = tokio::spawn(async move {
        let mut seq = 0;
        while !ended.load(Ordering::Relaxed) {
            let append = append_by("p", seq, &format!("{seq},"));
            writer
                .append(Client::node(), &name("load"), append, WriteOptions::default())
                .await
                .unwrap();
            seq += 1;
        }
        seq
    });
    // Nodes shut down one after the other, among them the leader of the stream's group, and restart.
    for round in 0..3 {
        let written = async || {
            read_all(&nodes[0], "load", Consistency::Linearizable)
                .await
                .matches(',')
                .count()
        };
        let before = written().await;
        eventually_async("the writer makes progress", || async { written().await >= before + 20 }).await;
        let victim = 1 + round % 2;
        let node = nodes.remove(victim);
        node.close().await.unwrap();
        drop(node);
        let node = places[victim].open(|_| {}).await.unwrap();
        nodes.insert(victim, node);
    }
    stop.store(true, Ordering::Relaxed);
    let count = load.await.unwrap();
    assert!(count > 0);
    let expected: String = (0..count).map(|seq| format!("{seq},")).collect();
    for node in &nodes {
        assert_eq!(read_all(node, "load", Consistency::Linearizable).await, expected);
    }
    replicas_are_equal(&nodes).await;
}

/// Gives each child of `users` a quota, and waits until it counts the existing streams.
pub(crate) async fn limit_users(node: &Node, max_bytes: u64) {
    let mut state = PolicyState::default();
    state.policy.prefix = "users/*".to_owned();
    state.policy.max_bytes = Some(max_bytes);
    state.each_child = true;
    node.admin().policies.set(&state).await.expect("a policy");
    eventually_async("the policy is in force", || async {
        let is_pending = node.admin().policies.list().await.expect("policies")[0].pending;
        !is_pending && node.admin().policies.quota("users/nobody").await.is_some()
    })
    .await;
}

/// The totals by which the node enforces the quota.
pub(crate) async fn used(node: &Node, user: &str) -> Totals {
    node.admin().policies.quota(user).await.expect("a quota").used
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_quota_counts_group_without_leader() {
    let (places, mut nodes) = scattered().await;
    let streams = Vec::from_iter((0..24).map(|number| format!("users/ada/{number}")));
    for stream in &streams {
        nodes[0]
            .streams()
            .create(Client::node(), &name(stream), create_text(), WriteOptions::default())
            .await
            .unwrap();
        append(&nodes[0], stream, "0123456789").await;
    }
    limit_users(&nodes[0], 245).await;
    assert_eq!(used(&nodes[0], "users/ada").await.bytes, 240);
    places[2].expect_errors();
    nodes.remove(2).close().await.unwrap();
    let node = &nodes[0];
    let heads = streams.iter().map(|stream| {
        Box::pin(async move {
            node.streams()
                .head(Client::node(), &name(stream), Consistency::Linearizable)
                .await
                .map(|_| stream)
        })
    });
    let (available, _) = select_ok(heads).await.unwrap();
    append(node, available, "01234").await;
    eventually_async("the append counts", || async {
        used(node, "users/ada").await.bytes == 245
    })
    .await;
    let refused = node
        .streams()
        .append(
            Client::node(),
            &name(available),
            append_text("x"),
            WriteOptions::default(),
        )
        .await;
    assert!(
        matches!(
            refused,
            Err(WriteError::Failed(AppendError::Fault(Fault::QuotaExceeded { .. })))
        ),
        "{refused:?}"
    );
}
