//! What a store records about its bucket: the location, lineages, and lost extents with their readers and their repair.

use bytes::Bytes;
use weir_protocol::{Fault, ReadError, ReadFrom};
use weir_storage::RulesVersion;
use weir_storage::command::{Refusal, Reply};
use weir_storage::features::tier::{self, BucketState, Extent, Salvage};

use crate::commands;
use crate::support::*;
use crate::tier::{LOCATION, Tiered, with_text};

/// Messages of this size do not end where blocks do.
const MESSAGE_BYTES: u64 = 300_000;

fn bucket(tiered: &Tiered) -> BucketState {
    tier::bucket_state(&**tiered.store.storage()).unwrap()
}

fn version(number: u32) -> RulesVersion {
    RulesVersion::new(number).unwrap()
}

fn numbered(number: u64) -> String {
    (number % 10).to_string().repeat(MESSAGE_BYTES as usize)
}

/// The stream `a` with 16 messages, in rows. `per_batch` decides where these are cut.
fn with_messages(rules: RulesVersion, per_batch: usize) -> Tiered {
    let mut tiered = Tiered::new(rules);
    tiered.apply(commands::create(name("a"), text_stream()));
    for batch in Vec::from_iter(0..16).chunks(per_batch) {
        let appends = batch
            .iter()
            .map(|number| commands::append(name("a"), text(&numbered(*number))));
        tiered.store.apply(appends.collect());
    }
    tiered
}

/// Flips a bit in the blocks of these extents, and records them as lost.
fn lose(tiered: &mut Tiered, extents: &[Extent]) {
    for extent in extents {
        let mut data = tiered.bucket[&extent.object].to_vec();
        data[extent.range().end as usize - 1] ^= 1;
        tiered.bucket.insert(extent.object, data.into());
    }
    tiered.update(|update| update.lost = extents.to_vec());
}

/// The start of the lost data and the position to resume at, as a failed read reports them.
fn damage(tiered: &Tiered, stream: &str, from: u64) -> (u64, u64) {
    match tiered.read(&name(stream), at(from), ALL) {
        Err(ReadError::Fault(Fault::Damaged { from, resume, .. })) => {
            (from.unwrap().position(), resume.unwrap().position())
        }
        other => panic!("{:?}", other.map(|result| result.next_offset)),
    }
}

/// The lost streams, whether each is deleted, its ranges and its forks.
fn report(tiered: &Tiered) -> Vec<String> {
    let streams = tiered
        .store
        .replica()
        .scan(|view| tier::scan_lost(view, None))
        .unwrap()
        .streams
        .into_iter();
    let line = |lost: tier::LostStream| {
        let forks = Vec::from_iter(lost.forks.iter().map(|fork| fork.as_str()));
        format!("{} {} {:?} {forks:?}", lost.name, lost.is_deleted, lost.ranges)
    };
    streams.map(line).collect()
}

#[test]
fn version_5_records_no_bucket_state() {
    let mut tiered = with_messages(version(5), 1);
    tiered.offload();
    assert_eq!(
        tiered.apply(tier::Update::default()),
        Reply::Refused(Refusal::Unsupported)
    );
    assert_eq!(bucket(&tiered), BucketState::default());
    assert!(tiered.bucket.values().all(|object| object.starts_with(b"weirtier\x01")));
}

/// Objects and checksums outlive releases, and a repair builds blocks again that an earlier release has cut.
#[test]
fn object_format_is_unchanged() {
    let mut tiered = with_text(&[("a", "hello")]);
    tiered.offload();
    let (id, object) = tiered.bucket.first_key_value().unwrap();
    let block = b"\x08\0\0\0\0\x01\x05hello";
    let place = [1_u64.to_be_bytes(), 0_u64.to_be_bytes()].concat();
    let numbers = [5, 49, 12, crc32c::crc32c(&[&place[..], block].concat())]
        .map(u32::to_le_bytes)
        .concat();
    let index = [&b"weirtier\x02\x01\0\0\0"[..], &1_u64.to_le_bytes(), &[0; 8], &numbers].concat();
    assert_eq!(
        object[..],
        [&index[..], &crc32c::crc32c(&index).to_le_bytes(), block].concat()
    );
    assert_eq!(tier::index_bytes(&object[..tier::HEADER_BYTES as usize]), Some(49));
    assert_eq!(tier::read_index(*id, &object[..49]), Some(tiered.extents()));
    for byte in 0..49 {
        let mut damaged = object.to_vec();
        damaged[byte] ^= 4;
        assert_eq!(tier::read_index(*id, &damaged), None, "byte {byte}");
    }

    let mut tiered = with_messages(version(6), 1);
    tiered.offload();
    let first = tiered.extents()[0];
    assert_eq!((first.end, first.checksum), (1_161_590, 2_797_230_651));
}

