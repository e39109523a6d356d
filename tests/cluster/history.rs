//! Volumes that go back in time, and old nodes that outlive a recovery.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::wait::eventually;

use super::operator::{
    admin, append, assert_holds, client, command, create, follow, metric, read_from, status, stream,
};

/// Replaces a directory by a copy of another one. Segments consist mostly of zeros.
pub(super) fn copy_dir(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    let copied = Command::new("cp")
        .args(["-a", "--sparse=always"])
        .args([from, to])
        .status();
    assert!(copied.unwrap().success());
}

/// Appends the word 20 times, and returns all of that.
fn append_many(cluster: &Cluster, node: usize, word: &str) -> String {
    (0..20).for_each(|_| append(&stream(cluster, node, "orders"), word));
    word.repeat(20)
}

fn start_with_orders() -> Cluster {
    let cluster = Cluster::start(&["--groups", "1"]);
    create(&stream(&cluster, 0, "orders"), "early ");
    cluster.assert_replicas_equal();
    cluster
}

fn log_of(cluster: &Cluster, node: usize) -> String {
    fs::read_to_string(cluster.log_path(node)).unwrap()
}

fn wait_for_problem(cluster: &Cluster, node: usize, kind: &str) -> Value {
    let mut found = None;
    eventually(kind, || {
        let problems = status(cluster, node)["problems"].as_array().cloned();
        found = problems.into_iter().flatten().find(|problem| problem["kind"] == kind);
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn node_that_went_back_rejoins_by_itself() {
    let snapshot = scratch();
    let mut cluster = start_with_orders();
    cluster.kill(2);
    copy_dir(cluster.data_dir(2), snapshot.path());
    cluster.start_all();
    let expected = format!("early {}", append_many(&cluster, 0, "later "));
    cluster.assert_replicas_equal();
    cluster.kill(2);
    copy_dir(snapshot.path(), cluster.data_dir(2));

    declare(Injected::Damage);
    cluster.spawn(2);
    eventually("it restarts", || log_of(&cluster, 2).contains("this node restarts"));
    eventually("a plan has it under its new id", || {
        let Ok(plan) = command(&cluster, 0, &["recover", "--dry-run"]) else {
            return false;
        };
        assert!(plan.contains("survivors     1, 2, 4\n"), "{plan}");
        true
    });
    eventually("it is replaced", || {
        status(&cluster, 0)["nodes"][2]["state"] == "removed"
    });
    cluster.wait_until_settled();
    assert!(log_of(&cluster, 2).contains("went back in time"));
    assert_eq!(metric(&cluster, 2, "weir_rejoins_total"), 1);
    assert!(!log_of(&cluster, 2).contains("keeping the files"));
    assert_holds(&stream(&cluster, 2, "orders"), &expected);
    command(&cluster, 0, &["groups", "--hash"]).unwrap();
}

/// The snapshot is of a cluster of one, which knows no other node, and serves at once.
#[test]
fn node_that_has_served_after_going_back_finds_its_peers_and_keeps_its_files() {
    let snapshot = scratch();
    let mut cluster = start_with_orders();
    cluster.kill_all();
    [1, 2]
        .into_iter()
        .for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    cluster.stop(0);
    copy_dir(cluster.data_dir(0), snapshot.path());
    cluster.start_all();
    cluster.wait_until_settled();
    let expected = format!("early {}", append_many(&cluster, 1, "later "));
    command(&cluster, 1, &["groups", "--hash"]).unwrap();
    cluster.kill_all();
    copy_dir(snapshot.path(), cluster.data_dir(0));

    declare(Injected::Damage);
    assert_eq!(cluster.start_with(0, &[]), None);
    append(&stream(&cluster, 0, "orders"), "alone ");
    cluster.stop(0);
    assert_eq!(cluster.start_with(0, &[]), None);
    cluster.move_away(&[1, 2]);
    [1, 2].into_iter().for_each(|node| cluster.spawn(node));
    cluster.wait_until_serving(1);
    eventually("the status names its files", || {
        status(&cluster, 1)["warnings"].to_string().contains("keeps the files")
    });
    cluster.wait_until_settled();
    assert_holds(&stream(&cluster, 0, "orders"), &expected);
    assert!(log_of(&cluster, 0).contains("it has accepted writes that the cluster lacks"));
}

/// No running node has seen the snapshot's node further on, so two nodes go on without acknowledged writes.
#[test]
fn replica_with_writes_that_its_leader_lacks_stops_and_can_be_preferred() {
    let snapshot = scratch();
    let mut cluster = start_with_orders();
    cluster.stop(1);
    cluster.kill(2);
    copy_dir(cluster.data_dir(2), snapshot.path());
    assert_eq!(cluster.start_with(2, &[]), None);
    let acknowledged = format!("early {}", append_many(&cluster, 0, "late "));
    cluster.kill_all();
    copy_dir(snapshot.path(), cluster.data_dir(2));
    [1, 2].into_iter().for_each(|node| cluster.spawn(node));
    [1, 2].into_iter().for_each(|node| cluster.wait_until_serving(node));
    append(&stream(&cluster, 1, "orders"), "other ");

    cluster.spawn(0);
    let problem = wait_for_problem(&cluster, 1, "diverged");
    // Either side may win the next election.
    let diverged = problem["node"].as_u64().unwrap() as usize - 1;
    let advice = Printed::find(problem["cause"].as_str().unwrap(), "weir cluster recover");
    assert_eq!(wait_for_problem(&cluster, 1, "rolled-back")["node"], 3);
    assert_eq!(admin(&cluster, diverged, "/readyz").0, 503);
    assert!(command(&cluster, 1, &["scrub"]).is_err());

    let plan = follow(&cluster, 1, &advice).unwrap();
    let prefer = Printed::flag(&plan, "--prefer", 1).fill("NODE", "1");
    let said = command(&cluster, 1, &[vec!["recover", "--yes"], prefer.args()].concat()).unwrap();
    assert!(said.contains("what only node 2 has"), "{said}");
    cluster.wait_until_serving(0);
    cluster.wait_until_settled();
    (0..NODES).for_each(|node| assert_holds(&stream(&cluster, node, "orders"), &acknowledged));
    cluster.assert_replicas_equal();
    assert!(
        status(&cluster, 0)["warnings"]
            .to_string()
            .contains("node 2 keeps the files")
    );
}

#[test]
fn recovery_after_snapshots_gives_new_incarnations() {
    let mut cluster = start_with_orders();
    let url = stream(&cluster, 1, "orders");
    let before = client().get(&url).send().unwrap().headers().clone();
    let plan = command(&cluster, 0, &["recover", "--dry-run", "--json"]).unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(&plan).unwrap()["groups"][1]["loss"],
        "nothing"
    );
    assert!(command(&cluster, 0, &["recover"]).unwrap_err().contains("--yes"));
    let refusal = command(&cluster, 0, &["recover", "--lost", "2", "--yes"]).unwrap_err();
    assert!(refusal.contains("node 2 is not lost"), "{refusal}");
    assert_eq!(status(&cluster, 0)["recovery"], Value::Null);

    cluster.stop(2);
    declare(Injected::Fault);
    assert_eq!(cluster.start_with(2, &["--force-new-cluster", "yes"]), Some(15));
    let advice = Printed::find(&log_of(&cluster, 2), "weir cluster recover");
    cluster.start_all();
    follow(&cluster, 0, &advice.with(&["--yes"])).unwrap();
    cluster.wait_until_settled();
    let read = |name: &str, saved: &str| client().get(&url).header(name, &before[saved]).send().unwrap().status();
    assert_eq!(read("stream-incarnation", "stream-incarnation"), 412);
    assert_eq!(read("if-none-match", "etag"), 200);
    assert_holds(&url, "early ");

    // The loss of a minority needs no recovery.
    cluster.stop(2);
    let plan = command(&cluster, 0, &["recover", "--dry-run"]).unwrap();
    follow(&cluster, 0, &Printed::find(&plan, "weir cluster decommission")).unwrap();
    eventually("it is leaving", || {
        status(&cluster, 0)["nodes"][2]["state"] == "draining"
    });
}

#[test]
fn copy_of_superseded_nodes_leaves_recovered_cluster_alone() {
    let mut cluster = start_with_orders();
    cluster.stop(0);
    [1, 2].into_iter().for_each(|node| cluster.pause(node));
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    [1, 2].into_iter().for_each(|node| cluster.resume(node));
    for node in [1, 2] {
        wait_for_problem(&cluster, node, "superseded");
    }
    command(&cluster, 1, &["recover", "--as-copy", "--yes"]).unwrap();
    assert_ne!(status(&cluster, 0)["cluster"], status(&cluster, 1)["cluster"]);
    assert_eq!(status(&cluster, 0)["problems"], Value::Array(Vec::new()));
    assert_holds(&stream(&cluster, 0, "orders"), "early ");
}

#[test]
fn thawed_old_majority_stops_and_says_that_it_has_more() {
    let mut cluster = start_with_orders();
    cluster.stop(0);
    append_many(&cluster, 1, "missed ");
    [1, 2].into_iter().for_each(|node| cluster.pause(node));
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    [1, 2].into_iter().for_each(|node| cluster.resume(node));

    for node in [1, 2] {
        eventually("it stops serving", || {
            admin(&cluster, node, "/readyz").1.contains("recovered without")
        });
        assert!(log_of(&cluster, node).contains("It has MORE"));
        let error = read_from(&stream(&cluster, node, "orders"), "-1&consistency=eventual").1;
        assert!(error.unwrap().contains("recovered without"));
    }
    assert_holds(&stream(&cluster, 0, "orders"), "early ");

    // The setting is in a shared configuration, and this node happens to start alone.
    cluster.stop_all();
    assert_eq!(cluster.start_with(1, &["--force-new-cluster", "yes"]), None);
    assert_eq!(wait_for_problem(&cluster, 1, "superseded")["node"], 2);

    cluster.stop(1);
    fs::remove_file(cluster.data_dir(1).join("forced-new-cluster")).unwrap();
    assert_eq!(cluster.start_with(1, &["--force-new-cluster", "yes"]), None);
    assert_eq!(wait_for_problem(&cluster, 1, "superseded")["node"], 2);

    // Its writes can still be had, but not under the same id.
    let refusal = command(&cluster, 1, &["recover", "--yes"]).unwrap_err();
    assert!(refusal.contains("--as-copy"), "{refusal}");
    let log = log_of(&cluster, 1);
    let advice_after = |event: &str| Printed::find(log.split_once(event).unwrap().1, "weir cluster recover");
    let advice = advice_after("It has MORE");
    assert_eq!(
        advice.args(),
        advice_after("recovered without this node. To access").args()
    );
    follow(&cluster, 1, &advice.with(&["--yes"])).unwrap();
    eventually("it serves", || admin(&cluster, 1, "/readyz").0 == 200);
    assert_holds(
        &stream(&cluster, 1, "orders"),
        &format!("early {}", "missed ".repeat(20)),
    );
}
