//! What a program gets from the library, with every backend.

use std::error::Error;
use std::path::Path;

use weir_protocol::Append;
use weir_storage::backends::Limited;
use weir_storage::contract::Queries as _;
use weir_storage::prelude::*;
use weir_storage::{MemoryStorage, RedbOptions, RedbStorage, command};

use crate::support::{content_type, name};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";

fn locations(dir: &Path) -> [Location; 3] {
    [
        Location::Memory,
        Location::File(dir.join("file")),
        Location::Redb(dir.join("redb")),
    ]
}

fn with_each(limits: Limits, test: impl Fn(&dyn Storage)) {
    let dir = tempfile::tempdir().unwrap();
    for location in locations(dir.path()) {
        test(&*location.open(limits).unwrap());
    }
}

fn after(seconds: u64) -> Moment {
    Timestamp::from_millis(1_800_000_000_000).plus_seconds(seconds).into()
}

fn config(media_type: &str, lifetime: Lifetime) -> StreamConfig {
    let mut config = StreamConfig::new(content_type(media_type));
    config.lifetime = lifetime;
    config
}

fn create(storage: &dyn Storage, stream: &str, media_type: &str, lifetime: Lifetime) {
    storage
        .create_stream(&name(stream), config(media_type, lifetime), after(0))
        .unwrap();
}

fn messages(media_type: &str, texts: &[&str]) -> Messages {
    Messages::of(content_type(media_type), texts).unwrap()
}

fn append(storage: &dyn Storage, stream: &str, texts: &[&str]) -> Result<u64, AppendError> {
    let end = storage.batch_append(&name(stream), messages(TEXT, texts), after(0))?;
    Ok(end.position())
}

fn read(storage: &dyn Storage, stream: &str, now: Moment) -> Vec<bytes::Bytes> {
    let read = storage.read(&name(stream), ReadFrom::Start, 1 << 20, now).unwrap();
    read.messages().collect()
}

fn producer(id: &str, seq: u64) -> ProducerHeaders {
    ProducerHeaders {
        id: id.into(),
        epoch: 0,
        seq,
    }
}

fn beyond(prefix: &str, limit: u64) -> Fault {
    Fault::QuotaExceeded {
        prefix: prefix.to_owned(),
        limit,
        unit: "bytes",
    }
}

#[test]
fn first_program() -> Result<(), Box<dyn Error>> {
    let storage = Location::Memory.open(Limits::default())?;
    let name = StreamName::new("chat/1")?;
    let text = ContentType::parse("text/plain")?;
    storage.create_stream(&name, StreamConfig::new(text.clone()), Moment::now())?;
    storage.batch_append(&name, Messages::of(text, ["hello", "world"])?, Moment::now())?;
    let read = storage.read(&name, ReadFrom::Start, 1 << 20, Moment::now())?;
    assert!(read.messages().eq(["hello", "world"]));
    Ok(())
}

#[test]
fn front_page_has_the_first_program() {
    let page = include_str!("../lib.rs").split("```").nth(1).unwrap();
    let lines = page.lines().filter_map(|line| line.strip_prefix("//! "));
    let shown = Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')));
    assert_eq!(shown.len(), 8);
    assert!(include_str!("library.rs").contains(&shown[1..].join("\n    ")));
}

#[test]
fn manual_quotes_the_tested_programs() {
    let squeezed = |code: &str| Vec::from_iter(code.split_whitespace()).join(" ");
    let programs = [
        include_str!("library.rs"),
        include_str!("example.rs"),
        include_str!("example_backend.rs"),
    ]
    .map(squeezed);
    let blocks = Vec::from_iter(include_str!("../../docs/library.md").split("```rust").skip(1));
    assert!(!blocks.is_empty());
    for block in blocks {
        let (code, _) = block.split_once("```").unwrap();
        assert!(
            programs.iter().any(|program| program.contains(&squeezed(code))),
            "{code}"
        );
    }
}

