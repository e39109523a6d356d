//! A cluster of three `weir serve` processes, each of which can be killed, paused and restarted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::thread;
use std::time::{Duration, Instant};

use reqwest::blocking::Client;
use serde_json::Value;
use tempfile::TempDir;

use crate::alarms::{Injected, Log};
use crate::paths::scratch;
use crate::ports::Ports;
use crate::process::{Process, Signal, program};
use crate::requests::http;
use crate::server::show_log;
use crate::wait::{PATIENCE, eventually};

/// Number of nodes.
pub const NODES: usize = 3;

/// Time limit for a response of the admin port.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(20);

type Variables = Vec<(&'static str, String)>;

/// The running cluster. Dropping it kills the processes and removes their data. A failed test prints the ends of their
/// logs.
#[derive(Debug)]
pub struct Cluster {
    flags: Vec<String>,
    /// The environment of the nodes, and of commands for them.
    pub variables: Variables,
    ports: Ports,
    /// Where the nodes listen for each other, which may change.
    peers: Vec<String>,
    /// Reserves the ports of nodes that moved.
    moved: Vec<Ports>,
    dirs: Vec<PathBuf>,
    processes: Vec<Option<Process>>,
    logs: Vec<Log>,
    scratch: TempDir,
}

impl Cluster {
    /// Starts the nodes on empty data directories, and waits until the cluster has settled.
    pub fn start(flags: &[&str]) -> Self {
        Self::start_with_variables(flags, Vec::new())
    }

    pub fn start_with_variables(flags: &[&str], variables: Variables) -> Self {
        let scratch = scratch();
        let dirs = (1..=NODES).map(|node| scratch.path().join(format!("node-{node}")));
        let dirs = dirs.collect();
        Self::start_in_with_variables(scratch, dirs, flags, variables)
    }

    /// Like [`Cluster::start`], with the given data directories.
    pub fn start_in(scratch: TempDir, dirs: Vec<PathBuf>, flags: &[&str]) -> Self {
        Self::start_in_with_variables(scratch, dirs, flags, Vec::new())
    }

    pub fn start_in_with_variables(scratch: TempDir, dirs: Vec<PathBuf>, flags: &[&str], variables: Variables) -> Self {
        let ports = Ports::choose();
        let mut cluster = Self {
            flags: flags.iter().map(ToString::to_string).collect(),
            variables,
            peers: (0..NODES).map(|node| ports.peer(node)).collect(),
            ports,
            moved: Vec::new(),
            dirs,
            processes: (0..NODES).map(|_| None).collect(),
            logs: Vec::from_iter((0..NODES).map(|node| Log::create(&log_path(&scratch, node)))),
            scratch,
        };
        cluster.start_all();
        cluster.wait_until_settled();
        cluster
    }

    /// How many nodes the cluster has, whether or not they run.
    pub fn nodes(&self) -> usize {
        let nodes = get(&admin_client(), &format!("{}/v1/cluster/nodes", self.admin_urls()[0]));
        nodes.expect("the node answers")["nodes"].as_array().unwrap().len()
    }

    pub fn ports(&self) -> &Ports {
        &self.ports
    }

    /// Base URLs, without a path.
    pub fn urls(&self) -> Vec<String> {
        (0..NODES).map(|node| self.url(node)).collect()
    }

    pub fn url(&self, node: usize) -> String {
        format!("http://{}", self.ports.client(node))
    }

    pub fn admin_urls(&self) -> Vec<String> {
        (0..NODES)
            .map(|node| format!("http://{}", self.ports.admin(node)))
            .collect()
    }

    pub fn is_running(&self, node: usize) -> bool {
        self.processes[node].is_some()
    }

    /// Declares what the test is about to inject, on any thread.
    pub fn declare(&self, injected: Injected) {
        self.logs[0].declare(injected);
    }

    /// Ends a node like a crash: SIGKILL, without a graceful shutdown.
    pub fn kill(&mut self, node: usize) {
        self.declare(Injected::Fault);
        self.processes[node].take().expect("the node runs").kill();
    }

    /// Kills all running nodes like a power cut: it signals all of them before it waits for any.
    pub fn kill_all(&mut self) {
        self.declare(Injected::Fault);
        for process in self.processes.iter().flatten() {
            process.signal(Signal::KILL);
        }
        self.processes.fill_with(|| None);
    }

    /// Shuts down all running nodes gracefully at the same time. Returns how long the last one took. Each must exit with 0.
    pub fn stop_all(&mut self) -> Duration {
        let running: Vec<usize> = (0..NODES).filter(|node| self.is_running(*node)).collect();
        running.iter().for_each(|node| self.signal(*node, Signal::TERM));
        let began = Instant::now();
        running.into_iter().for_each(|node| self.wait_for_success(node));
        began.elapsed()
    }

    /// Ends one node as an operator does.
    pub fn stop(&mut self, node: usize) {
        self.signal(node, Signal::TERM);
        self.wait_for_success(node);
    }

    fn wait_for_success(&mut self, node: usize) {
        let status = self.wait_for_end(node);
        assert!(status.success(), "after SIGTERM node {} ended with {status}", node + 1);
    }

    fn wait_for_end(&mut self, node: usize) -> ExitStatus {
        let mut process = self.processes[node].take().expect("the node runs");
        process.wait_at_most(PATIENCE).expect("the node ends")
    }

    /// Ends one node as an operator does, and starts it again with these flags. So do all starts from now on.
    pub fn restart_with(&mut self, node: usize, flags: &[String]) {
        self.stop(node);
        self.flags = flags.to_vec();
        self.start_all();
    }

    /// Replaces the flags of later starts.
    pub fn set_flags(&mut self, flags: &[&str]) {
        self.flags = flags.iter().map(ToString::to_string).collect();
    }

    /// Gives these stopped nodes other addresses for their peers. Their clients find them where they were.
    pub fn move_away(&mut self, nodes: &[usize]) {
        self.declare(Injected::Fault);
        let ports = Ports::choose();
        for node in nodes {
            self.peers[*node] = ports.peer(*node);
        }
        self.moved.push(ports);
    }

    /// Stops a node's clock, so to speak: SIGSTOP.
    pub fn pause(&self, node: usize) {
        self.declare(Injected::Fault);
        self.signal(node, Signal::STOP);
    }

    /// Resumes a paused node.
    pub fn resume(&self, node: usize) {
        self.signal(node, Signal::CONT);
    }

    fn signal(&self, node: usize, signal: Signal) {
        self.process(node).signal(signal);
    }

    fn process(&self, node: usize) -> &Process {
        self.processes[node].as_ref().expect("the node runs")
    }

    /// Starts all stopped nodes at the same time, and waits until all serve.
    pub fn start_all(&mut self) {
        let absent: Vec<usize> = (0..NODES).filter(|node| !self.is_running(*node)).collect();
        absent.iter().for_each(|node| self.spawn(*node));
        absent.into_iter().for_each(|node| self.wait_until_serving(node));
    }

    /// Waits for a node that [`Cluster::spawn`] has started.
    pub fn wait_until_serving(&self, node: usize) {
        if let Err(problem) = self.process(node).urls() {
            panic!("node {} did not start: {problem}", node + 1);
        }
    }

    /// Starts a stopped node with more flags than the others. Returns the code that it ended with, or `None` once it serves.
    pub fn start_with(&mut self, node: usize, more: &[&str]) -> Option<i32> {
        self.spawn_with(node, more);
        self.process(node).urls().err()?;
        self.wait_for_end(node).code()
    }

    /// Sets the peer address for a node's next starts.
    pub fn set_peer(&mut self, node: usize, address: &str) {
        address.clone_into(&mut self.peers[node]);
    }

    /// Starts a stopped node without waiting for it, because it may need other nodes.
    pub fn spawn(&mut self, node: usize) {
        self.spawn_with(node, &[]);
    }

    fn spawn_with(&mut self, node: usize, more: &[&str]) {
        let mut command = program();
        command
            .current_dir(self.scratch.path())
            .arg("serve")
            .args(["--listen", &self.ports.client(node)])
            .args(["--admin-listen", &self.ports.admin(node)])
            .args(["--peer-listen", &self.peers[node]])
            .arg("--data-dir")
            .arg(&self.dirs[node])
            .args(&self.flags)
            .args(more)
            .envs(self.variables.clone());
        if !self.flags.iter().any(|flag| flag == "--join") {
            command.args(["--nodes", &self.peers.join(",")]);
        }
        self.processes[node] = Some(Process::start(&mut command, self.logs[node].writer()));
    }

    /// The node that leads a group. Asks running nodes until there is a leader.
    pub fn leader_of(&self, group: u64) -> usize {
        let client = admin_client();
        let leader = eventually(&format!("group {group} has a leader"), || {
            let running = (0..NODES).filter(|node| self.is_running(*node));
            running
                .filter_map(|node| get(&client, &format!("http://{}/v1/cluster/groups", self.ports.admin(node))))
                .find_map(|groups| {
                    let groups = groups["groups"].as_array()?.clone();
                    groups.iter().find(|known| known["id"] == group)?["leader_node"].as_u64()
                })
        });
        // Node ids follow the order of the list in `--nodes`.
        leader as usize - 1
    }

    /// The groups' ids.
    pub fn groups(&self) -> Vec<u64> {
        group_replicas(&self.admin_urls()[0]).into_keys().collect()
    }

    pub fn wait_until_settled(&self) {
        wait_until_settled(&self.admin_urls());
    }

    /// Checks that all replicas of every group have the same state. All nodes must be running.
    pub fn assert_replicas_equal(&self) {
        assert_replicas_equal(&self.admin_urls());
    }

    /// The data directory of a node.
    pub fn data_dir(&self, node: usize) -> &Path {
        &self.dirs[node]
    }

    /// What a node has logged so far, also before its restarts.
    pub fn log(&self, node: usize) -> String {
        std::fs::read_to_string(self.log_path(node)).unwrap()
    }

    pub fn log_path(&self, node: usize) -> PathBuf {
        log_path(&self.scratch, node)
    }
}

fn log_path(scratch: &TempDir, node: usize) -> PathBuf {
    scratch.path().join(format!("node-{}.log", node + 1))
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The last nodes may notice the end of the first.
        for log in &self.logs {
            log.close();
        }
        self.processes.clear();
        if thread::panicking() {
            for node in 0..NODES {
                show_log(&self.log_path(node));
            }
        }
    }
}

