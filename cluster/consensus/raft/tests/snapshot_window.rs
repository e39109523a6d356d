//! A snapshot has several chunks in flight, and arrives whole whatever happens to them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use weir_proto::raft as pb;

use super::full_disk::Counter;
use crate::peer::CallError;
use crate::raft::SnapshotSource;
use crate::raft::snapshot::{CHUNK_BYTES, Received, SnapshotReceiver, receive_in_order};
use crate::raft::snapshot_sender::SnapshotSender;

const CHUNKS: u8 = 40;
const ROUND_TRIP: Duration = Duration::from_millis(80);
/// As on a node with 256 MiB.
const BUDGET_CHUNKS: usize = 4;

/// Each chunk is one byte: its number.
struct Numbers;

impl SnapshotSource for Numbers {
    fn chunk(&self, cursor: &Bytes, _max_bytes: usize) -> io::Result<(Bytes, Option<Bytes>)> {
        let number = cursor.first().copied().unwrap_or(0);
        let next = (number + 1 < CHUNKS).then(|| vec![number + 1].into());
        Ok((vec![number].into(), next))
    }
}

#[derive(Clone, Copy, Default)]
struct Conditions {
    is_older_receiver: bool,
    extra_delay: Duration,
    /// By the number of the call.
    lost_request: Option<u8>,
    lost_response: Option<u8>,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    calls: u8,
    in_flight: usize,
    most_in_flight: usize,
}

async fn deliver(
    receiver: Arc<Mutex<SnapshotReceiver>>,
    conditions: Conditions,
    call: u8,
    body: Bytes,
) -> Result<Bytes, CallError> {
    // Every second chunk overtakes the one before it.
    sleep(ROUND_TRIP + conditions.extra_delay - Duration::from_millis(u64::from(call % 2) * 10)).await;
    if conditions.lost_request == Some(call) {
        return Err(CallError::Broken);
    }
    let chunk = pb::SnapshotChunk::decode(body).unwrap();
    let mut reply = pb::SnapshotReply {
        orders_chunks: !conditions.is_older_receiver,
        ..pb::SnapshotReply::default()
    };
    match receive_in_order(receiver, Arc::new(Counter::default()), chunk)
        .await
        .unwrap()
    {
        Received::More(received) => reply.received = received,
        Received::Complete(staged) => {
            assert_eq!(*staged.0.downcast::<Vec<u8>>().unwrap(), Vec::from_iter(0..CHUNKS));
            reply.installed = true;
        }
    }
    if conditions.lost_response == Some(call) {
        return Err(CallError::Broken);
    }
    Ok(reply.encode_to_vec().into())
}

async fn transfer(conditions: Conditions) -> Counts {
    let receiver = Arc::default();
    let counts = Arc::new(Mutex::new(Counts::default()));
    let send = |body| {
        let mut current = counts.lock();
        current.calls += 1;
        current.in_flight += 1;
        current.most_in_flight = current.most_in_flight.max(current.in_flight);
        let delivery = tokio::spawn(deliver(Arc::clone(&receiver), conditions, current.calls, body));
        let counts = Arc::clone(&counts);
        let response = delivery.map(move |response| {
            counts.lock().in_flight -= 1;
            response.unwrap()
        });
        response.boxed()
    };
    let budget = Semaphore::new(BUDGET_CHUNKS * CHUNK_BYTES);
    let sender = SnapshotSender::new(pb::SnapshotChunk::default(), Arc::new(Numbers), &budget);
    sender.run(send).await.unwrap();
    *counts.lock()
}

#[tokio::test(start_paused = true)]
async fn chunks_share_round_trips_within_the_budget() {
    let began = Instant::now();
    let counts = transfer(Conditions::default()).await;
    assert_eq!(counts.calls, CHUNKS);
    assert_eq!(counts.most_in_flight, 1 + BUDGET_CHUNKS);
    assert!(began.elapsed() < ROUND_TRIP * u32::from(CHUNKS) / 3);
}

#[tokio::test(start_paused = true)]
async fn older_or_slow_receiver_gets_one_chunk_at_a_time() {
    let older = Conditions {
        is_older_receiver: true,
        ..Conditions::default()
    };
    let slow = Conditions {
        extra_delay: Duration::from_secs(4),
        ..Conditions::default()
    };
    for conditions in [older, slow] {
        assert_eq!(transfer(conditions).await.most_in_flight, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn loss_costs_at_most_the_chunks_in_flight() {
    for call in [1, 2, 9, 20] {
        for (lost_request, lost_response) in [(Some(call), None), (None, Some(call))] {
            let counts = transfer(Conditions {
                lost_request,
                lost_response,
                ..Conditions::default()
            })
            .await;
            assert!(usize::from(counts.calls - CHUNKS) <= 1 + BUDGET_CHUNKS);
        }
    }
}
