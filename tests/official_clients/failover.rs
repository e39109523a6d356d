//! Runs the official clients through a round-robin proxy over three nodes, while the leader of their group is repeatedly
//! killed and restarted.

use std::thread;
use std::time::{Duration, Instant};

use weir_test_kit::cluster::Cluster;
use weir_test_kit::nginx::Nginx;
use weir_test_kit::process::command;
use weir_test_kit::program::Program;
use weir_test_kit::{announce, packages};

/// Duration of the kills.
const TROUBLE: Duration = Duration::from_secs(42);
/// Minimum time between two kills.
const KILL_INTERVAL: Duration = Duration::from_secs(7);
/// Time until a killed node restarts.
const AWAY: Duration = Duration::from_secs(1);
/// Time limit for a program to start, and to check its results.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn leader_kills_are_invisible_to_clients() {
    let npm = packages::npm("official_clients");
    let (pypi, python) = packages::python("official_clients");
    // With a single group, one node leads all streams.
    let mut cluster = Cluster::start(&["--groups", "1", "--long-poll-timeout", "2s"]);
    let proxy = Nginx::start(&cluster.urls());
    let node = Program::start(
        "failover.mjs",
        command("node").arg("failover.mjs").arg(proxy.url()).current_dir(npm),
    );
    let python = Program::start(
        "failover.py",
        command(python)
            .arg("-u")
            .arg("failover.py")
            .arg(proxy.url())
            .current_dir(pypi),
    );
    let mut programs = [node, python];
    for program in &mut programs {
        assert_eq!(program.line(STEP_TIMEOUT).as_deref(), Some("ok begin"));
    }
    let group = cluster.groups()[0];
    let (started, mut kills) = (Instant::now(), 0);
    while started.elapsed() < TROUBLE {
        let next = Instant::now() + KILL_INTERVAL;
        let leader = cluster.leader_of(group);
        cluster.kill(leader);
        kills += 1;
        thread::sleep(AWAY);
        cluster.start_all();
        thread::sleep(next.saturating_duration_since(Instant::now()));
    }
    programs.iter_mut().for_each(|program| program.tell("stop"));
    let mut counts = Vec::new();
    for mut program in programs {
        let said: Vec<String> = std::iter::from_fn(|| program.line(STEP_TIMEOUT)).collect();
        // If the program fails, this shows its output.
        program.finish(STEP_TIMEOUT);
        assert_eq!(said.last().map(String::as_str), Some("ok everything once and in order"));
        counts.extend(said[0].strip_prefix("count ").map(str::to_owned));
    }
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();
    announce(&format!(
        "clients-failover: {kills} leaders killed, {} messages once and in order",
        counts.join(" and ")
    ));
}