#[test]
fn index_does_not_make_object_of_tiny_blocks_sparse() {
    let names = Vec::from_iter((0..100).map(|number| format!("s{number}")));
    let mut tiered = with_text(&Vec::from_iter(names.iter().map(|name| (name.as_str(), "x"))));
    tiered.offload();
    let is_sparse = |tiered: &Tiered| tier::repack_queue(&**tiered.store.storage(), 1).unwrap()[0].is_sparse();
    for (number, stream) in names.iter().enumerate().take(60) {
        assert_eq!(is_sparse(&tiered), number >= 50, "{number} are deleted");
        tiered.apply(commands::delete(name(stream)));
        tiered.collect(10);
    }
}

#[test]
fn location_is_recorded_while_objects_exist() {
    let mut tiered = with_text(&[("a", "first")]);
    tiered.offload();
    assert_eq!(bucket(&tiered).location, LOCATION);

    tiered.apply(commands::create(name("b"), text_stream().with(message("second"))));
    let (publish, extents) = (tiered.upload(1000), tiered.extents());
    tiered.update(|update| (update.location, update.publish, update.lost) = ("s3://typo".into(), publish, extents));
    assert_eq!((tiered.state().objects, bucket(&tiered).lost_bytes), (1, 0));
    assert_eq!(tiered.store.texts("b"), ["second"]);

    tiered.update(|update| (update.location, update.relocate) = ("s3://new".into(), true));
    assert_eq!(bucket(&tiered).location, "s3://new");
    tiered.apply(commands::delete(name("a")));
    tiered.collect(10);
    assert_eq!(bucket(&tiered), BucketState::default());
}

#[test]
fn new_lineage_fences_uploads_and_survives_fences() {
    let mut tiered = with_text(&[("a", "first")]);
    let publish = tiered.upload(1000);
    tiered.update(|update| (update.begin_lineage, update.publish) = (Some(7), publish));
    tiered.command(|command| command.fence = true);
    let epoch = tiered.state().epoch;
    assert_eq!(
        (
            tiered.state().objects,
            tiered.state().lineage(),
            bucket(&tiered).is_shared
        ),
        (0, 7, true)
    );
    // A repetition must not open an epoch again that a sweep has relied on.
    tiered.update(|update| update.begin_lineage = Some(7));
    assert_eq!(tiered.state().epoch, epoch);
    tiered.offload();
    assert_eq!(tiered.extents()[0].object.lineage(), 7);
}

#[test]
fn read_of_lost_extent_reports_next_intact_message() {
    let mut tiered = with_messages(version(6), 1);
    tiered.offload();
    let (extents, tail) = (tiered.extents(), 16 * MESSAGE_BYTES);
    let next_message = |position: u64| position.next_multiple_of(MESSAGE_BYTES);
    let inside = extents[1].start + 10;
    tiered.apply(commands::create_resolved(
        name("fork"),
        fork("a", Some(inside), 0),
        weir_storage::ResolvedOrigin::Boundary(weir_storage::Boundary {
            source_id: extents[0].stream_id,
            base: offset(inside),
        }),
    ));
    tiered.apply(commands::append(name("fork"), text("own")));
    tiered.apply(commands::create(name("intact-fork"), fork("a", Some(0), 0)));

    // A record alone fails no read.
    tiered.update(|update| update.lost = extents.clone());
    assert_eq!(texts(&tiered.read(&name("a"), ReadFrom::Start, ALL).unwrap()).len(), 16);
    tiered.update(|update| update.found = extents.clone());
    assert_eq!((bucket(&tiered).lost_bytes, report(&tiered)), (0, vec![]));

    lose(&mut tiered, &extents[1..2]);
    let (from, until) = (extents[1].start, extents[1].end);
    assert_ne!(next_message(until), until);
    assert_eq!(damage(&tiered, "a", 0), (from, next_message(until)));
    let rest = tiered.read(&name("a"), at(next_message(until)), ALL).unwrap();
    assert!(texts(&rest) == Vec::from_iter((next_message(until) / MESSAGE_BYTES..16).map(numbered)));
    assert_eq!(damage(&tiered, "fork", 0), (from, inside));
    assert_eq!(report(&tiered), [format!("a false [{from}..{until}] [\"fork\"]")]);

    lose(&mut tiered, &extents[2..]);
    assert_eq!(damage(&tiered, "a", 0), (from, tail));
    tiered.apply(commands::append(name("a"), text("local")));
    assert_eq!(damage(&tiered, "a", from + 1), (from + 1, tail));
    assert_eq!(tiered.store.storage().damage(), None, "the store itself is intact");
}

