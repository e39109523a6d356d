//! What batches in flight do to the next one.

use std::sync::Arc;

use futures_util::FutureExt as _;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::{Instant, timeout};
use weir_budget::{Client, Kind, Pool, Reservation};

use super::remote::PATIENCE;
use crate::base::limits::{BATCHES_IN_FLIGHT, MAX_BATCH_BYTES};
use crate::replication::group::trace::Spans;
use crate::replication::group::writer::batch::{Batches, LargeWriteWindow, Limits, Proposal, gather};

#[tokio::test]
async fn batch_releases_lock_while_next_one_waits() {
    let turn = Arc::new(Mutex::new(()));
    let mut batches = Batches::default();
    let held = Arc::clone(&turn).lock_owned().await;
    let switches = async move {
        tokio::task::yield_now().await;
        drop(held);
    };
    batches.push(switches, Some(0));
    let next = timeout(PATIENCE, batches.poll_during(turn.lock())).await;
    assert!(next.is_ok(), "it waits for ever");
    assert!(batches.is_empty());
}

#[tokio::test]
async fn large_writes_are_alone_in_their_batches_and_take_no_places() {
    const LARGE: u64 = 1 << 20;
    let (sender, mut queue) = mpsc::channel(16);
    let mut callers = Vec::new();
    for bytes in [1, 2, LARGE, LARGE, 3, LARGE - 1, 1] {
        let (response, caller) = oneshot::channel();
        callers.push(caller);
        let proposal = Proposal {
            message: Default::default(),
            bytes,
            response,
            deadline: Instant::now() + PATIENCE,
            spans: Spans::default(),
            _place: Reservation::new(Client::node(), &Pool::new(Kind::GroupQueue, 1, 0)),
            window_share: None,
        };
        assert!(sender.try_send(Box::new(proposal)).is_ok());
    }
    let request_ids = Default::default();
    let mut next = queue.try_recv().ok();
    let mut counted = Vec::new();
    while let Some(first) = next {
        let limits = Limits {
            max_bytes: MAX_BATCH_BYTES,
            one_kind: false,
        };
        let (batch, leftover) = gather(first, &mut queue, &request_ids, 1, limits);
        counted.push(batch.counted_bytes());
        next = leftover;
    }
    assert_eq!(counted, [Some(3), None, None, Some(LARGE + 3)]);

    let mut batches = Batches::default();
    for _ in 0..BATCHES_IN_FLIGHT {
        batches.push(std::future::pending(), None);
    }
    assert!(batches.can_start_another());
}

#[test]
fn large_writes_in_flight_are_limited_to_two_full_batches() {
    const MIB: u64 = 1 << 20;
    for (batch_bytes, write_bytes, fitting) in [(MIB / 2, MIB, 2), (8 * MIB, MIB, 16), (8 * MIB, 64 * MIB, 2)] {
        let window = LargeWriteWindow::new(batch_bytes);
        let enter = || window.enter(write_bytes).now_or_never().flatten();
        let mut shares = Vec::from_iter(std::iter::from_fn(enter).take(100));
        assert_eq!(shares.len(), fitting);
        shares.pop();
        assert!(enter().is_some());
    }
}
