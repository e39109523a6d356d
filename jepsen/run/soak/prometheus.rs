//! A Prometheus that scrapes the nodes, and evaluates the project's alert rules as they are.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::Path;

use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::finished::LIMIT;
use crate::cluster::admin::Admin;
use crate::cluster::bucket::listen;
use crate::cluster::{Cluster, Error};

const RULES: &str = include_str!("../../../deploy/monitoring/alerts.yaml");

pub(super) struct Prometheus {
    api: Admin,
    nodes: usize,
    _process: Child,
}

impl Prometheus {
    /// Starts the `prometheus` on the path.
    pub(super) async fn start(cluster: &Cluster, scratch: &Path, logs: &Path) -> Result<Self, Error> {
        let targets = Vec::from_iter(cluster.members().map(|node| node.addresses.admin));
        let config = json!({
            "global": {"scrape_interval": "15s", "evaluation_interval": "15s"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": [{"job_name": "weir", "static_configs": [{"targets": targets}]}],
        });
        for (name, text) in [("alerts.yaml", RULES), ("prometheus.yml", &config.to_string())] {
            std::fs::write(scratch.join(name), text).map_err(Error::io(name))?;
        }
        let address = listen(Ipv4Addr::LOCALHOST).await?.1;
        let log = File::create(logs.join("prometheus.log")).map_err(Error::io("prometheus.log"))?;
        let mut command = Command::new("prometheus");
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=prometheus",
            &format!("--web.listen-address={address}"),
        ]);
        let process = command.current_dir(scratch).stderr(log).kill_on_drop(true).spawn();
        let started = Self {
            api: Admin::new(address),
            nodes: targets.len(),
            _process: process.map_err(Error::io("prometheus"))?,
        };
        started.api.wait_for("/-/ready", LIMIT).await?;
        Ok(started)
    }

    /// The names of the alerts that have fired. Fails unless it has seen all nodes, and evaluated all rules.
    pub(super) async fn alerts(&self) -> Result<Vec<String>, Error> {
        let rules: Value = self.api.get("/api/v1/rules").await?;
        let groups = rules["data"]["groups"].as_array().into_iter().flatten();
        let healthy = groups.flat_map(|group| group["rules"].as_array().into_iter().flatten());
        let healthy = healthy.filter(|rule| rule["health"] == "ok").count();
        if healthy < RULES.matches("- alert:").count() || self.seen("weir_ready", "instance").await?.len() != self.nodes
        {
            return Err(Error::state("Prometheus has not evaluated all rules for all nodes"));
        }
        self.seen("ALERTS%7Balertstate%3D%22firing%22%7D", "alertname").await
    }

    /// The values that a label has ever had in the series that an encoded selector matches.
    async fn seen(&self, selector: &str, label: &str) -> Result<Vec<String>, Error> {
        let path = format!("/api/v1/label/{label}/values?match%5B%5D={selector}");
        let mut response: Value = self.api.get(&path).await?;
        serde_json::from_value(response["data"].take()).map_err(Error::state)
    }
}