#[test]
fn trim_and_delete_clear_lost_extents() {
    let mut tiered = with_messages(version(6), 1);
    tiered.apply(commands::create(name("b"), text_stream().with(message("neighbour"))));
    tiered.offload();
    let extents = tiered.extents();
    let queued = |tiered: &Tiered| tier::rewrite_queue(&**tiered.store.storage(), 9).unwrap().len();
    assert_eq!(queued(&tiered), 0);
    lose(&mut tiered, &extents[..2]);
    assert_eq!((bucket(&tiered).lost_bytes, queued(&tiered)), (extents[1].end, 1));

    tiered.apply(commands::trim(name("a"), offset(extents[1].start + 5)));
    assert_eq!(
        report(&tiered),
        [format!("a false [{}..{}] []", extents[1].start + 5, extents[1].end)]
    );
    tiered.collect(100);
    assert_eq!(bucket(&tiered).lost_bytes, extents[1].end - extents[1].start);
    tiered.apply(commands::delete(name("a")));
    assert_eq!(report(&tiered), [""; 0]);
    tiered.collect(100);
    assert_eq!((bucket(&tiered).lost_bytes, queued(&tiered)), (0, 1));

    // An object with nothing but lost extents is in no queue, where it would hold up others.
    let rest = tiered.extents();
    lose(&mut tiered, &rest);
    assert_eq!(
        (
            queued(&tiered),
            tier::repack_queue(&**tiered.store.storage(), 9).unwrap()
        ),
        (0, vec![])
    );
    tiered.apply(commands::delete(name("b")));
    tiered.collect(100);
    assert_eq!(tiered.store.storage().entries("T", "U", 10).unwrap(), []);
}

fn export(tiered: &Tiered) -> Bytes {
    let export = tiered.store.replica().export().unwrap();
    export.piece(&Bytes::new(), usize::MAX).unwrap().0
}

#[test]
fn salvage_rebuilds_from_differently_cut_rows_and_objects() {
    // The backups have the stream as rows, half in an object of either format, and with other content.
    let half_tiered = |rules| {
        let mut source = with_messages(rules, 5);
        let publish = source.upload(433);
        source.publish(publish);
        source
    };
    let mut other = Tiered::new(version(6));
    other.apply(commands::create(
        name("a"),
        text_stream().with(message(&"x".repeat(5_000_000))),
    ));
    for (source, has_it) in [
        (with_messages(version(6), 16), true),
        (half_tiered(version(5)), true),
        (half_tiered(version(6)), true),
        (other, false),
    ] {
        let mut tiered = with_messages(version(6), 1);
        tiered.offload();
        let extents = tiered.extents();
        lose(&mut tiered, &extents);
        // A repair is possible during a recall, which it unblocks.
        tiered.command(|command| command.set_recalls = Some(true));
        let mut salvage = Salvage::new(tier::lost_extents(&**tiered.store.storage(), (0, 0), 99).unwrap());
        salvage.offer_chunk(&export(&source)).unwrap();
        source
            .bucket
            .iter()
            .for_each(|(id, object)| salvage.offer_object(*id, object));
        assert_eq!((salvage.is_complete(), salvage.found_bytes() > 0), (has_it, has_it));
        tiered.put_back(&mut salvage);
        assert_eq!(report(&tiered).is_empty(), has_it);
        if has_it {
            let all = tiered.read(&name("a"), ReadFrom::Start, ALL).unwrap();
            assert!(texts(&all) == Vec::from_iter((0..16).map(numbered)));
        }
    }
}

#[test]
fn salvage_finds_blocks_without_usable_index() {
    // Equal sizes, so that only the checksums distinguish the blocks.
    let names = Vec::from_iter((100..400).map(|number| format!("s{number}")));
    // The second is the count of entries, and the third in an entry.
    for (rules, flipped) in [(5, None), (6, Some(9)), (6, Some(30))] {
        let mut tiered = with_messages(version(rules), 1);
        for stream in &names {
            tiered.apply(commands::create(name(stream), text_stream().with(message(stream))));
        }
        tiered.offload();
        let mut object = tiered.bucket.values().next().unwrap().to_vec();
        if let Some(byte) = flipped {
            object[byte] ^= 1;
        }
        let mut salvage = Salvage::new(tiered.extents());
        salvage.offer_object(tier::ObjectId::default(), &object.clone().into());
        assert_eq!(salvage.found_bytes(), 0);
        salvage.offer_unindexed(&object.into());
        assert!(salvage.is_complete(), "version {rules}, {flipped:?}");
        tiered.put_back(&mut salvage);
        assert_eq!(tiered.extents()[0].object.random, 2);
        for stream in &names {
            assert_eq!(
                texts(&tiered.read(&name(stream), ReadFrom::Start, ALL).unwrap()),
                [stream.as_str()]
            );
        }
    }
}
