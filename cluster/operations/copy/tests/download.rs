//! A copy has several chunks in flight, and arrives whole whatever happens to them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use weir_consensus::peer::{CallError, Status};
use weir_consensus::raft::SnapshotSource;
use weir_proto::control as pb;

use crate::operations::copy::download::Download;
use crate::operations::copy::source::{SourceError, decode};
use crate::replication::group::CopySessions;

const CHUNKS: u8 = 40;
const ROUND_TRIP: Duration = Duration::from_millis(80);
/// As on a node with 256 MiB.
const WINDOW: usize = 4;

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
    extra_delay: Duration,
    /// By the number of the call.
    lost_request: Option<u8>,
    lost_response: Option<u8>,
    restart: Option<u8>,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    calls: u8,
    most_in_flight: u32,
}

async fn deliver(
    sessions: Arc<CopySessions>,
    conditions: Conditions,
    call: u8,
    request: pb::CopyChunk,
) -> Result<pb::CopyReply, SourceError> {
    // Every second request overtakes the one before it.
    sleep(ROUND_TRIP + conditions.extra_delay - Duration::from_millis(u64::from(call % 2) * 10)).await;
    if conditions.lost_request == Some(call) {
        return decode(Err(CallError::Broken));
    }
    let snapshot = async { Ok(Arc::new(Numbers) as Arc<dyn SnapshotSource>) };
    let response = sessions.chunk(request, snapshot).await;
    decode(
        match response.unwrap_or_else(|error| (Status::Failed, error.to_string().into())) {
            _ if conditions.lost_response == Some(call) => Err(CallError::Broken),
            (Status::Done, body) => Ok(body),
            (status, body) => Err(CallError::Refused { status, body }),
        },
    )
}

async fn transfer(conditions: Conditions) -> Result<Counts, String> {
    let sessions = Mutex::new(Arc::default());
    let counts = Mutex::new(Counts::default());
    let send = |request: pb::CopyChunk| {
        let mut counts = counts.lock();
        counts.calls += 1;
        counts.most_in_flight = counts.most_in_flight.max(request.ahead + 1);
        if conditions.restart == Some(counts.calls) {
            *sessions.lock() = Arc::default();
        }
        let delivery = tokio::spawn(deliver(Arc::clone(&sessions.lock()), conditions, counts.calls, request));
        delivery.map(Result::unwrap).boxed()
    };
    let mut download = Download::new(7, WINDOW, send);
    let mut received = Vec::new();
    loop {
        match download.next().await {
            Ok(Some(chunk)) => received.extend(chunk),
            Ok(None) => break,
            Err(SourceError::Interrupted(_)) => {}
            Err(SourceError::Refused(cause)) => return Err(cause),
        }
    }
    assert_eq!(received, Vec::from_iter(0..CHUNKS));
    Ok(*counts.lock())
}

#[tokio::test(start_paused = true)]
async fn chunks_share_round_trips_within_the_window() {
    let began = Instant::now();
    let counts = transfer(Conditions::default()).await.unwrap();
    assert!(usize::from(counts.calls - CHUNKS) < WINDOW);
    assert_eq!(counts.most_in_flight as usize, WINDOW);
    assert!(began.elapsed() < ROUND_TRIP * u32::from(CHUNKS) / 3);
}

#[tokio::test(start_paused = true)]
async fn slow_source_gets_one_request_at_a_time() {
    let slow = Conditions {
        extra_delay: Duration::from_secs(4),
        ..Conditions::default()
    };
    assert_eq!(transfer(slow).await.unwrap().most_in_flight, 1);
}

#[tokio::test(start_paused = true)]
async fn loss_costs_at_most_the_chunks_in_flight() {
    for call in [1, 2, 9, 20, CHUNKS] {
        for (lost_request, lost_response) in [(Some(call), None), (None, Some(call))] {
            let conditions = Conditions {
                lost_request,
                lost_response,
                ..Conditions::default()
            };
            let counts = transfer(conditions).await.unwrap();
            assert!(usize::from(counts.calls - CHUNKS) < 2 * WINDOW);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn restarted_source_does_not_continue_from_another_view() {
    let conditions = Conditions {
        restart: Some(9),
        ..Conditions::default()
    };
    let cause = transfer(conditions).await.err().unwrap();
    assert!(cause.contains("has restarted"), "{cause}");
}
