//! A node that has to be opened again, as its identity changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use weir_meta::{ClusterId, MetaState};

/// How long a copy goes on with its old id, so that the response to the operator gets out.
const COPY_DELAY: Duration = Duration::from_secs(1);

/// Asks for a restart, by the same signal as a failure.
#[derive(Clone)]
pub(super) struct Restart {
    failed: watch::Sender<Option<String>>,
    is_requested: Arc<AtomicBool>,
}

impl Restart {
    pub(super) fn new(failed: watch::Sender<Option<String>>) -> Self {
        Self {
            failed,
            is_requested: Arc::default(),
        }
    }

    pub(super) fn request(&self, reason: &str) {
        tracing::warn!(reason, "this node restarts");
        self.is_requested.store(true, Ordering::Release);
        self.failed
            .send_replace(Some(format!("the node must be restarted: {reason}")));
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested.load(Ordering::Acquire)
    }

    /// Requests it once the state has another id than `cluster`.
    pub(super) async fn after_copy((restart, cluster, mut states): (Self, ClusterId, watch::Receiver<Arc<MetaState>>)) {
        let has_new_id = states.wait_for(|state| state.copied_from() == Some(cluster));
        if has_new_id.await.is_ok() {
            tokio::time::sleep(COPY_DELAY).await;
            restart.request("its cluster was recovered as a copy, and has a new cluster id");
        }
    }
}
