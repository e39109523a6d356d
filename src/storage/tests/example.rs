//! The three backends as a library. A program needs only the crate `weir-storage`.

use std::error::Error;

use weir_storage::prelude::*;

#[test]
fn backends_are_interchangeable() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let file = Location::File(dir.path().join("streams"));
    let redb = Location::Redb(dir.path().join("streams.redb"));
    for location in [Location::Memory, file, redb] {
        let storage = location.open(Limits::new(1 << 30, 1 << 20))?;
        write_and_read(&*storage)?;
        subscribe_to_a_producer(&*storage)?;
    }
    Ok(())
}

fn write_and_read(storage: &dyn Storage) -> Result<(), Box<dyn Error>> {
    // A store reads no clock: each call gets the time.
    let now = Moment::now();
    let name = StreamName::new("chat/1")?;
    let text = ContentType::parse("text/plain")?;
    let message = |words: &str| Messages::of(text.clone(), [words]);

    storage.create_stream(&name, StreamConfig::new(text.clone()), now)?;
    storage.append(&name, message("hello")?, now)?;
    let second = storage.append(&name, message("world")?, now)?;
    storage.close_stream(&name, now)?;

    // A reader resumes at any offset that it was given. It has everything so far `at_tail`, and for good `at_end`.
    let rest = storage.read(&name, ReadFrom::At(second), 1 << 20, now)?;
    assert!(rest.at_tail && rest.at_end());
    assert!(rest.messages().eq(["world"]));

    // A fork shares the messages before its offset, and outlives its source.
    let fork = StreamName::new("chat/2")?;
    let source = ForkRequest {
        source: name.clone(),
        offset: Some(second),
        sub_offset: 0,
    };
    storage.create_fork(&fork, source, StreamConfig::default(), now)?;
    storage.append(&fork, message("again")?, now)?;
    storage.delete(&name, now)?;
    let all = storage.read(&fork, ReadFrom::Start, 1 << 20, now)?;
    assert!(all.messages().eq(["hello", "again"]));

    // Each message of a JSON stream is one JSON value.
    let events = StreamName::new("events")?;
    let json = ContentType::parse("application/json")?;
    storage.create_stream(&events, StreamConfig::new(json.clone()), now)?;
    let two_in_one = Messages::of(json.clone(), ["1,2,"])?;
    assert!(storage.append(&events, two_in_one, now).is_err());
    storage.batch_append(&events, Messages::of(json, ["12", "[3]"])?, now)?;
    let all = storage.read(&events, ReadFrom::Start, 1 << 20, now)?;
    assert!(all.messages().eq(["12", "[3]"]));

    // Expired streams are hidden at once, but keep their space until this is called.
    storage.cleanup_expired_streams(now)?;
    Ok(())
}

fn subscribe_to_a_producer(storage: &dyn Storage) -> Result<(), Box<dyn Error>> {
    let now = Moment::now();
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
        storage.append_with_producer(&name, Messages::of(text.clone(), ["one book"])?, producer, now)?;
    }

    // A notification carries no data: the subscriber reads on from its offset.
    changes.try_recv()?;
    let all = storage.read(&name, ReadFrom::Start, 1 << 20, now)?;
    assert!(all.messages().eq(["one book"]));
    Ok(())
}
