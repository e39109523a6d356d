//! What operators and clients see of a violated invariant.

use weir_test_kit::alarms::Injected;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::wait::eventually;

use super::operator::{client, create, status, stream};

const INVARIANT: &str = "a stream's offsets only grow";

/// How many replicas the status shows as stopped by [`INVARIANT`].
fn stopped(cluster: &Cluster) -> usize {
    let problems = status(cluster, 0)["problems"].as_array().cloned().unwrap_or_default();
    let stopped = problems.iter().filter(|problem| problem["kind"] == "stopped");
    stopped
        .filter(|problem| problem["cause"].to_string().contains(INVARIANT))
        .count()
}

fn read(url: &str) -> Option<String> {
    client().get(url).send().ok()?.error_for_status().ok()?.text().ok()
}

#[cfg_attr(feature = "mutants", test)]
#[cfg_attr(not(feature = "mutants"), allow(dead_code))]
fn planted_bug_stops_replicas_and_a_correct_program_continues() {
    let bug = vec![("WEIR_MUTANT", "append-at-base".to_owned())];
    let mut cluster = Cluster::start_with_variables(&["--groups", "1"], bug);
    let url = stream(&cluster, 0, "orders");
    create(&url, "early ");
    cluster.declare(Injected::Bug);
    let append = client().post(&url).header("content-type", "text/plain").body("late");
    assert!(append.send().unwrap().status().is_server_error());
    // The last replica may never learn that the entry is committed.
    eventually("a majority has stopped", || stopped(&cluster) >= 2);
    assert!((0..NODES).any(|node| cluster.log(node).contains(INVARIANT)));
    assert_eq!(read(&url), None);

    cluster.stop_all();
    cluster.start_all();
    eventually("they stop again, and their nodes run", || stopped(&cluster) >= 2);

    cluster.stop_all();
    cluster.variables.clear();
    cluster.start_all();
    eventually("the entry is applied", || read(&url).as_deref() == Some("early late"));
    cluster.assert_replicas_equal();
}
