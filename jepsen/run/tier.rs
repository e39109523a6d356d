//! What a run with a cold tier adds: settings, large appends, and a last scrub.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde_json::Value;
use tokio::time::sleep;

use crate::cluster::{Cluster, Error, plain};
use crate::history::Observation;
use crate::nemesis::{Stage, operator};

/// Data moves at once, and scrubs follow each other closely.
pub(super) const SETTINGS: [(&str, &str); 2] = [("tier_after", "1s"), ("scrub_interval", "2s")];

/// So do erasures.
pub(super) const ERASURES: (&str, &str) = ("erase_within", "20s");

const LARGE_STREAMS: u32 = 4;
const LARGE_MESSAGE_BYTES: usize = 50_000;
const LARGE_RETAIN_BYTES: &str = "500000";
const LARGE_PAUSE: Duration = Duration::from_millis(200);

/// Keeps appending to streams with a size limit. The workloads' messages are too small to fill pages and objects, and to
/// have them freed and repacked.
pub(super) async fn large_appends(cluster: Arc<Cluster>) {
    let message = Bytes::from(vec![b'x'; LARGE_MESSAGE_BYTES]);
    for turn in 0_u32.. {
        let node = cluster.node(turn % cluster.size() + 1);
        // Streams change, so that some are older than those of the workload, and most are younger.
        let stream = format!("bulk/{}-{}", turn / 200, turn % LARGE_STREAMS);
        let limit = [("weir-retain-bytes", LARGE_RETAIN_BYTES)];
        // Requests fail during faults.
        let _ = plain::send(node, Method::PUT, &stream, &limit, Bytes::new()).await;
        let _ = plain::send(node, Method::POST, &stream, &[], message.clone()).await;
        sleep(LARGE_PAUSE).await;
    }
}

/// Records what the tier and the periodic scrubs have done. A restart would reset the scrubs' counter.
///
/// # Errors
/// When the first node does not respond.
pub(super) async fn observe_background(stage: &Stage) -> Result<(), Error> {
    let admin = stage.cluster.admin(1);
    let usage: Value = admin.get("/v1/usage").await?;
    let background = Observation::Background {
        scrubbed_bytes: admin.counter("weir_scrubbed_bytes_total").await?,
        tiered_bytes: usage["tiered_bytes"].as_u64().unwrap_or_default(),
        rewritten_bytes: admin.counter("weir_erasure_rewritten_bytes_total").await?,
    };
    stage.observe(1, background);
    Ok(())
}

/// A healed cluster passes a complete scrub.
pub(super) async fn scrub(stage: &Stage) {
    operator::demand(stage, 1, &["scrub"]).await;
}
