//! Whether a node is ready to serve.

use super::Admin;

impl Admin {
    /// Whether this node hosts every replica that it should, and each has caught up with a leader since it was opened. A node
    /// that replaces a lost one also waits until that one's replicas are rebuilt. A rolling restart must wait for this before it
    /// stops the next node. Later, a node is not ready while others can serve much better: see [`Admin::node_health`]. If no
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
}
