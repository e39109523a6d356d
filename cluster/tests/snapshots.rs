//! A replica gets the whole store if it lacks more than the log still has.

use weir_budget::Client;
use weir_cluster::NodeOptions;
use weir_protocol::{Consistency, WriteOptions};
use weir_test_kit::raft_log::purges_entry;
use weir_test_kit::wait::eventually_async;

use crate::alarms::Alarms;
use crate::support::{append, append_by, create_text, name, places, read_all, replicas_are_equal};

#[tokio::test(flavor = "multi_thread")]
async fn long_absent_node_catches_up_by_one_copy() {
    let short_log = |options: &mut NodeOptions| options.keep_log_bytes = 64 * 1024;
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| {
        let addresses = addresses.clone();
        place.open(move |options| {
            options.nodes = addresses;
            options.groups = 1;
            short_log(options);
        })
    });
    let opened = futures_util::future::join_all(opened).await;
    let mut nodes: Vec<_> = opened.into_iter().map(Result::unwrap).collect();
    nodes[0]
        .streams()
        .create(Client::node(), &name("s"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(&nodes[0], "s", "first;").await;
    // The node has the stream before it stops, so it only lags.
    assert_eq!(read_all(&nodes[2], "s", Consistency::Linearizable).await, "first;");
    nodes.remove(2).close().await.unwrap();
    let alarms = Alarms::of_this_test();
    alarms.record_raft_lines();
    // The stopped node lacks this entry, whichever node has led.
    let last_index = |node: &weir_cluster::Node| node.admin().local.report().replicas[1].last_log;
    let missed = nodes.iter().map(last_index).max().unwrap() + 1;
    let mut expected = "first;".to_owned();
    let big = "x".repeat(20_000);
    for seq in 0..60 {
        let text = format!("{seq}{big};");
        let append = append_by("p", seq, &text);
        nodes[0]
            .streams()
            .append(Client::node(), &name("s"), append, WriteOptions::default())
            .await
            .unwrap();
        expected.push_str(&text);
    }
    nodes[0]
        .streams()
        .create(Client::node(), &name("filler"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    eventually_async("both logs have lost an entry that the stopped node lacks", || async {
        // A log is purged only up to a checkpoint that enough data follows.
        append(&nodes[0], "filler", &big).await;
        alarms.count_raft_lines(|line| purges_entry(line, missed)) >= 2
    })
    .await;
    append(&nodes[1], "s", "last").await;
    expected.push_str("last");
    let node = places[2].open(short_log).await.unwrap();
    eventually_async("the node has everything", || async {
        read_all(&node, "s", Consistency::Eventual).await == expected
    })
    .await;
    nodes.push(node);
    replicas_are_equal(&nodes).await;
    // The copy includes the producer's state, so a repeated append stores nothing on any node.
    nodes.remove(0).close().await.unwrap();
    let node = nodes.remove(1);
    let repeated = node
        .streams()
        .append(
            Client::node(),
            &name("s"),
            append_by("p", 59, "again"),
            WriteOptions::default(),
        )
        .await
        .unwrap();
    assert!(repeated.result.producer.unwrap().duplicate);
    assert_eq!(read_all(&node, "s", Consistency::Linearizable).await, expected);
    assert_eq!(alarms.copies(), 1);
}