fn admin_client() -> Client {
    http().timeout(ADMIN_TIMEOUT).build().unwrap()
}

/// Gets a response from the admin port. `None` after an error or without a response.
fn get(client: &Client, url: &str) -> Option<Value> {
    let answer = client.get(url).send().ok()?.error_for_status().ok()?;
    serde_json::from_slice(&answer.bytes().ok()?).ok()
}

pub(crate) fn wait_until_settled(admin_urls: &[String]) {
    let client = admin_client();
    eventually("the cluster is settled", || {
        let status = get(&client, &format!("{}/v1/cluster", admin_urls[0]));
        status.is_some_and(|status| {
            let nodes = status["nodes"].as_array().unwrap();
            let voters = nodes.iter().filter(|node| node["votes_in_meta_group"] == true);
            let (voters, is_settled) = (voters.count(), status["settled"] == true);
            let has_three = nodes.iter().filter(|node| node["state"] == "active").count() == 3;
            if is_settled && has_three {
                assert_eq!(voters, 3, "settled, but the loss of one node could stop the meta group");
            }
            // The cluster cannot wait for a node that has yet to ask to join.
            let is_member = |node: &&Value| node["state"] == "active" || node["state"] == "draining";
            is_settled && nodes.iter().filter(is_member).count() >= admin_urls.len()
        })
    });
}

