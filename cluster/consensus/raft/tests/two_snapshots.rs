//! A replica receives one snapshot at a time. Another one must not take away what has arrived.

use std::io;

use bytes::Bytes;
use weir_proto::raft as pb;

use super::full_disk::Counter;
use crate::raft::snapshot::{Received, SnapshotReceiver};

/// A chunk of the snapshot up to entry `index`, sent by the leader of `term`.
fn chunk(term: u64, index: u64, offset: u64, data: &'static str) -> pb::SnapshotChunk {
    let leader = Some(pb::LeaderId { term, replica: 2 });
    pb::SnapshotChunk {
        vote: Some(pb::Vote {
            leader,
            committed: true,
        }),
        last_log_id: Some(pb::LogId { leader, index }),
        offset,
        crc32c: crc32c::crc32c(data.as_bytes()),
        data: Bytes::from_static(data.as_bytes()),
        last: data.ends_with('.'),
        ..pb::SnapshotChunk::default()
    }
}

#[test]
fn second_snapshot_waits_unless_from_later_leader() {
    let machine = Counter::default();
    let mut receiver = SnapshotReceiver::default();
    let mut take = |chunk| match receiver.take(&machine, chunk) {
        Ok(Received::More(received)) => Ok(received.to_string()),
        Ok(Received::Complete(staged)) => Ok(String::from_utf8(*staged.0.downcast().unwrap()).unwrap()),
        Err(error) => Err(error.kind()),
    };
    assert_eq!(take(chunk(1, 8, 0, "one ")).unwrap(), "4");
    assert_eq!(take(chunk(1, 9, 0, "other ")), Err(io::ErrorKind::ResourceBusy));
    // A restart of the same snapshot resumes at the offset already received.
    assert_eq!(take(chunk(1, 8, 0, "one ")).unwrap(), "4");
    assert_eq!(take(chunk(1, 8, 4, "and two.")).unwrap(), "one and two.");

    assert_eq!(take(chunk(1, 9, 0, "other ")).unwrap(), "6");
    assert_eq!(take(chunk(2, 10, 0, "later ")).unwrap(), "6");
    assert_eq!(take(chunk(1, 9, 6, "end.")).unwrap(), "0");
    assert_eq!(take(chunk(2, 10, 6, "end.")).unwrap(), "later end.");
}
