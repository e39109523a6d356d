//! This node's status, and whether it is ready to serve.

use weir_admin_api::nodes::NodeHealth;
use weir_proto::control as pb;

use super::local::LocalNode;
use crate::base::health::Diagnosis;
use crate::control::assess;

impl LocalNode {
    /// Whether this node hosts every replica that it should, and each has caught up with a leader since it was opened. A node
    /// that replaces a lost one also waits until that one's replicas are rebuilt. A rolling restart must wait for this before it
    /// stops the next node. Later, a node is not ready while others can serve much better: see [`Self::node_health`]. If no
    /// node has all its replicas, one that can forward requests is ready all the same.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.assess().why_not_ready().is_none()
    }

    /// Why this node is not ready, if it is not, in one line for an operator.
    #[must_use]
    pub fn why_not_ready(&self) -> Option<String> {
        self.assess().why_not_ready().map(|finding| finding.detail.clone())
    }

    pub(super) fn assess(&self) -> Diagnosis {
        assess(&self.control.state(), &self.manager)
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
}

pub(super) fn describe(node: u64, report: pb::HealthReport) -> NodeHealth {
    NodeHealth {
        node,
        status: report.status,
        cause: report.cause,
        detail: report.detail,
        may_lead: report.may_lead,
        is_ready: report.is_ready,
    }
}
