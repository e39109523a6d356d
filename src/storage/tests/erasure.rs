//! Erasure removes dropped bytes from files, exports and objects, and keeps all other bytes.

use std::ops::Range;

use bytes::Bytes;
use weir_protocol::{Lifetime, ReadFrom};
use weir_storage::features::tier::{self, Block, ObjectId, Salvage};
use weir_storage::{Dropped, Erasure, RulesVersion, command};
use weir_subscription::{Action, Command, Create, Nothing};

use crate::commands;
use crate::support::*;
use crate::tier::{Tiered, with_text};

const GONE: &str = "<gone>";

fn has(data: &[u8], marker: &str) -> bool {
    String::from_utf8_lossy(data).contains(marker)
}

fn is_in_files(store: &Store, marker: &str) -> bool {
    store.files().iter().any(|(_, data)| has(data, marker))
}

/// Returns the result and the rewritten bytes. `meanwhile` runs after each step.
pub(crate) fn erase(store: &Store, erased: Dropped, mut meanwhile: impl FnMut()) -> (Dropped, u64) {
    let mut erasure = Erasure::after(erased);
    loop {
        store.storage().erase(&mut erasure).unwrap();
        if let Some(dropped) = erasure.result() {
            return (dropped, erasure.rewritten_bytes());
        }
        meanwhile();
        store.storage().checkpoint().unwrap();
    }
}

#[test]
fn erase_removes_deleted_trimmed_and_expired_bytes() {
    for kind in [Kind::File, Kind::Redb] {
        let mut store = Store::new(kind);
        store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
        // Small rows share pages with those that stay.
        for number in 0..60 {
            let text = if number % 3 == 0 { "<kept>" } else { GONE };
            store.created(&format!("s{number}"), text_stream().with(message(text)));
        }
        store.created("large", text_stream().with(message(&noise(3 << 20))));
        store.created("trimmed", text_stream().with(message(GONE)));
        store.append("trimmed", text("<rest>")).unwrap();
        store.created("expired", text_stream().with(message(GONE)).lasting(Lifetime::Ttl(1)));
        store.reopen();
        (0..60)
            .filter(|number| number % 3 > 0)
            .for_each(|number| store.delete(&format!("s{number}")).unwrap());
        store.apply(vec![commands::trim(name("trimmed"), offset(GONE.len() as u64))]);
        store.pass_seconds(10);
        store.storage().cleanup_expired_streams(store.at()).unwrap();
        assert!(is_in_files(&store, GONE));

        let mut appended = Vec::new();
        let (dropped, bytes) = erase(&store, Dropped::default(), || {
            appended.push(appended.len().to_string());
            let message = appended.last().unwrap();
            store.apply(
                ["s0", "s57"]
                    .map(|stream| commands::append(name(stream), text(message)))
                    .into(),
            );
        });
        assert!(!is_in_files(&store, GONE) && bytes > 0, "{kind:?}");
        store.created("new", text_stream().with(message(GONE)));
        assert_eq!(erase(&store, dropped, || {}), (dropped, 0), "nothing was dropped since");
        store.reopen();
        assert_healthy(&**store.storage());
        for stream in ["s0", "s57"] {
            assert_eq!(store.texts(stream), [&["<kept>".to_owned()], &appended[..]].concat());
        }
        assert_eq!(
            (store.texts("trimmed"), store.texts("large")[0].len()),
            (vec!["<rest>".to_owned()], 3 << 20)
        );

        store.delete("new").unwrap();
        erase(&store, dropped, || {});
        assert!(!is_in_files(&store, GONE), "{kind:?}");
    }
}

#[test]
fn erase_removes_deleted_subscription() {
    let command = |action| {
        command::Command::from(Command {
            key: GONE.to_owned(),
            action: Some(action),
            ..Command::default()
        })
    };
    for kind in [Kind::File, Kind::Redb] {
        for is_reopened in [false, true] {
            let mut store = Store::new(kind);
            store.apply(vec![
                commands::upgrade(RulesVersion::NEWEST),
                command(Action::Create(Create::default())),
            ]);
            let (dropped, _) = erase(&store, Dropped::default(), || {});
            assert!(is_in_files(&store, GONE));
            store.apply(vec![command(Action::Delete(Nothing {}))]);
            if is_reopened {
                store.reopen();
            }
            erase(&store, dropped, || {});
            assert!(!is_in_files(&store, GONE), "{kind:?}");
        }
    }
}

