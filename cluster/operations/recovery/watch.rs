//! What a node does when one of its replicas diverges, and when it stops serving.

use std::sync::Arc;

use super::Recoverer;
use crate::base::history::{Isolation, RECOVER, Verdict};

impl Recoverer {
    /// Logs each replica that has diverged, and ends its live reads. Without its replica of the meta group, the whole node stops.
    pub(super) async fn report_divergence(self: Arc<Self>) {
        let mut reported = Vec::new();
        loop {
            if let Some(cause) = self.meta.divergence() {
                self.standing().isolate(Verdict {
                    isolation: Isolation::Diverged,
                    history: self.state().history(),
                    cause: format!("its replica of the meta group has diverged: {cause}"),
                    successor: None,
                });
            }
            let earlier = std::mem::take(&mut reported);
            for group in self.manager.groups() {
                let Some(cause) = group.host.hosted().and_then(|local| local.replica.divergence()) else {
                    continue;
                };
                if !earlier.contains(&group.id()) {
                    tracing::error!(
                        group = group.id(),
                        cause,
                        "a replica has diverged, and no longer serves its group. It keeps its files: {RECOVER}"
                    );
                    group.host.watchers().end_all();
                }
                reported.push(group.id());
            }
            self.standing().guards.diverged.notified().await;
        }
    }

    /// Ends all live reads when the node stops serving. Their streams may go back, or get new incarnations.
    pub(super) async fn end_live_reads(self: Arc<Self>) {
        let standing = self.standing();
        let mut changes = standing.changes();
        let mut history = standing.history();
        while changes.changed().await.is_ok() {
            if standing.refusal().is_some() || standing.history() != history {
                history = standing.history();
                for group in self.manager.groups() {
                    group.host.watchers().end_all();
                }
            }
        }
    }
}
