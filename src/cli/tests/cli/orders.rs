//! `weir cluster` with several nodes.

use std::collections::BTreeMap;

use serde_json::Value;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::commands::{cluster, cluster_json};
use weir_test_kit::dev_cluster::{DevPorts, dev_node_pid, dev_nodes};
use weir_test_kit::printed::Printed;
use weir_test_kit::process::{Signal, kill};
use weir_test_kit::server::Server;
use weir_test_kit::wait::eventually;

use crate::logins::OPERATOR;

fn groups(admin: &str) -> Vec<Value> {
    cluster_json(admin, &["groups", "--json"])["groups"]
        .as_array()
        .unwrap()
        .clone()
}

fn nodes_of(group: &Value) -> Vec<u64> {
    let replicas = group["replicas"].as_array().unwrap();
    replicas
        .iter()
        .map(|replica| replica["node"].as_u64().unwrap())
        .collect()
}

/// The number of replicas on each node.
fn loads(groups: &[Value]) -> BTreeMap<u64, usize> {
    let mut loads = BTreeMap::new();
    for node in groups.iter().flat_map(nodes_of) {
        *loads.entry(node).or_default() += 1;
    }
    loads
}

fn state(admin: &str, node: u64) -> String {
    let nodes = cluster_json(admin, &["nodes", "--json"]);
    let nodes = nodes["nodes"].as_array().unwrap();
    let known = nodes.iter().find(|known| known["id"] == node).unwrap();
    known["state"].as_str().unwrap().to_owned()
}

/// Runs a `weir cluster` command with `--wait`.
fn waiting(admin: &str, args: &[&str]) -> String {
    cluster(admin, &[args, &["--wait"]].concat()).ok()
}

#[test]
fn transfer_and_move_reach_target_node() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    // 15 replicas on four nodes: one node has one less than the others.
    let _nodes = dev_nodes(&ports, &home.path().join("three"), &["--groups", "5"]);
    let (first, second) = (ports.admin(1), ports.admin(2));
    waiting(&first, &["status"]);

    let led = groups(&first)
        .into_iter()
        .find(|group| group["leader_node"] != 3)
        .unwrap();
    let id = led["id"].to_string();
    let said = waiting(&second, &["transfer", &id, "--to", "3"]);
    assert_eq!(said, format!("node 3 leads group {id}\n"));

    let fourth = Server::serve(&home.path().join("4"), &["--join", &ports.peer(2)]);
    waiting(&fourth.admin_url, &["status"]);
    let known = groups(&fourth.admin_url);
    let loads = loads(&known);
    assert_eq!(loads.len(), 4, "{loads:?}");
    let to = *loads.iter().min_by_key(|(_, load)| **load).unwrap().0;
    let group = known.iter().find(|group| !nodes_of(group).contains(&to)).unwrap();
    let from = nodes_of(group)[0];
    let (id, from_text, to_text) = (group["id"].to_string(), from.to_string(), to.to_string());
    let move_args = ["move", &id, "--from", &from_text, "--to", &to_text];
    let said = waiting(&first, &move_args);
    assert_eq!(
        said,
        format!("the move of group {id} from node {from} to node {to} has ended\n")
    );
    let after = groups(&first)
        .into_iter()
        .find(|known| known["id"] == group["id"])
        .unwrap();
    let after = nodes_of(&after);
    assert!(after.contains(&to) && !after.contains(&from), "{after:?}");
    // The replica was moved already, so the same command fails.
    let complaint = cluster(&first, &move_args).refused(4);
    assert!(
        complaint.contains(&format!("group {id} has no replica on node {from}")),
        "{complaint}"
    );
}

#[test]
fn cordon_takes_all_leadership_until_undone() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let _nodes = dev_nodes(&ports, &home.path().join("three"), &["--groups", "3"]);
    let admin = ports.admin(2);
    let status = || cluster_json(&admin, &["status", "--wait", "--json"]);
    let node = status()["meta_leader"].clone();
    let id = node.to_string();
    let transfer = ["transfer", "1", "--to", &id];
    waiting(&admin, &transfer);

    let said = cluster(&admin, &["cordon", &id]).ok();
    assert_eq!(said, format!("node {id} is cordoned, and leads no group\n"));
    for group in groups(&admin) {
        assert_ne!(group["leader_node"], node);
        assert_eq!(nodes_of(&group).len(), 3);
    }
    let cordoned = status();
    assert_ne!(cordoned["meta_leader"], node);
    assert_eq!(cordoned["cordoned_nodes"][0], node);
    assert_eq!(cluster(&admin, &["nodes"]).ok().matches("cordoned").count(), 1);
    let complaint = cluster(&ports.admin(3), &transfer).refused(5);

    Printed::find(&complaint, "weir cluster uncordon").run(&admin).unwrap();
    assert_eq!(waiting(&admin, &transfer), format!("node {id} leads group 1\n"));
}