#[test]
fn abandoned_or_superseded_erasure_leaves_no_copy() {
    let store = Store::new(Kind::Redb);
    store.created("large", text_stream().with(message(&noise(3 << 20))));
    store.apply(past_streams().collect());
    store.storage().checkpoint().unwrap();
    for is_overtaken in [false, true] {
        let mut erasure = Erasure::default();
        while erasure.rewritten_bytes() == 0 {
            store.storage().erase(&mut erasure).unwrap();
        }
        assert_eq!(store.files().len(), 2);
        if is_overtaken {
            assert!(store.replica().rewrite().unwrap());
            store.storage().erase(&mut erasure).unwrap_err();
        }
        drop(erasure);
        assert_eq!((store.files().len(), store.texts("large")[0].len()), (1, 3 << 20));
    }
}

#[test]
fn export_omits_dropped_data() {
    let mut tiered = with_text(&[("a", GONE), ("deleted", GONE)]);
    tiered.apply(commands::append(name("deleted"), text("more").by(GONE, 0, 0)));
    tiered.apply(commands::append(name("a"), text("<rest>")));
    tiered.store.reopen();
    tiered.apply(commands::trim(name("a"), offset(GONE.len() as u64)));
    tiered.apply(commands::delete(name("deleted")));
    let export = tiered.store.replica().export().unwrap();
    let (chunk, _) = export.piece(&Bytes::new(), usize::MAX).unwrap();
    assert!(has(&chunk, "<rest>") && !has(&chunk, GONE));
}

fn is_in_objects(tiered: &Tiered, marker: &str) -> bool {
    tiered.bucket.iter().any(|(id, object)| {
        let extents = tier::read_index(*id, object).unwrap();
        (extents.iter()).any(|extent| has(Block::extract(extent, object, 0).unwrap().encoded(), marker))
    })
}

#[test]
fn cut_keeps_only_ranges_of_stream_and_fork() {
    let mut tiered = with_text(&[("a", "<forked>"), ("deleted", GONE), ("other", "<other>")]);
    tiered.apply(commands::create(name("fork"), fork("a", None, 0)));
    tiered.apply(commands::append(name("a"), text(GONE)));
    tiered.apply(commands::append(name("a"), text("<rest>")));
    tiered.offload();
    let (first, original) = tiered.bucket.clone().pop_first().unwrap();
    let dirty = |tiered: &Tiered| tier::objects_with_dead_blocks(&**tiered.store.storage()).unwrap();
    assert_eq!(dirty(&tiered), []);
    tiered.apply(commands::trim(name("a"), offset(14)));
    tiered.apply(commands::delete(name("deleted")));
    let cut = tiered
        .store
        .replica()
        .scan(|view| tier::scan_cuts(view, None, None))
        .unwrap()
        .cuts
        .remove(0);
    let recalled = Block::extract(&cut.extent, &original, 0)
        .unwrap()
        .masked(&cut.extent, &cut.kept);
    assert!(has(&recalled, "<forked>") && has(&recalled, "<rest>") && !has(&recalled, GONE));
    let publish = tiered.cut();
    tiered.publish(publish);
    tiered.collect(100);
    assert_eq!(dirty(&tiered), [first]);
    let mut successors = tier::published_with(&**tiered.store.storage(), first).unwrap();
    successors.retain(|extent| extent.object != first);
    assert_eq!(successors.len(), 2, "both pieces");
    tiered.repack(first);
    tiered.collect(100);
    assert!(dirty(&tiered).is_empty() && !is_in_objects(&tiered, GONE));
    assert_eq!(tiered.state().payload_bytes, 8 + 6 + 7);

    // A backup from before the cut repairs its pieces.
    let lost = tiered.extents();
    tiered.update(|update| update.lost.clone_from(&lost));
    tiered.bucket.clear();
    let mut salvage = Salvage::new(lost);
    salvage.offer_object(first, &original);
    tiered.put_back(&mut salvage);
    for (stream, expected) in [("a", "<rest>"), ("fork", "<forked>"), ("other", "<other>")] {
        assert_eq!(
            texts(&tiered.read(&name(stream), ReadFrom::Start, ALL).unwrap()),
            [expected]
        );
    }
}

#[test]
fn token_deltas_compress_fivefold_and_salvage_without_index() {
    let words = Vec::from_iter(include_str!("../contract/storage.rs").split_whitespace());
    let mut tiered = Tiered::new(RulesVersion::NEWEST);
    for (number, reply) in words.chunks_exact(300).enumerate() {
        let delta = |word| {
            format!(
                r#"{{"type":"text-delta","id":"msg_{number:08x}","delta":{:?}}}"#,
                format!(" {word}")
            )
        };
        let deltas = Vec::from_iter(reply.iter().map(delta));
        let stream = name(&format!("chat-{number}"));
        tiered.apply(commands::create(stream.clone(), json_stream()));
        tiered.apply(commands::append(
            stream,
            json(&Vec::from_iter(deltas.iter().map(String::as_str))),
        ));
    }
    tiered.offload();
    let state = tiered.state();
    assert!(
        state.payload_bytes > 5 * state.object_bytes && state.object_bytes > 0,
        "{state:?}"
    );

    let mut object = tiered.bucket.values().next().unwrap().to_vec();
    object[20] ^= 1;
    let mut salvage = Salvage::new(tiered.extents());
    salvage.offer_unindexed(&object.into());
    assert!(salvage.is_complete());
}

