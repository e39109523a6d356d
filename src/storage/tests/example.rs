//! The three backends as a library. A program needs the crates `weir-storage` and `weir-protocol`.
//!
//! Import the trait from `contract`. `weir_storage::Storage` is an adapter for older programs.

use std::error::Error;

use weir_protocol::{ContentType, ForkRequest, Payload, ProducerHeaders, ReadFrom, StreamName, Timestamp, json};
use weir_storage::backends::Notifying;
use weir_storage::contract::{Messages, Storage, StreamConfig};
use weir_storage::{FileOptions, FileStorage, MemoryStorage, Moment, RedbOptions, RedbStorage};

#[test]
fn backends_are_interchangeable() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let file = FileOptions {
        dir: dir.path().join("streams"),
    };
    let redb = RedbOptions {
        path: dir.path().join("streams.redb"),
        cache_bytes: 16 << 20,
        waits_for_space: false,
    };
    write_and_read(&MemoryStorage::new())?;
    write_and_read(&FileStorage::open(&file)?)?;
    write_and_read(&RedbStorage::open(&redb)?)
}

#[test]
fn subscriber_hears_of_a_write_that_is_stored_once() -> Result<(), Box<dyn Error>> {
    // The wrapper adds `subscribe` to any backend.
    let storage = Notifying::new(MemoryStorage::new());
    let now = Moment::from(Timestamp::from_millis(1_700_000_000_000));
    let name = StreamName::new("orders")?;
    let text = ContentType::parse("text/plain")?;
    storage.create_stream(&name, StreamConfig::new(text.clone()), now)?;
    let mut changes = storage.subscribe(&name, now)?.ok_or("no such stream")?;

    // A producer numbers its writes, so it may repeat one whose outcome it does not know.
    for _ in 0..2 {
        let producer = ProducerHeaders {
            id: "shop".into(),
            epoch: 0,
            seq: 0,
        };
        let payload = Payload::single("one book".into()).ok_or("too long")?;
        storage.append_with_producer(&name, Messages::new(text.clone(), payload), producer, now)?;
    }

    // A notification carries no data: the subscriber reads on from its offset.
    changes.try_recv()?;
    let all = storage.read(&name, ReadFrom::Start, 1 << 20, now)?.value;
    assert_eq!(all.into_chunks().concat(), b"one book");
    Ok(())
}

fn write_and_read(storage: &dyn Storage) -> Result<(), Box<dyn Error>> {
    // A store reads no clock: each call gets the time.
    let now = Moment::from(Timestamp::from_millis(1_700_000_000_000));
    let name = StreamName::new("chat/1")?;
    let text = ContentType::parse("text/plain")?;
    let message = |words: &'static str| {
        let payload = Payload::single(words.into()).ok_or("too long");
        payload.map(|payload| Messages::new(text.clone(), payload))
    };

    storage.create_stream(&name, StreamConfig::new(text.clone()), now)?;
    storage.append(&name, message("hello")?, now)?;
    let second = storage.append(&name, message(" world")?, now)?;
    storage.close_stream(&name, now)?;

    // A reader resumes at any offset that it was given. It has everything so far `at_tail`, and for good `at_end`.
    let rest = storage.read(&name, ReadFrom::At(second), 1 << 20, now)?.value;
    assert!(rest.at_tail && rest.at_end());
    assert_eq!(rest.into_chunks().concat(), b" world");

    // A fork shares the messages before its offset, and outlives its source.
    let fork = StreamName::new("chat/2")?;
    let source = ForkRequest {
        source: name.clone(),
        offset: Some(second),
        sub_offset: 0,
    };
    storage.create_fork(&fork, source, StreamConfig::default(), now)?;
    storage.append(&fork, message(" again")?, now)?;
    storage.delete(&name, now)?;
    let all = storage.read(&fork, ReadFrom::Start, 1 << 20, now)?.value;
    assert_eq!(all.into_chunks().concat(), b"hello again");

    // A JSON stream takes only what `json::split` has checked, and `json::array` joins its messages again.
    let events = StreamName::new("events")?;
    let config = StreamConfig::new(ContentType::parse("application/json")?);
    let without_comma = Payload::single("12".into());
    let two_in_one = Payload::single("1,2,".into());
    for unchecked in [without_comma, two_in_one] {
        let refused = storage.create_stream_with_data(&events, config.clone(), unchecked.ok_or("too long")?, now);
        assert!(refused.is_err());
    }
    storage.create_stream_with_data(&events, config, json::split(&"[1, 2]".into())?, now)?;
    let all = storage.read(&events, ReadFrom::Start, 1 << 20, now)?.value;
    assert_eq!(json::array(all.into_chunks()).concat(), b"[1,2]");

    // The owner decides when the space is freed.
    while storage.maintain()? {}
    Ok(())
}