#[test]
fn limits_refuse_a_write_whole_and_return_what_a_delete_frees() {
    with_each(Limits::new(10, 6), |storage| {
        create(storage, "a", TEXT, Lifetime::Forever);
        create(storage, "b", TEXT, Lifetime::Forever);
        assert_eq!(append(storage, "a", &["1234", "567"]), Err(beyond("a", 6).into()));
        assert_eq!(append(storage, "a", &["1234", "56"]), Ok(6));
        assert_eq!(append(storage, "b", &["123", "45"]), Err(beyond("/", 10).into()));
        assert_eq!(append(storage, "b", &["1234567"]), Err(beyond("/", 10).into()));
        let data = messages(TEXT, &["12345"]).payload;
        let created = storage.create_stream_with_data(&name("c"), config(TEXT, Lifetime::Forever), data, after(0));
        assert_eq!(created, Err(beyond("/", 10).into()));
        assert_eq!(storage.exists(&name("c"), after(0)), Ok(false));

        let source = ForkRequest {
            source: name("a"),
            offset: None,
            sub_offset: 0,
        };
        storage
            .create_fork(&name("fork"), source, StreamConfig::default(), after(0))
            .unwrap();
        storage.delete(&name("a"), after(0)).unwrap();
        assert_eq!(append(storage, "b", &["12345"]), Err(beyond("/", 10).into()));
        storage.delete(&name("fork"), after(0)).unwrap();
        assert_eq!(append(storage, "b", &["12345"]), Ok(5));
    });
}

#[test]
fn full_stream_takes_a_repetition_and_a_close_and_a_refusal_uses_no_number() {
    with_each(Limits::new(100, 3), |storage| {
        create(storage, "a", TEXT, Lifetime::Forever);
        let write = |text: &str| {
            let mut messages = messages(TEXT, &[text]);
            messages.stream_seq = Some(StreamSeq::new("1").unwrap());
            let appended = storage.append_with_producer(&name("a"), messages, producer("p", 0), after(0))?;
            Ok::<_, AppendError>(appended.producer.unwrap().duplicate)
        };
        assert_eq!(
            [write("1234"), write("123"), write("123")],
            [Err(beyond("a", 3).into()), Ok(false), Ok(true)]
        );
        assert_eq!(storage.close_stream(&name("a"), after(0)), Ok(()));
    });
}

#[test]
fn expired_stream_takes_no_room() {
    with_each(Limits::new(4, 4), |storage| {
        create(storage, "brief", TEXT, Lifetime::Ttl(10));
        create(storage, "lasting", TEXT, Lifetime::Forever);
        append(storage, "brief", &["1234"]).unwrap();
        let write = |now| storage.append(&name("lasting"), messages(TEXT, &["1"]), now);
        assert_eq!(
            [write(after(9)), write(after(10))],
            [Err(beyond("/", 4).into()), Ok(Offset::ZERO)]
        );
    });
}

#[test]
fn limits_and_renewals_hold_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for location in &locations(dir.path())[1..] {
        let storage = location.clone().open(Limits::default()).unwrap();
        create(&*storage, "a", TEXT, Lifetime::Ttl(10));
        append(&*storage, "a", &["1234"]).unwrap();
        read(&*storage, "a", after(8));
        drop(storage);
        let storage = location.clone().open(Limits::new(3, 100)).unwrap();
        assert_eq!(append(&*storage, "a", &["5"]), Err(beyond("/", 3).into()));
        assert_eq!(read(&*storage, "a", after(12)), ["1234"]);
    }
}

#[test]
fn read_renews_a_ttl_but_head_does_not() {
    with_each(Limits::default(), |storage| {
        create(storage, "a", TEXT, Lifetime::Ttl(10));
        let read = storage.read(&name("a"), ReadFrom::Now, 1, after(8)).unwrap();
        assert_eq!(read.ttl_deadline, Some(after(18).wall));
        assert_eq!(storage.head(&name("a"), after(12)).unwrap().created_at(), after(0).wall);
        assert_eq!(storage.exists(&name("a"), after(18)), Ok(false));
    });
}

#[test]
fn expired_stream_is_not_confirmed_and_is_listed_only_on_request() {
    with_each(Limits::default(), |storage| {
        let lifetime = Lifetime::ExpiresAt(after(10).wall);
        create(storage, "a", TEXT, lifetime);
        append(storage, "a", &["1"]).unwrap();
        let count = |with_expired| {
            let request = ListRequest {
                prefix: String::new(),
                after: None,
                limit: 10,
                with_expired,
            };
            storage.list_streams(&request, after(20)).unwrap().streams.len()
        };
        assert_eq!([count(false), count(true)], [0, 1]);
        let again = storage
            .create_stream(&name("a"), config(TEXT, lifetime), after(20))
            .unwrap();
        assert_eq!(
            (again.status, again.next_offset),
            (CreateStreamResult::Created, Offset::ZERO)
        );
    });
}

