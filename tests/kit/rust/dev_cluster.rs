//! The three nodes of `weir dev --nodes 3`. They count from 1, as in that command's output.

use std::path::Path;

use rustix::process::Pid;
use tempfile::TempDir;

use crate::cluster::{assert_replicas_equal, wait_until_settled};
use crate::commands::{Running, weir};
use crate::paths::scratch_on_tmpfs;
use crate::ports::Ports;

/// The addresses of the nodes 1 to 3, as URLs where commands take those.
pub struct DevPorts(Ports);

impl DevPorts {
    pub fn choose() -> Self {
        Self(Ports::choose())
    }

    pub fn base(&self) -> u16 {
        self.0.base()
    }

    pub fn client(&self, node: u16) -> String {
        format!("http://{}", self.0.client(usize::from(node) - 1))
    }

    pub fn admin(&self, node: u16) -> String {
        format!("http://{}", self.0.admin(usize::from(node) - 1))
    }

    pub fn peer(&self, node: u16) -> String {
        self.0.peer(usize::from(node) - 1)
    }
}

/// Starts three nodes, and waits until they are ready.
pub fn dev_nodes(ports: &DevPorts, dir: &Path, args: &[&str]) -> Running {
    dev_nodes_with(ports, dir, args, &[])
}

/// Starts three nodes with these environment variables, and waits until they are ready.
pub fn dev_nodes_with(ports: &DevPorts, dir: &Path, args: &[&str], variables: &[(&str, &str)]) -> Running {
    let base = ports.base().to_string();
    let mut command = weir(&["dev", "--nodes", "3", "--base-port", &base, "--data-dir"]);
    command.arg(dir).args(args).envs(variables.iter().copied());
    let nodes = Running::start(command);
    for node in 1..=3 {
        let urls = nodes.urls().expect("the nodes start");
        assert_eq!((urls.client, urls.admin), (ports.client(node), ports.admin(node)));
    }
    nodes
}

/// The process id of one of the nodes whose data is in `dir`.
pub fn dev_node_pid(dir: &Path, node: u16) -> Pid {
    let lock = dir.join(format!("node-{node}/LOCK"));
    Pid::from_raw(std::fs::read_to_string(lock).unwrap().trim().parse().unwrap()).unwrap()
}

/// [`dev_nodes`] with ports and data of their own. Dropping it ends all nodes.
pub struct DevCluster {
    _nodes: Running,
    ports: DevPorts,
    _scratch: TempDir,
}

impl DevCluster {
    /// Starts it on an empty data directory in [`scratch_on_tmpfs`], and waits until the cluster has settled.
    pub fn start(flags: &[&str]) -> Self {
        let scratch = scratch_on_tmpfs();
        let ports = DevPorts::choose();
        let cluster = Self {
            _nodes: dev_nodes(&ports, &scratch.path().join("data"), flags),
            ports,
            _scratch: scratch,
        };
        wait_until_settled(&cluster.admin_urls());
        cluster
    }

    pub fn urls(&self) -> Vec<String> {
        (1..=3).map(|node| self.ports.client(node)).collect()
    }

    pub fn admin_urls(&self) -> Vec<String> {
        (1..=3).map(|node| self.ports.admin(node)).collect()
    }

    pub fn assert_replicas_equal(&self) {
        assert_replicas_equal(&self.admin_urls());
    }
}
