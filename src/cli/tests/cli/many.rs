//! `weir dev --nodes`: several nodes started by one command.

use std::net::TcpListener;

use rustix::process::Pid;
use weir_test_kit::commands::{Done, Running, cluster, cluster_json, replicas_are_equal, run, weir};
use weir_test_kit::dev_cluster::{DevPorts, dev_node_pid, dev_nodes};
use weir_test_kit::ports::ANY;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::{Signal, kill, program_through_loader};
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

/// The fields of `/proc/PID/stat` from field 3 on, the state. They follow the process's name, which ends with a
/// parenthesis.
fn stat(process: Pid) -> std::io::Result<String> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.as_raw_nonzero()))?;
    Ok(stat.rsplit(')').next().unwrap().to_owned())
}

/// Whether a process runs. A zombie does not.
fn is_there(process: Pid) -> bool {
    stat(process).is_ok_and(|stat| !stat.starts_with(" Z"))
}

/// The scheduling policy of a process: field 41.
fn policy(process: Pid) -> String {
    let stat = stat(process).unwrap();
    stat.split_whitespace().nth(41 - 3).unwrap().to_owned()
}

fn stream(url: &str, args: &[&str]) -> Done {
    let mut command = weir(&["stream", "--url", url]);
    Done::of(command.args(args).output().unwrap())
}

#[test]
fn dev_starts_its_nodes_through_the_dynamic_loader() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let mut command = program_through_loader();
    command.args(["dev", "--nodes", "3", "--base-port", &ports.base().to_string()]);
    command.arg("--data-dir").arg(home.path());
    let nodes = Running::start(command);
    assert_eq!(nodes.urls().unwrap().client, ports.client(1));
}

#[test]
fn dev_starts_three_nodes_and_survives_losing_one() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let mut nodes = dev_nodes(&ports, home.path(), &["--log-format", "json"]);
    // The log may come later than the lines on stdout.
    let mut missing = vec!["node-1 | {", "node-2 | {", "node-3 | {"];
    while !missing.is_empty() {
        let line = nodes.err.recv_timeout(LONG);
        let line = line.unwrap_or_else(|_| panic!("no line begins with {missing:?}"));
        missing.retain(|prefix| !line.starts_with(prefix));
    }
    let text = ["create", "log", "--content-type", "text/plain", "--data", "written"];
    stream(&ports.client(1), &text).ok();
    assert_eq!(stream(&ports.client(3), &["read", "log"]).ok(), "written");

    const SCHED_BATCH: &str = "3";
    for node in 1..=3 {
        assert_eq!(policy(dev_node_pid(home.path(), node)), SCHED_BATCH);
    }

    let second = dev_node_pid(home.path(), 2);
    kill(Signal::KILL, second);
    nodes.until_it_says("weir: node 2 ended (signal: 9 (SIGKILL)); to start it again:");
    let command = nodes.err.recv_timeout(LONG).unwrap();
    assert!(command.starts_with("  weir serve "), "{command}");
    for node in [1, 3] {
        stream(&ports.client(node), &["append", "log", " on", "--retry-for", "60s"]).ok();
    }
    eventually("it is read", || {
        stream(&ports.client(1), &["read", "log"]).out == "written on on"
    });

    // The printed command restarts the node.
    let mut again = Running::start(Printed::find(&command, "weir serve").command());
    let first_line = again.out().recv_timeout(LONG * 2).unwrap();
    assert_eq!(first_line, format!("weir: listening on {}", ports.client(2)));
    eventually("it is read", || {
        stream(&ports.client(2), &["read", "log"]).out == "written on on"
    });

    replicas_are_equal(&ports.admin(1));

    let (first, third) = (dev_node_pid(home.path(), 1), dev_node_pid(home.path(), 3));
    nodes.signal(Signal::TERM);
    assert_eq!(nodes.wait(), 0);
    assert!(!is_there(first) && !is_there(third));
    again.signal(Signal::INT);
    assert_eq!(again.wait(), 0);
}

