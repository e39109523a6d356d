//! `weir serve` before the node belongs to a cluster.

use weir_test_kit::commands::{Running, run, weir};
use weir_test_kit::ports::{ANY, own_address};
use weir_test_kit::process::Signal;
use weir_test_kit::requests::get;
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

#[test]
fn advertise_refuses_wildcard_address() {
    let complaint = run(&["serve", "--listen", ANY, "--peer-advertise", "[::]:1"]).refused(2);
    assert!(
        complaint.starts_with("error: peer_advertise: invalid value '[::]:1'"),
        "{complaint}"
    );
}

#[test]
fn dev_on_wildcard_address_advertises_loopback() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_in(home.path(), &["--listen", "0.0.0.0:0", "--peer-listen", "0.0.0.0:0"]);
    let nodes = server.cluster(&["nodes"]).ok();
    assert!(!nodes.contains("0.0.0.0"), "{nodes}");
}

#[test]
fn joining_node_is_live_not_ready_and_stoppable() {
    let home = tempfile::tempdir().unwrap();
    for waiting in [["--join", "127.0.0.1:1"], ["--nodes", "127.0.0.1:1,127.0.0.1:2"]] {
        let admin = own_address();
        let mut command = weir(&["serve", "--listen", ANY, "--peer-listen", ANY, "--admin-listen", &admin]);
        command.arg("--data-dir").arg(home.path()).args(waiting);
        command.stdin(std::process::Stdio::piped()).arg("--end-with-stdin");
        let mut node = Running::start(command);
        node.until_it_says("joining a cluster");
        assert_eq!(get(&admin, "/livez").unwrap().0, 200);
        let (status, text) = get(&admin, "/readyz").unwrap();
        assert_eq!(status, 503);
        assert!(
            text.ends_with("starting: the node is recovering, or waiting for other nodes\n"),
            "{text}"
        );
        let (status, text) = get(&admin, "/v1/cluster").unwrap();
        assert_eq!(status, 503);
        assert!(text.contains("\r\nretry-after: "), "{text}");
        assert!(text.contains("\"type\":\"urn:weir:problem:unavailable\""), "{text}");
        // This simulates the end of the parent process.
        node.stdin = None;
        assert_eq!(node.wait(), 0);
        eventually("nothing was said on stdout", || node.out().recv_timeout(LONG).is_err());
    }
}

#[test]
fn joining_node_logs_unreachable_peers_and_cause() {
    let home = tempfile::tempdir().unwrap();
    // This port closes each connection at once.
    let listener = std::net::TcpListener::bind(ANY).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let own = "127.0.0.1:1";
    for waiting in [["--join", &address], ["--nodes", &format!("{own},{address}")]] {
        let mut command = weir(&["serve", "--listen", ANY, "--peer-listen", ANY, "--admin-listen", ANY]);
        command
            .args(["--peer-advertise", own, "--data-dir"])
            .arg(home.path())
            .args(waiting);
        let mut node = Running::start(command);
        node.until_it_says(&format!("retrying asked=[\"{address}: "));
        node.kill();
    }
}

#[test]
fn unlisted_node_joins_listed_nodes() {
    let home = tempfile::tempdir().unwrap();
    let first = Server::serve(&home.path().join("1"), &[]);
    let nodes: serde_json::Value = serde_json::from_str(&first.cluster(&["nodes", "--json"]).ok()).unwrap();
    let peer = nodes["nodes"][0]["peer_address"].as_str().unwrap();
    let second = Server::serve(&home.path().join("2"), &["--nodes", peer, "--zone", "cellar"]);
    eventually("both know both", || {
        let known = |server: &Server| server.cluster(&["nodes"]).ok();
        known(&first).contains("cellar") && known(&second).contains("cellar")
    });
    let status = second.cluster(&["status"]).ok();
    assert!(status.contains("answered by   node 2\n"), "{status}");
    assert!(status.contains("replicas      2 of each group"), "{status}");
}

#[test]
fn start_warns_of_ignored_group_count() {
    let home = tempfile::tempdir().unwrap();
    for (groups, is_warned) in [("2", false), ("32", true)] {
        let mut server = Server::serve(home.path(), &["--groups", groups]);
        server.signal(Signal::TERM);
        let (_, log) = server.wait(LONG);
        assert_eq!(log.contains("the setting `groups` is ignored"), is_warned, "{log}");
    }
}
