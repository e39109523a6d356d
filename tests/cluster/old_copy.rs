//! A follower's directory is replaced by an older copy. The leader brings it up to date, though it remembers that the
//! follower had more.

use std::fs;
use std::process::Command;

use reqwest::blocking::Client;

use crate::harness::cluster::{Cluster, NODES};
use crate::harness::scratch;

/// Number of messages before the copy, and after it.
const MESSAGES: usize = 30;

#[test]
fn follower_recovers_lost_log_tail() {
    let home = scratch();
    let copy = home.path().join("copy");
    // On a busy machine, the leader would change with the default.
    let mut cluster = Cluster::start(&["--groups", "1", "--election-timeout", "60s"]);
    let leader = cluster.leader_of(cluster.groups()[0]);
    let follower = (leader + 1) % NODES;
    let url = format!("{}/v1/stream/old", cluster.urls()[leader]);
    let client = super::load::client();
    let created = client.put(&url).header("content-type", "text/plain").send().unwrap();
    assert_eq!(created.status(), 201);
    append(&client, &url);
    cluster.kill(follower);
    same(cluster.data_dir(follower), &copy);
    cluster.start_all();
    append(&client, &url);
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();
    cluster.kill(follower);
    fs::remove_dir_all(cluster.data_dir(follower)).unwrap();
    same(&copy, cluster.data_dir(follower));
    // The leader must be the same, because a new one would start from the follower's actual state anyway.
    assert_eq!(cluster.leader_of(cluster.groups()[0]), leader);
    cluster.start_all();
    append(&client, &url);
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();
}

fn append(client: &Client, url: &str) {
    for number in 0..MESSAGES {
        let append = client.post(url).header("content-type", "text/plain");
        let answer = append.body(format!("message {number}\n")).send().unwrap();
        assert_eq!(answer.status(), 204);
    }
}

/// Segments consist mostly of zeros.
fn same(from: &std::path::Path, to: &std::path::Path) {
    let copied = Command::new("cp")
        .args(["-a", "--sparse=always"])
        .arg(from)
        .arg(to)
        .status();
    assert!(copied.unwrap().success());
}
