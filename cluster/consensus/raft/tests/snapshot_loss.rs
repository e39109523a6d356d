//! A snapshot arrives whole, whichever message is lost.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use weir_proto::raft as pb;

use super::full_disk::Counter;
use crate::peer::CallError;
use crate::raft::SnapshotSource;
use crate::raft::snapshot::{Received, SnapshotReceiver};
use crate::raft::snapshot_sender::send_snapshot;

const CHUNKS: u8 = 40;

/// Each chunk is one byte: its number.
struct Numbers;

impl SnapshotSource for Numbers {
    fn chunk(&self, cursor: &Bytes, _max_bytes: usize) -> io::Result<(Bytes, Option<Bytes>)> {
        let number = cursor.first().copied().unwrap_or(0);
        let next = (number + 1 < CHUNKS).then(|| vec![number + 1].into());
        Ok((vec![number].into(), next))
    }
}

fn receive(receiver: &mut SnapshotReceiver, body: Bytes) -> Bytes {
    let chunk = pb::SnapshotChunk::decode(body).unwrap();
    let mut reply = pb::SnapshotReply::default();
    match receiver.take(&Counter::default(), chunk).unwrap() {
        Received::More(received) => reply.received = received,
        Received::Complete(staged) => {
            assert_eq!(*staged.0.downcast::<Vec<u8>>().unwrap(), Vec::from_iter(0..CHUNKS));
            reply.installed = true;
        }
    }
    reply.encode_to_vec().into()
}

#[tokio::test(start_paused = true)]
async fn loss_costs_one_chunk() {
    for lost_call in [1, 2, 9, 20] {
        for is_request_lost in [true, false] {
            let receiver = Mutex::new(SnapshotReceiver::default());
            let calls = Mutex::new(0);
            let send = |body| {
                *calls.lock() += 1;
                let is_lost = *calls.lock() == lost_call;
                if is_lost && is_request_lost {
                    return std::future::ready(Err(CallError::Broken));
                }
                let reply = receive(&mut receiver.lock(), body);
                std::future::ready(if is_lost { Err(CallError::Broken) } else { Ok(reply) })
            };
            let sent = send_snapshot(pb::SnapshotChunk::default(), Arc::new(Numbers), send).await;
            assert!(sent.unwrap().installed);
            assert_eq!(calls.into_inner(), CHUNKS + 1);
        }
    }
}
