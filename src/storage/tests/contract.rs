//! Each operation of the contract, with every backend.

use tokio::sync::broadcast::error::TryRecvError;
use weir_protocol::CreateStreamResult::{AlreadyExists, Created};
use weir_protocol::producer::{MAX_PRODUCER_ID_BYTES, MAX_SAFE_INTEGER};
use weir_protocol::{
    AppendError, CreateError, DeleteError, Lifetime, ListRequest, ProducerHeaders, StreamSeq, Timestamp,
};
use weir_storage::backends::{Backend, Notifying};
use weir_storage::contract::{Maintenance as _, Messages, Queries as _, Storage, StreamConfig};
use weir_storage::{Erasure, FileOptions, FileStorage, MemoryStorage, Moment, RedbOptions, RedbStorage};

use crate::example_backend::MapStorage;
use crate::support::{ALL, AppendWords as _, BEGIN, at, content_type, fork, message, name, offset, text, texts};

#[test]
fn operations_mean_the_same_with_every_backend() {
    let dir = tempfile::tempdir().unwrap();
    let file = FileOptions {
        dir: dir.path().join("file"),
    };
    let redb = RedbOptions {
        path: dir.path().join("redb"),
        cache_bytes: 1 << 20,
        waits_for_space: false,
    };
    check(MemoryStorage::new());
    check(FileStorage::open(&file).unwrap());
    check(RedbStorage::open(&redb).unwrap());
    check(MapStorage::default());
}

fn check(backend: impl Backend) {
    check_appends(&backend);
    check_forks(&backend);
    check_expiry(&backend);
    check_producer_limits(&backend);
    check_wrong_wall_clock(&backend);
    check_subscribe(&Notifying::new(backend));
}

#[test]
fn cleanup_keeps_live_streams_if_the_clocks_differ() {
    let store = MemoryStorage::new();
    let now = Moment {
        steady: Timestamp::from_millis(5_000),
        ..now()
    };
    let mut brief = config();
    brief.lifetime = Lifetime::Ttl(60);
    store.create_stream(&name("brief"), brief, now).unwrap();
    // A live stream that counts as due is examined again and again, and a thousand of them never let the cleanup end.
    assert_eq!(store.has_due(now), Ok(false));
    assert_eq!(store.cleanup_expired_streams(now), Ok(0));
}

#[test]
fn only_a_backend_that_knows_its_files_reports_an_erasure() {
    let mut erasure = Erasure::default();
    assert!(MapStorage::default().erase(&mut erasure).is_err());
    assert_eq!(erasure.result(), None);
    MemoryStorage::new().erase(&mut erasure).unwrap();
    assert!(erasure.result().is_some());
}

fn now() -> Moment {
    BEGIN.into()
}

fn config() -> StreamConfig {
    StreamConfig::new(content_type("text/plain"))
}

fn words(text: &str) -> Messages {
    Messages::new(content_type("text/plain"), message(text))
}

fn check_appends(store: &dyn Storage) {
    let log = &name("log");
    for (data, status) in [("a", Created), ("a", AlreadyExists)] {
        let created = store
            .create_stream_with_data(log, config(), message(data), now())
            .unwrap();
        assert_eq!((created.status, created.next_offset), (status, offset(1)));
    }
    let other = store.create_stream(log, StreamConfig::new(content_type("text/html")), now());
    assert!(matches!(other, Err(CreateError::ConfigMismatch(_))));
    assert_eq!(store.append(log, words("bb"), now()), Ok(offset(1)));

    let mut numbered = words("c");
    numbered.stream_seq = Some(StreamSeq::new("1").unwrap());
    assert_eq!(store.batch_append(log, numbered.clone(), now()), Ok(offset(4)));
    assert_eq!(
        store.batch_append(log, numbered, now()),
        Err(AppendError::StreamSeqRegression)
    );

    let is_duplicate = |epoch, seq| {
        let producer = text("d").by("p", epoch, seq).producer.unwrap();
        let appended = store.append_with_producer(log, words("d"), producer, now());
        appended.map(|appended| appended.producer.unwrap().duplicate)
    };
    assert_eq!(is_duplicate(1, 0), Ok(false));
    assert_eq!(is_duplicate(1, 0), Ok(true));
    assert_eq!(is_duplicate(0, 1), Err(AppendError::EpochFenced { current_epoch: 1 }));
    assert!(matches!(is_duplicate(1, 2), Err(AppendError::SequenceGap { .. })));

    store.close_stream(log, now()).unwrap();
    store.close_stream(log, now()).unwrap();
    assert!(store.head(log, now()).unwrap().value.closed);
    assert_eq!(
        store.append(log, words("e"), now()),
        Err(AppendError::Closed { next_offset: offset(5) })
    );
}