#[test]
fn mistakes_are_refused_as_the_server_does_and_change_nothing() {
    with_each(Limits::default(), |storage| {
        create(storage, "text", TEXT, Lifetime::Forever);
        create(storage, "json", JSON, Lifetime::Forever);
        let write =
            |stream, messages, id| storage.append_with_producer(&name(stream), messages, producer(id, 0), after(0));
        let empty = |media_type| Messages::new(content_type(media_type), Payload::empty());
        assert_eq!(
            write("text", empty("image/png"), "p"),
            Err(AppendError::ContentTypeMismatch(content_type(TEXT)))
        );
        assert_eq!(write("missing", empty(TEXT), "p"), Err(AppendError::NotFound));
        let too_deep = "[".repeat(501) + &"]".repeat(501);
        for refused in [
            write("text", empty(TEXT), "p"),
            write("text", messages(TEXT, &["a"]), ""),
            write("json", messages(JSON, &["1", "{"]), "p"),
            write("json", messages(JSON, &["1,2"]), "p"),
            write("json", messages(JSON, &[&too_deep]), "p"),
        ] {
            assert!(
                matches!(refused, Err(AppendError::Fault(Fault::Unsupported(_)))),
                "{refused:?}"
            );
        }
        for (stream, media_type) in [("text", TEXT), ("json", JSON)] {
            write(stream, messages(media_type, &["1"]), "p").unwrap();
            assert_eq!(read(storage, stream, after(0)), ["1"]);
        }

        let never = config(TEXT, Lifetime::ExpiresAt(Timestamp::from_millis(1 << 63)));
        let source = ForkRequest {
            source: name("text"),
            offset: None,
            sub_offset: 1,
        };
        for refused in [
            storage.create_stream(&name("new"), never, after(0)),
            storage.create_fork(&name("new"), source, StreamConfig::default(), after(0)),
        ] {
            assert!(
                matches!(refused, Err(CreateError::Fault(Fault::Unsupported(_)))),
                "{refused:?}"
            );
        }
    });
}

