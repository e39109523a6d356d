//! The status of each node, and the warnings about it.

use std::collections::BTreeMap;

use weir_admin_api::nodes::Health;
use weir_proto::control as pb;

use super::overview::Overview;
use super::readiness::describe;
use crate::base::health::{Cause, hung_sync};

impl Overview {
    /// The nodes' own judgements, by their latest responses, which [`Overview::status`] refreshes. A node's own status does not show
    /// its cordon while it is sick or silent, so the cordons are listed too.
    #[must_use]
    pub fn health(&self) -> Health {
        let reports = self.reports().into_iter();
        Health {
            node_health: reports.map(|(node, (_, report))| describe(node, report)).collect(),
            cordoned_nodes: self
                .control
                .state()
                .cordoned_nodes()
                .iter()
                .map(|node| node.0)
                .collect(),
        }
    }

    /// The trouble and the report of this node and of those in the last survey.
    fn reports(&self) -> BTreeMap<u64, (String, pb::HealthReport)> {
        let own_trouble = self.local.assess().trouble().unwrap_or_default().to_owned();
        let own_report = self.manager.context().health.report(self.node.0);
        let mut reports = BTreeMap::from([(self.node.0, (own_trouble, own_report))]);
        for (node, response) in self.survey.latest() {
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