fn check_forks(store: &dyn Storage) {
    let create = |target, offset| {
        let source = fork("log", offset, 0).fork.unwrap();
        store.create_fork(&name(target), source, config(), now())
    };
    assert_eq!(create("fork", Some(6)), Err(CreateError::ForkOffsetBeyondTail));
    create("fork", None).unwrap();
    store.delete(&name("log"), now()).unwrap();
    assert_eq!(create("late", None), Err(CreateError::SourceGone));
    assert_eq!(store.delete(&name("late"), now()), Err(DeleteError::NotFound));
    let read = store.read(&name("fork"), at(0), ALL, now()).unwrap();
    assert_eq!(texts(&read.value).concat(), "abbcd");
}

fn check_expiry(store: &dyn Storage) {
    let mut brief = config();
    brief.lifetime = Lifetime::Ttl(1);
    store.create_stream(&name("brief"), brief, now()).unwrap();
    let all = ListRequest {
        prefix: String::new(),
        after: None,
        limit: 9,
        with_expired: false,
    };
    for (time, listed) in [(BEGIN, 2), (BEGIN.plus_seconds(2), 1)] {
        assert_eq!(store.exists(&name("brief"), time.into()), Ok(listed == 2));
        assert_eq!(store.list_streams(&all, time.into()).unwrap().streams.len(), listed);
        assert_eq!(store.cleanup_expired_streams(time.into()), Ok(2 - listed));
    }
}

fn check_producer_limits(store: &dyn Storage) {
    let limits = &name("limits");
    store.create_stream(limits, config(), now()).unwrap();
    let append = |id_bytes: usize, epoch, seq| {
        let id = "p".repeat(id_bytes).into();
        store.append_with_producer(limits, words("a"), ProducerHeaders { id, epoch, seq }, now())
    };
    let beyond = MAX_SAFE_INTEGER + 1;
    for (id_bytes, epoch, seq) in [
        (0, 0, 0),
        (MAX_PRODUCER_ID_BYTES + 1, 0, 0),
        (1, beyond, 0),
        (1, 0, beyond),
    ] {
        assert!(matches!(append(id_bytes, epoch, seq), Err(AppendError::Fault(_))));
    }
    let appended = append(MAX_PRODUCER_ID_BYTES, MAX_SAFE_INTEGER, 0).unwrap();
    assert_eq!(appended.next_offset, offset(1));
}

fn check_wrong_wall_clock(store: &dyn Storage) {
    let dated = &name("dated");
    let mut config = config();
    config.lifetime = Lifetime::ExpiresAt(BEGIN.plus_seconds(60));
    store
        .create_stream_with_data(dated, config.clone(), message("kept"), now())
        .unwrap();
    let ahead = Moment {
        wall: BEGIN.plus_seconds(120),
        ..now()
    };
    assert_eq!(store.create_stream(dated, config, ahead).unwrap().status, AlreadyExists);
    assert_eq!(texts(&store.read(dated, at(0), ALL, now()).unwrap().value), ["kept"]);
}

fn check_subscribe(store: &Notifying<impl Backend>) {
    let live = &name("live");
    assert!(store.subscribe(live, now()).unwrap().is_none());
    store.create_stream(live, config(), now()).unwrap();
    let mut changes = store.subscribe(live, now()).unwrap().unwrap();
    store.append(&name("fork"), words("other"), now()).unwrap();
    assert_eq!(changes.try_recv(), Err(TryRecvError::Empty));
    store.append(live, words("a"), now()).unwrap();
    assert_eq!(changes.try_recv(), Ok(()));
    store.close_stream(live, now()).unwrap();
    assert_eq!(changes.try_recv(), Ok(()));
    store.delete(live, now()).unwrap();
    assert_eq!(changes.try_recv(), Err(TryRecvError::Closed));
}