#[test]
fn replace_decommission_and_remove_nodes() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let dir = home.path().join("three");
    let nodes = dev_nodes(&ports, &dir, &[]);
    let first = ports.admin(1);
    let fourth = Server::serve(&home.path().join("4"), &["--join", &ports.peer(1)]);
    fourth
        .stream(&["create", "log", "--content-type", "text/plain", "--data", "kept"])
        .ok();

    let said = waiting(&fourth.admin_url, &["replace", "2", "--with", "4"]);
    assert_eq!(
        said,
        format!(
            "node 2 may be removed: stop it, then run `weir cluster remove 2 --admin-url {}`\n",
            fourth.admin_url
        )
    );
    assert!(groups(&first).iter().all(|group| !nodes_of(group).contains(&2)));
    kill(Signal::TERM, dev_node_pid(&dir, 2));
    nodes.until_it_says("weir: node 2 ended (exit status: 0)");
    Printed::find(&said, "weir cluster remove").run(&first).unwrap();
    eventually("node 2 is removed", || state(&fourth.admin_url, 2) == "removed");
    waiting(&first, &["status"]);
    assert_eq!(fourth.stream(&["read", "log"]).ok(), "kept");

    // With three nodes, none can leave until there is a fourth.
    let begun = cluster(&first, &["decommission", "3"]).ok();
    eventually("node 3 drains", || state(&first, 3) == "draining");
    assert_eq!(cluster(&first, &["remove", "3"]).code, 5);
    let fifth = Server::serve(&home.path().join("5"), &["--join", &ports.peer(3)]);
    let repeated = Printed::flag(&begun, "--wait", 0).after(&["decommission", "3"]);
    let said = cluster(&fifth.admin_url, &repeated.args()).ok();
    assert_eq!(
        said,
        format!(
            "node 3 may be removed: stop it, then run `weir cluster remove 3 --admin-url {}`\n",
            fifth.admin_url
        )
    );
    let list = Printed::find(&begun, "weir cluster nodes");
    eventually("the list says so too", || {
        list.run(&fifth.admin_url).unwrap().contains("may be removed")
    });
    kill(Signal::KILL, dev_node_pid(&dir, 3));
    cluster(&fifth.admin_url, &["remove", "3"]).ok();
    waiting(&fifth.admin_url, &["status"]);
    for group in groups(&first) {
        let mut nodes = nodes_of(&group);
        nodes.sort_unstable();
        assert_eq!(nodes, [1, 4, 5], "{group}");
    }
    assert_eq!(fifth.stream(&["read", "log"]).ok(), "kept");
}

#[test]
fn status_has_group_sizes() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_in(home.path(), &["--storage", "redb", "--groups", "2"]);
    for name in ["a", "b", "c", "d", "e", "f"] {
        let create = ["create", name, "--content-type", "text/plain", "--data", "12345"];
        server.stream(&create).ok();
    }
    let sum = |groups: &[Value], field: &str| groups.iter().filter_map(|group| group[field].as_u64()).sum::<u64>();
    eventually("both groups are counted", || {
        let status = cluster_json(&server.admin_url, &["status", "--json"]);
        let sizes = status["group_sizes"].as_array().unwrap();
        sum(sizes, "streams") == 6 && sum(sizes, "bytes") == 30
    });
    for group in groups(&server.admin_url) {
        let streams = group["streams"].as_u64().unwrap();
        assert!(streams < 6, "{group}");
        assert_eq!(group["bytes"], streams * 5);
    }
}

#[test]
fn status_warns_of_unusable_keys_on_all_nodes() {
    declare(Injected::Fault);
    let home = tempfile::tempdir().unwrap();
    let ports = DevPorts::choose();
    let [token, keys] = ["token", "keys"].map(|name| home.path().join(name).to_str().unwrap().to_owned());
    std::fs::write(&token, OPERATOR).unwrap();
    let flags = [
        "--auth",
        "true",
        "--auth-jwt-issuer=us",
        "--auth-token-file",
        &token,
        "--auth-jwks",
        &keys,
    ];
    let _nodes = dev_nodes(&ports, &home.path().join("three"), &flags);
    eventually("the status names all nodes", || {
        let status = cluster(&ports.admin(1), &["status", "--token-file", &token]).ok();
        (1..=3).all(|node| status.contains(&format!("warning       node {node}: auth_jwks cannot be used")))
    });
}
