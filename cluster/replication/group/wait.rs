//! Waiting that ends when the situation changes.

use weir_consensus::limits::LEADER_CHECK_INTERVAL;

/// Runs `work` to its end, or returns `None` once `has_changed` returns true.
pub(super) async fn until_changed<T>(work: impl Future<Output = T>, has_changed: impl Fn() -> bool) -> Option<T> {
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(LEADER_CHECK_INTERVAL, &mut work).await {
            Ok(done) => return Some(done),
            Err(_) if has_changed() => return None,
            Err(_) => {}
        }
    }
}
