//! Proposals that arrive twice, on each kind of store.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::raft::{ApplyResult, LogEntry, Position, ReplicatedState as _};
use weir_proto::{entry as pb, raft};
use weir_protocol::{Append, ContentType, Create, Lifetime, Payload, ReadFrom, StreamName, Timestamp};
use weir_storage::contract::Storage;
use weir_storage::{FileOptions, FileStorage, RealFiles, RedbOptions, RedbStorage, command};

use crate::base::codec::proposal_to_pb;
use crate::base::disk::StoreFile;
use crate::replication::group::{Replies, StoreKind, StreamsState};

const CLIENT: u64 = 7;

fn name() -> StreamName {
    StreamName::new("s").unwrap()
}

/// An entry that writes `text` as request `id`.
fn entry(id: u64, text: &'static str) -> LogEntry {
    let payload = Payload::single(Bytes::from_static(text.as_bytes())).unwrap();
    let content_type = Some(ContentType::parse("text/plain").unwrap());
    let command = match id {
        0 => command::Create::new(
            name(),
            Create {
                content_type,
                lifetime: Lifetime::Forever,
                payload,
                closed: false,
                fork: None,
            },
        )
        .into(),
        _ => command::Append::new(
            name(),
            Append {
                content_type,
                payload,
                close: false,
                stream_seq: None,
                producer: None,
            },
        )
        .into(),
    };
    let batch = pb::Batch {
        client: CLIENT,
        at: 1000,
        proposals: vec![pb::Proposal {
            id,
            ..proposal_to_pb(&command)
        }],
        ..pb::Batch::default()
    };
    LogEntry {
        leader: weir_journal::Leader { term: 1, node: 1 },
        command: Some(batch.encode_to_vec().into()),
    }
}

fn position(index: u64) -> Position {
    let leader = Some(raft::LeaderId { term: 1, replica: 1 });
    Position {
        log_id: Some(raft::LogId { leader, index }),
        ..Position::default()
    }
}

fn text(machine: &StreamsState) -> String {
    let read = machine
        .store()
        .read(&name(), ReadFrom::Start, 1000, Timestamp::from_millis(2000).into());
    let runs = read.unwrap().value.runs;
    runs.iter()
        .map(|run| String::from_utf8_lossy(&run.payload).into_owned())
        .collect()
}

fn redb(dir: &std::path::Path) -> StreamsState {
    let options = RedbOptions {
        path: dir.join("streams.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    };
    let store: Arc<dyn Storage> = Arc::new(RedbStorage::open(&options).unwrap());
    StreamsState::open(
        store,
        StoreKind::Replaceable(StoreFile::new(Arc::new(RealFiles), options.path, options.cache_bytes)),
        Arc::default(),
    )
    .unwrap()
}

fn file(dir: &std::path::Path) -> StreamsState {
    let options = FileOptions {
        dir: dir.join("streams"),
    };
    let store: Arc<dyn Storage> = Arc::new(FileStorage::open(&options).unwrap());
    StreamsState::open(store, StoreKind::Fixed, Arc::default()).unwrap()
}

fn outcomes(results: Vec<ApplyResult>) -> Vec<Replies> {
    results.into_iter().map(|result| result.downcast().unwrap()).collect()
}

#[test]
fn retry_in_same_chunk_is_applied_once() {
    for open in [redb, file] {
        let dir = tempfile::tempdir().unwrap();
        let machine = open(dir.path());
        let piece = vec![entry(0, ""), entry(1, "a"), entry(2, "b"), entry(1, "a"), entry(1, "a")];
        let responses = outcomes(machine.apply(piece, position(5)).unwrap());
        assert_eq!(text(&machine), "ab");
        assert!(responses[1][0].is_some());
        assert_eq!(responses[3], responses[1]);
        assert_eq!(responses[4], responses[1]);
        let responses = outcomes(machine.apply(vec![entry(2, "b")], position(6)).unwrap());
        assert_eq!(text(&machine), "ab");
        assert!(responses[0][0].is_some());
    }
}

/// The file backend's own log makes each batch durable together with the deduplication table, which includes the batch
/// itself.
#[test]
fn retry_after_crash_is_applied_once() {
    let dir = tempfile::tempdir().unwrap();
    let machine = file(dir.path());
    machine.apply(vec![entry(0, "")], position(1)).unwrap();
    machine.apply(vec![entry(1, "a"), entry(2, "b")], position(3)).unwrap();
    machine.store().checkpoint().unwrap();
    drop(machine);
    let machine = file(dir.path());
    assert_eq!(machine.position().unwrap(), position(3));
    let responses = outcomes(machine.apply(vec![entry(2, "b"), entry(3, "c")], position(5)).unwrap());
    assert_eq!(text(&machine), "abc");
    assert_eq!(responses[0], [None]);
}