#[test]
fn nodes_exit_with_parent_process() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let mut nodes = dev_nodes(&ports, home.path(), &[]);
    let processes = [1, 2, 3].map(|node| dev_node_pid(home.path(), node));
    assert!(processes.iter().all(|process| is_there(*process)));
    nodes.kill();
    eventually("all nodes ended", || {
        !processes.iter().any(|process| is_there(*process))
    });
    // The cluster still has all its data, and a start without `--nodes` says how to get at it.
    let mut single = weir(&["dev", "--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY]);
    let refusal = Done::of(single.arg("--data-dir").arg(home.path()).output().unwrap()).refused(11);
    let advice = Printed::find(&refusal, "weir dev").fill("N", "3");
    let nodes = Running::start(advice.with(&["--base-port", &ports.base().to_string()]).command());
    nodes.urls().expect("the nodes start");
    let status = cluster_json(&ports.admin(2), &["status", "--wait", "--json"]);
    assert_eq!(status["nodes"].as_array().unwrap().len(), 3);
    replicas_are_equal(&ports.admin(3));
    drop(nodes);
}

#[test]
fn second_signal_kills_all_nodes() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let mut nodes = dev_nodes(&ports, home.path(), &["--drain-timeout", "1h"]);
    let processes = [1, 2, 3].map(|node| dev_node_pid(home.path(), node));
    stream(&ports.client(1), &["create", "log", "--content-type", "text/plain"]).ok();
    // A request that does not finish by itself.
    let mut stuck = std::net::TcpStream::connect(ports.client(1).trim_start_matches("http://")).unwrap();
    let head = "POST /v1/stream/log HTTP/1.1\r\nHost: weir\r\nContent-Type: text/plain\r\nContent-Length: 9\r\n\
                Expect: 100-continue\r\n\r\n";
    std::io::Write::write_all(&mut stuck, head.as_bytes()).unwrap();
    std::io::Read::read_exact(&mut stuck, &mut [0; 12]).unwrap();
    nodes.signal(Signal::TERM);
    nodes.until_it_says("weir: SIGTERM: stopping all nodes");
    nodes.until_it_says("node-1 | ");
    nodes.signal(Signal::INT);
    assert_eq!(nodes.wait(), 130);
    eventually("all nodes ended", || {
        !processes.iter().any(|process| is_there(*process))
    });
}

#[test]
fn failed_start_stops_all_nodes_with_reason() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let taken = TcpListener::bind(("127.0.0.1", ports.base() + 10)).unwrap();
    let base = ports.base().to_string();
    let dir = home.path().to_str().unwrap();
    let dev = |more: &[&str]| run(&[&["dev", "--nodes", "3", "--base-port", &base, "--data-dir", dir], more].concat());
    let complaint = dev(&[]).refused(10);
    let told = format!(
        "node-2 | error: listen: cannot listen on {}",
        taken.local_addr().unwrap()
    );
    assert!(complaint.contains(&told), "{complaint}");
    assert!(
        complaint.contains("error: node 2 ended before all nodes were ready (exit status: 10)"),
        "{complaint}"
    );
    drop(taken);

    let complaint = dev(&["--listen", "127.0.0.1:0"]).refused(2);
    assert!(
        complaint.starts_with("error: --listen cannot be used with --nodes"),
        "{complaint}"
    );
    let complaint = dev(&["--storage", "file"]).refused(2);
    assert!(
        complaint.starts_with("error: storage: invalid value 'file' in flag --storage"),
        "{complaint}"
    );
    assert_eq!(run(&["dev", "--nodes", "1"]).code, 2);
    assert_eq!(run(&["dev", "--base-port", "4437"]).code, 2);
    assert_eq!(cluster(&ports.admin(1), &["nodes"]).code, 3);
}

#[test]
fn dev_refuses_mixing_single_and_multi_node_data() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let dir = home.path().to_str().unwrap();
    let mut server = Server::start_in(home.path(), &[]);
    server.kill();
    let complaint = run(&[
        "dev",
        "--nodes",
        "3",
        "--base-port",
        &ports.base().to_string(),
        "--data-dir",
        dir,
    ])
    .refused(11);
    assert!(
        complaint.contains("holds the streams of one node: start it without --nodes"),
        "{complaint}"
    );
    server.restart();
    let steps = Printed::find(&complaint, "weir cluster add")
        .run(&server.admin_url)
        .unwrap();
    assert!(steps.contains("weir serve --join"), "{steps}");

    let below = tempfile::tempdir().unwrap();
    Server::start_in(&below.path().join("node-1"), &[]).kill();
    let complaint = run(&[
        "dev",
        "--log-filter",
        "off",
        "--data-dir",
        below.path().to_str().unwrap(),
    ])
    .refused(11);
    assert!(complaint.contains("holds the streams of several nodes"), "{complaint}");
}
