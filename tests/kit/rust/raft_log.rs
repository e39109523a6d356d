//! Tells how far a node has purged a Raft log. No API reports this, so it comes from the lines that openraft logs.

/// The default `log_filter`, extended by the lines that [`purges_entry`] reads.
pub const LOG_PURGES: &str =
    "info,openraft=error,openraft::raft::api::management=off,openraft::engine::handler::log_handler=info";

/// Whether a line reports the purge that drops the entry at `index`. Each replica logs one such line.
pub fn purges_entry(line: &str, index: u64) -> bool {
    let bounds = line.split_once("purge log, last_purged: ");
    let Some((before, after)) = bounds.and_then(|(_, bounds)| bounds.split_once(", purge_upto: ")) else {
        return false;
    };
    index_of(before) < Some(index) && Some(index) <= index_of(after)
}

/// A log id ends with its index, after a dot. A log that was never purged has `None` instead.
fn index_of(log_id: &str) -> Option<u64> {
    log_id.rsplit_once('.')?.1.parse().ok()
}