#[test]
fn json_message_is_stored_as_one_value() {
    with_each(Limits::default(), |storage| {
        create(storage, "a", JSON, Lifetime::Forever);
        let append = |text| storage.append(&name("a"), messages(JSON, &[text]), after(0)).unwrap();
        assert_eq!(
            [r#"{"n":1}"#, " [1,2]\n", "3,"].map(append).map(Offset::position),
            [0, 8, 14]
        );
        assert_eq!(read(storage, "a", after(0)), [r#"{"n":1}"#, "[1,2]", "3"]);
    });
}

#[test]
fn json_that_an_earlier_release_has_stored_unframed_is_read_whole() {
    let storage = MemoryStorage::new();
    create(&storage, "a", JSON, Lifetime::Forever);
    let append = Append {
        content_type: Some(content_type(JSON)),
        payload: Payload::single("1250".into()).unwrap(),
        ..Append::close()
    };
    let batch = command::Batch::of([command::Append::new(name("a"), append)], after(0));
    storage.apply(batch).unwrap();
    assert_eq!(read(&storage, "a", after(0)), ["1250"]);
    let inside = ReadFrom::At(Offset::new(2).unwrap());
    assert!(storage.read(&name("a"), inside, 0, after(0)).is_err());
}

#[test]
fn name_is_free_once_its_forks_are_gone() {
    let fork = |storage: &dyn Storage, stream: &str, source: &str, lifetime| {
        let source = ForkRequest {
            source: name(source),
            offset: None,
            sub_offset: 0,
        };
        let created = storage.create_fork(&name(stream), source, config(TEXT, lifetime), after(0));
        created.unwrap();
    };
    let create_again = |storage: &dyn Storage| {
        let created = storage.create_stream(&name("0"), config(TEXT, Lifetime::Forever), after(10));
        assert_eq!(created.unwrap().status, CreateStreamResult::Created);
    };
    with_each(Limits::default(), |storage| {
        create(storage, "0", TEXT, Lifetime::Forever);
        fork(storage, "1", "0", Lifetime::Ttl(10));
        storage.delete(&name("0"), after(0)).unwrap();
        create_again(storage);
    });

    // One command removes only a part of this chain.
    let storage = MemoryStorage::new();
    let chain = Vec::from_iter((0..2500).map(|number| number.to_string()));
    create(&storage, "0", TEXT, Lifetime::Forever);
    for pair in chain.windows(2) {
        fork(&storage, &pair[1], &pair[0], Lifetime::Forever);
    }
    for stream in &chain {
        storage.delete(&name(stream), after(0)).unwrap();
    }
    create_again(&storage);
}

#[test]
fn any_location_has_subscribe() {
    for limits in [Limits::default(), Limits::new(10, 10)] {
        with_each(limits, |storage| {
            create(storage, "a", TEXT, Lifetime::Ttl(10));
            let mut changes = storage.subscribe(&name("a"), after(0)).unwrap().unwrap();
            read(storage, "a", after(1));
            assert!(changes.try_recv().is_err());
            append(storage, "a", &["1"]).unwrap();
            assert!(changes.try_recv().is_ok());
        });
    }
    assert!(MemoryStorage::new().subscribe(&name("a"), after(0)).is_err());
}

#[test]
fn delete_leaves_no_space_to_free() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Location::File(dir.path().to_owned()).open(Limits::default()).unwrap();
    create(&*storage, "a", TEXT, Lifetime::Forever);
    append(&*storage, "a", &["1"]).unwrap();
    storage.delete(&name("a"), after(0)).unwrap();
    for folder in ["streams", "trash"] {
        assert_eq!(
            std::fs::read_dir(dir.path().join(folder)).unwrap().count(),
            0,
            "{folder}"
        );
    }
}

#[test]
fn create_frees_the_space_of_the_expired_stream_that_it_replaces() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Location::File(dir.path().to_owned()).open(Limits::default()).unwrap();
    for second in [0, 10] {
        let created = storage.create_stream(&name("a"), config(TEXT, Lifetime::Ttl(10)), after(second));
        assert_eq!(created.unwrap().status, CreateStreamResult::Created);
    }
    let files = ["streams", "trash"].map(|folder| std::fs::read_dir(dir.path().join(folder)).unwrap().count());
    assert_eq!(files, [1, 0]);
}

#[test]
fn create_with_a_wrong_time_removes_no_other_stream() {
    with_each(Limits::default(), |storage| {
        create(storage, "a", TEXT, Lifetime::Ttl(10));
        let created = storage.create_stream(&name("b"), config(TEXT, Lifetime::Forever), after(86_400));
        created.unwrap();
        assert!(storage.head(&name("a"), after(1)).is_ok());
    });
}

#[test]
fn open_creates_missing_directories() {
    for index in 1..3 {
        let dir = tempfile::tempdir().unwrap();
        let location = locations(&dir.path().join("missing"))[index].clone();
        location.open(Limits::default()).unwrap();
    }
}

#[test]
fn failed_open_names_its_path() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for location in &locations(file.path())[1..] {
        let error = location.clone().open(Limits::default()).err().unwrap().to_string();
        assert!(error.contains(file.path().to_str().unwrap()), "{error}");
    }
}

#[test]
fn counts_return_to_zero() {
    let dir = tempfile::tempdir().unwrap();
    let options = RedbOptions {
        path: dir.path().join("redb"),
        cache_bytes: 1 << 20,
        waits_for_space: false,
    };
    let limited = Limited::new(RedbStorage::open(&options).unwrap(), Limits::default()).unwrap();
    let memory = MemoryStorage::new();
    let stores: [&dyn Storage; 2] = [&limited, &memory];
    for storage in stores {
        create(storage, "a", TEXT, Lifetime::Forever);
        storage
            .append_with_producer(&name("a"), messages(TEXT, &["123"]), producer("p", 0), after(0))
            .unwrap();
    }
    let (total_bytes, memory_bytes) = (limited.total_bytes(), memory.streams_in_memory_bytes());
    append(&memory, "a", &[&"x".repeat(100_000)]).unwrap();
    assert!(memory.streams_in_memory_bytes() > memory_bytes + 100_000);
    for storage in stores {
        storage.delete(&name("a"), after(0)).unwrap();
    }
    assert_eq!([total_bytes, limited.total_bytes()], [3, 0]);
    assert!(memory.streams_in_memory_bytes() < 1000);
}