/// The nodes of each group's replicas.
fn group_replicas(admin_url: &str) -> BTreeMap<u64, Vec<u64>> {
    let groups = get(&admin_client(), &format!("{admin_url}/v1/cluster/groups")).expect("the node answers");
    let replicas = |group: &Value| {
        let replicas = group["replicas"].as_array().unwrap().iter();
        replicas.map(|replica| replica["node"].as_u64().unwrap()).collect()
    };
    let groups = groups["groups"].as_array().unwrap().iter();
    groups
        .map(|group| (group["id"].as_u64().unwrap(), replicas(group)))
        .collect()
}

/// Waits until all replicas of each group are at the same index, and checks that their states are equal by `GET
/// /v1/cluster/groups/{group}/hash`. On the way it also compares replicas that happen to be at equal indexes. The URLs are
/// those of the nodes 1, 2, ...
pub(crate) fn assert_replicas_equal(admin_urls: &[String]) {
    let client = admin_client();
    let all = (1..=admin_urls.len() as u64).collect();
    let groups = std::iter::once((0, all)).chain(group_replicas(&admin_urls[0]));
    for (group, nodes) in groups {
        eventually(&format!("the replicas of group {group} are at the same index"), || {
            let mut hashes: BTreeMap<u64, String> = BTreeMap::new();
            let mut answers = 0;
            for node in &nodes {
                let admin = &admin_urls[*node as usize - 1];
                let Some(state) = get(&client, &format!("{admin}/v1/cluster/groups/{group}/hash")) else {
                    continue;
                };
                assert_eq!(
                    (&state["group"], &state["node"]),
                    (&group.into(), &(*node).into()),
                    "{state}"
                );
                let (applied, hash) = (state["applied"].as_u64().unwrap(), state["hash"].as_str().unwrap());
                let known = hashes.entry(applied).or_insert_with(|| hash.to_owned());
                assert_eq!(
                    known, hash,
                    "group {group}: node {node} holds another state at index {applied}"
                );
                answers += 1;
            }
            answers == nodes.len() && hashes.len() == 1
        });
    }
}
