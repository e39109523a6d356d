//! The status of each node, and the measurements behind this node's.

use std::collections::BTreeMap;
use std::time::Duration;

use weir_admin_api::nodes::{Health, NodeHealth};
use weir_proto::control as pb;

use super::Admin;
use crate::control::assess;
use crate::health::{Cause, Diagnosis, hung_sync};

fn describe(node: u64, report: pb::HealthReport) -> NodeHealth {
    NodeHealth {
        node,
        status: report.status,
        cause: report.cause,
        detail: report.detail,
        may_lead: report.may_lead,
        is_ready: report.is_ready,
    }
}

/// How a node's work progresses, for its metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgressReport {
    /// How long the journal has waited for the sync in progress.
    pub unfinished_sync: Duration,
    /// How late timers have fired in the last seconds, on average.
    pub scheduling_delay: Duration,
    /// The round trip of the last ping, for each node that responds.
    pub round_trips: BTreeMap<u64, Duration>,
}

impl Admin {
    pub(super) fn assess(&self) -> Diagnosis {
        assess(&self.state(), &self.manager)
    }

    /// This node's status. Sends no requests.
    #[must_use]
    pub fn node_health(&self) -> NodeHealth {
        describe(self.node.0, self.own_report())
    }

    pub(super) fn own_report(&self) -> pb::HealthReport {
        self.assess();
        self.manager.context().health.report(self.node.0)
    }

    /// Records whether the process accepts clients. While it does not, the cluster is not settled.
    pub fn set_client_port_open(&self, is_open: bool) {
        self.manager.context().health.set_client_port_open(is_open);
    }

    /// This node's progress. Sends no requests.
    #[must_use]
    pub fn progress(&self) -> ProgressReport {
        let health = &self.manager.context().health;
        ProgressReport {
            unfinished_sync: health.with_meters(|meters| meters.unfinished_sync),
            scheduling_delay: health.typical_delays().scheduling,
            round_trips: health.round_trips(),
        }
    }

    /// The nodes' own judgements, by their latest responses, which [`Admin::status`] refreshes. A node's own status does not show
    /// its cordon while it is sick or silent, so the cordons are listed too.
    #[must_use]
    pub fn health(&self) -> Health {
        let reports = self.reports().into_iter();
        Health {
            node_health: reports.map(|(node, (_, report))| describe(node, report)).collect(),
            cordoned_nodes: self.state().cordoned_nodes().iter().map(|node| node.0).collect(),
        }
    }

    /// The trouble and the report of this node and of those in the last survey.
    fn reports(&self) -> BTreeMap<u64, (String, pb::HealthReport)> {
        let own_trouble = self.assess().trouble().unwrap_or_default().to_owned();
        let own_report = self.manager.context().health.report(self.node.0);
        let mut reports = BTreeMap::from([(self.node.0, (own_trouble, own_report))]);
        for (node, response) in self.upgrader.survey.latest() {
            if let Some(report) = response.health {
                reports.insert(node, (response.trouble, report));
            }
        }
        reports
    }

    /// A warning for each of those nodes that has trouble.
    pub(super) fn node_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (node, (trouble, report)) in self.reports() {
            if let Some(warning) = warning(node, &trouble, &report) {
                warnings.push(warning);
            }
            if report.disk_limit_age_ms.is_some() {
                warnings.push(format!(
                    "the disk of node {node} has too few operations per second for the load, so new streams get 429 at times. \
                     Give the volumes more IOPS, or add nodes"
                ));
            }
        }
        warnings
    }
}

fn warning(node: u64, trouble: &str, report: &pb::HealthReport) -> Option<String> {
    if !trouble.is_empty() {
        return Some(format!("node {node} is {}: {trouble}", report.status));
    }
    if let Some(sync) = hung_sync(report) {
        return Some(format!(
            "a sync on the disk of node {node} has taken {} s",
            sync.as_secs()
        ));
    }
    let is_hung = report.cause() == Cause::StorageHung.name();
    is_hung.then(|| format!("node {node} is {}: {}", report.status, report.detail()))
}
