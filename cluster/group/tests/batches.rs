//! A batch in flight holds a lock that the next batch needs.

use std::sync::Arc;

use tokio::sync::Mutex;
use tokio::time::timeout;

use super::remote::PATIENCE;
use crate::group::batch::Batches;

#[tokio::test]
async fn batch_releases_lock_while_next_one_waits() {
    let turn = Arc::new(Mutex::new(()));
    let mut batches = Batches::default();
    let held = Arc::clone(&turn).lock_owned().await;
    let switches = async move {
        tokio::task::yield_now().await;
        drop(held);
    };
    batches.push(switches, 0);
    let next = timeout(PATIENCE, batches.poll_during(turn.lock())).await;
    assert!(next.is_ok(), "it waits for ever");
    assert!(batches.is_empty());
}