#[test]
fn gaps_between_block_pieces_are_lost_until_salvaged() {
    let mut tiered = with_text(&[("a", "<one>"), ("b", "<other>")]);
    for message in ["<two>", "<six>", "<ten>"] {
        tiered.apply(commands::append(name("a"), text(message)));
    }
    tiered.offload();
    let (whole, other) = (tiered.extents()[0], tiered.extents()[1]);
    let block = [Block::extract(&whole, &tiered.bucket[&whole.object], 0).unwrap()];
    let find = |tiered: &mut Tiered, extent, part: Range<u64>| {
        let mut page = tiered
            .store
            .replica()
            .scan(|view| tier::scan_cuts(view, None, Some(&[extent])))
            .unwrap();
        page.cuts[0].kept = vec![part];
        let mut pack = tiered.new_pack();
        pack.add_cut(&page.cuts[0], &block);
        let publish = tiered.put(pack);
        tiered.publish(publish);
    };
    let lost = |tiered: &Tiered| tier::lost_extents(&**tiered.store.storage(), (0, 0), 9).unwrap();
    let bounds = |tiered: &Tiered| Vec::from_iter(lost(tiered).iter().map(|gap| (gap.start, gap.end)));

    find(&mut tiered, whole, 5..15);
    // The same piece again changes nothing, and an intact object does not make its gaps readable.
    find(&mut tiered, whole, 5..15);
    let gaps = lost(&tiered);
    tiered.update(|update| update.found.clone_from(&gaps));
    assert_eq!(bounds(&tiered), [(0, 5), (15, 20)]);
    let in_object = tier::extents_in(&**tiered.store.storage(), whole.object).unwrap();
    assert_eq!(in_object, [gaps[0], gaps[1], other]);
    assert_eq!(tiered.state().payload_bytes, 20 + 7);
    assert!(tiered.read(&name("a"), ReadFrom::Start, ALL).is_err());

    // The checksum of the original block verifies a copy of a gap.
    let mut salvage = Salvage::for_store(&**tiered.store.storage(), &gaps[1..]).unwrap();
    salvage.offer_object(whole.object, &tiered.bucket[&whole.object]);
    tiered.put_back(&mut salvage);
    let read = tiered.read(&name("a"), ReadFrom::At(offset(5)), ALL).unwrap();
    assert_eq!(texts(&read), ["<two>", "<six>", "<ten>"]);
    tiered.apply(commands::trim(name("a"), offset(5)));
    tiered.apply(commands::delete(name("b")));
    tiered.collect(100);
    assert_eq!(bounds(&tiered), []);
    assert_eq!(tier::bucket_state(&**tiered.store.storage()).unwrap().lost_bytes, 0);
    assert_eq!(tiered.state().payload_bytes, 15);
    let live = tier::live_objects(&**tiered.store.storage(), 9).unwrap();
    assert!(!live.contains(&whole.object));
}

#[test]
fn full_suspect_list_makes_all_objects_suspect() {
    let mut tiered = with_text(&[("a", "<one>")]);
    tiered.offload();
    let id = |random| ObjectId { epoch: 0, random };
    for (suspects, doubts_others) in [(10, false), (300, true)] {
        tiered.update(|update| update.suspected = (0..suspects).map(id).collect());
        let bucket = tier::bucket_state(&**tiered.store.storage()).unwrap();
        assert_eq!([1, 299].map(|random| bucket.doubts(id(random))), [true, doubts_others]);
    }
}

#[test]
fn shares_history_only_with_ancestors_holding_block() {
    let mut tiered = with_text(&[("a", "<one>")]);
    tiered.offload();
    for lineage in [7, 7, 3] {
        tiered.update(|update| update.begin_lineage = Some(lineage));
    }
    let bucket = tier::bucket_state(&**tiered.store.storage()).unwrap();
    let of = |lineage: u64| ObjectId {
        epoch: lineage << 32,
        random: 1,
    };
    for (block, piece, shares) in [
        (0, 0, true),
        (0, 7, true),
        (7, 7, true),
        (7, 0, false),
        (0, 9, false),
        (3, 3, false),
    ] {
        assert_eq!(bucket.shares_history(of(block), of(piece)), shares, "{block} {piece}");
    }
}
