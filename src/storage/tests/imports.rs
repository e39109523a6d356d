//! Writes that arrive in parts, and become visible all at once.

use weir_protocol::import::{Imported, Part};
use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::{
    AppendError, CreateError, Fault, HeadError, Lifetime, ListRequest, Precondition, ReadError, ReadFrom, TailEvent,
    Unmet, WriteError,
};
use weir_storage::RulesVersion;
use weir_storage::command::{self, Applied, Command, Operation as _, Refusal, Reply, Target};
use weir_storage::features::retention;

use crate::commands;
use crate::support::{
    ALL, AppendWords as _, CreateWords as _, Store, at, content_type, fork, json_stream, message, name, offset, text,
    text_stream, texts,
};

crate::suite! {
    new_stream_is_hidden_until_last_part,
    trimmed_stream_keeps_offsets,
    repeated_and_early_parts_store_nothing,
    completion_hides_parts_and_holds_off_writers,
    existing_stream_is_never_overwritten,
    empty_stream_moves_to_start,
    discard_restores_what_was_there,
    completion_of_messages_outlasts_discard,
    stalled_completion_yields_to_writers,
    idle_completion_ends_with_its_parts,
    completion_left_by_version_8_ends_after_upgrade,
    completion_never_bypasses_sequence_numbers,
    other_import_supersedes,
    timeouts_and_limits_wait_for_last_part,
    waiting_writer_renews_ttl,
    earlier_rules_refuse,
}

const BUSY: Fault = FaultReason::BeingImported.fault();
const HAS_SEQUENCE_NUMBERS: CreateError = CreateError::ConfigMismatch(Mismatch::SequenceNumbers);

fn part(start: u64, position: u64, text: &str) -> Part {
    let mut part = Part::new("id".to_owned(), offset(start), content_type("text/plain"));
    part.offset = offset(position);
    part.payload = message(text);
    part
}

fn last(mut part: Part) -> Part {
    part.is_last = true;
    part
}

/// The part, for the stream as it is now.
fn into_current(store: &Store, mut part: Part) -> Part {
    part.incarnation = store.head("a").ok().map(|head| head.incarnation);
    part
}

fn apply_by(store: &Store, rules: RulesVersion, op: Command) -> Applied {
    store.apply(vec![commands::upgrade(rules), op])
}

/// Also checks that watchers learn of a tail exactly when readers can see it.
fn import(store: &Store, part: Part) -> Result<Imported, WriteError<CreateError>> {
    let tail = || store.head("a").ok().map(|head| head.next_offset);
    let mut announced = tail();
    let mut applied = apply_by(
        store,
        RulesVersion::NEWEST,
        command::Import::new(name("a"), part).into(),
    );
    for change in applied.changes {
        announced = match change.event {
            TailEvent::Tail { next_offset, .. } => Some(next_offset),
            TailEvent::Gone => None,
        };
    }
    assert_eq!(announced, tail());
    command::Import::output(Ok(applied.replies.remove(1))).map(|written| written.result)
}

fn cancel(store: &Store, id: &str) -> Result<(), CreateError> {
    let mut applied = apply_by(
        store,
        RulesVersion::NEWEST,
        command::CancelImport::new(name("a"), id.into()).into(),
    );
    command::CancelImport::output(Ok(applied.replies.remove(1))).unwrap()
}

fn sweep_after(store: &mut Store, seconds: u64) {
    store.pass_seconds(seconds);
    let cutoff = store.at();
    let mut limits = retention::Command::default();
    for stream in retention::due(&**store.storage(), cutoff.steady, 10).unwrap() {
        limits.sweeps.push(retention::Sweep {
            stream: stream.to_string(),
            ..retention::Sweep::default()
        });
    }
    store.apply(vec![commands::expire(cutoff, 10), limits.into()]);
    assert!(!store.storage().has_due(cutoff).unwrap(), "the sweep would never rest");
}

fn listed_tails(store: &Store) -> Vec<u64> {
    let request = ListRequest {
        prefix: "a".to_owned(),
        after: None,
        limit: 10,
        with_expired: false,
    };
    let page = store.storage().list_streams(&request, store.at()).unwrap();
    Vec::from_iter(page.streams.iter().map(|stream| stream.metadata.next_offset.position()))
}

fn new_stream_is_hidden_until_last_part(store: &mut Store) {
    let mut first = part(0, 0, "one");
    first.is_snapshot = true;
    assert_eq!(import(store, first), Ok(Imported::new(offset(3), false)));
    store.reopen();
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
    assert_eq!(store.read("a", ReadFrom::Start, ALL), Err(ReadError::NotFound));
    assert!(listed_tails(store).is_empty());
    assert_eq!(store.append("a", text("x")), Err(AppendError::NotFound));
    assert_eq!(store.create("a", text_stream()), Err(BUSY.into()));
    assert_eq!(store.create("b", fork("a", None, 0)), Err(CreateError::SourceNotFound));

    let mut second = last(part(0, 3, "two"));
    second.close = true;
    assert_eq!(import(store, second), Ok(Imported::new(offset(6), true)));
    sweep_after(store, 1000);
    store.reopen();
    assert_eq!(store.texts("a"), ["one", "two"]);
    let head = store.storage().head(&name("a"), store.at()).unwrap();
    assert_eq!(
        (head.closed, head.message_count, head.snapshot),
        (true, 2, Some(offset(0)))
    );
}

fn trimmed_stream_keeps_offsets(store: &mut Store) {
    import(store, part(100, 100, "one")).unwrap();
    store.reopen();
    import(store, last(part(100, 103, "two"))).unwrap();
    store.created("b", fork("a", Some(103), 0));
    store.maintain();
    store.reopen();
    assert_eq!(texts(&store.read("a", at(103), ALL).unwrap()), ["two"]);
    assert_eq!(store.read("a", at(3), ALL), Err(ReadError::OffsetTrimmed(offset(100))));
    assert_eq!(store.head("a").unwrap().total_bytes, 6);
    assert_eq!(store.texts("b"), ["one"]);
}

fn repeated_and_early_parts_store_nothing(store: &mut Store) {
    assert_eq!(
        import(store, part(0, 3, "two")),
        Err(WriteError::Unmet(Unmet::Incarnation(None)))
    );
    for part in [
        part(0, 0, "one"),
        part(0, 0, "one"),
        last(part(0, 0, "one")),
        last(part(0, 6, "six")),
    ] {
        assert_eq!(import(store, part), Ok(Imported::new(offset(3), false)));
    }
    let mut json = last(part(0, 3, "1,"));
    json.content_type = content_type("application/json");
    assert_eq!(
        import(store, json),
        Err(CreateError::ConfigMismatch(Mismatch::ContentType).into())
    );
    import(store, last(part(0, 3, "two"))).unwrap();
    for part in [
        part(0, 0, "one"),
        last(part(0, 3, "two")),
        into_current(store, last(part(0, 6, "six"))),
    ] {
        assert!(matches!(import(store, part), Err(WriteError::Unmet(_))));
    }
    assert_eq!(cancel(store, "id"), Ok(()));
    assert_eq!(store.texts("a"), ["one", "two"]);
}

fn completion_hides_parts_and_holds_off_writers(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("one")).unwrap();
    let before = store.head("a").unwrap();
    store.pass_seconds(1);
    import(store, into_current(store, part(3, 3, "two"))).unwrap();
    store.maintain();
    store.reopen();
    let mut during = store.head("a").unwrap();
    assert_eq!(during.next_offset.to_string(), before.next_offset.to_string());
    // Only the hidden parts have a new tag.
    during.history = before.history.clone();
    assert_eq!(during, before);
    assert_eq!(store.texts("a"), ["one"]);
    assert_eq!(store.read("a", at(6), ALL), Err(ReadError::OffsetBeyondTail));
    assert_eq!(listed_tails(store), [3]);
    assert_eq!(store.create("a", text_stream()).unwrap().next_offset, offset(3));
    assert_eq!(store.append("a", text("x")), Err(BUSY.into()));
    assert_eq!(store.close_stream("a"), Err(BUSY.into()));
    let trimmed = store.apply(vec![commands::trim(name("a"), offset(6))]);
    assert_eq!(
        trimmed.replies,
        [Reply::Trim(Target::Unchecked.reply(Err(BUSY.into())))]
    );
    store.created("b", fork("a", None, 0));

    import(store, last(part(3, 6, "six"))).unwrap();
    store.append("a", text("x")).unwrap();
    assert_eq!(store.texts("a"), ["one", "two", "six", "x"]);
    assert_eq!(store.head("a").unwrap().incarnation, before.incarnation);
    assert_eq!(store.texts("b"), ["one"]);
}

fn existing_stream_is_never_overwritten(store: &mut Store) {
    for (create, what) in [
        (json_stream(), Mismatch::ContentType),
        (text_stream().closed(), Mismatch::ClosedState),
    ] {
        store.created("a", create);
        let refused = import(store, into_current(store, last(part(0, 0, "one"))));
        assert_eq!(refused, Err(CreateError::ConfigMismatch(what).into()));
        store.delete("a").unwrap();
    }
    store.created("a", text_stream());
    store.append("a", text("x")).unwrap();
    for start in [0, 100] {
        let refused = import(store, into_current(store, last(part(start, start, "one"))));
        assert_eq!(refused, Err(WriteError::Unmet(Unmet::Tail(offset(1)))));
    }
    store.created("b", fork("a", None, 0));
    store.delete("a").unwrap();
    assert_eq!(
        import(store, last(part(0, 0, "one"))),
        Err(CreateError::NameHeld.into())
    );
    assert_eq!(store.texts("b"), ["x"]);
}

fn empty_stream_moves_to_start(store: &mut Store) {
    store.created("a", text_stream().lasting(Lifetime::Ttl(60)));
    import(store, into_current(store, last(part(100, 100, "one")))).unwrap();
    store.reopen();
    assert_eq!(texts(&store.read("a", at(100), ALL).unwrap()), ["one"]);
    assert_eq!(store.head("a").unwrap().lifetime, Lifetime::Ttl(60));
}

fn discard_restores_what_was_there(store: &mut Store) {
    for (existed, is_cancelled) in [(false, false), (false, true), (true, false), (true, true)] {
        if existed {
            store.created("a", text_stream());
        }
        for position in [0, 3, 6] {
            let imported = import(store, into_current(store, part(0, position, "one")));
            assert_eq!(imported, Ok(Imported::new(offset(position + 3), false)));
            sweep_after(store, 299);
            cancel(store, "another").unwrap();
        }
        if is_cancelled {
            cancel(store, "id").unwrap();
        } else {
            sweep_after(store, 1);
        }
        store.reopen();
        import(store, last(part(0, 9, "end"))).unwrap_err();
        if !existed {
            store.created("a", text_stream());
        }
        assert_eq!(store.append("a", text("x")).unwrap().next_offset, offset(1));
        assert_eq!(store.texts("a"), ["x"]);
        store.delete("a").unwrap();
    }
}

fn completion_of_messages_outlasts_discard(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("one")).unwrap();
    import(store, into_current(store, part(3, 3, "two"))).unwrap();
    let refusal = CreateError::ConfigMismatch(Mismatch::UnfinishedImport);
    assert_eq!(cancel(store, "id"), Err(refusal.clone()));
    assert_eq!(
        import(store, into_current(store, last(part(6, 6, "x")))),
        Err(refusal.into())
    );
    assert_eq!(store.append("a", text("x")), Err(BUSY.into()));
    sweep_after(store, 299);
    import(store, last(part(3, 6, "six"))).unwrap();
    assert_eq!(store.texts("a"), ["one", "two", "six"]);

    import(store, into_current(store, part(9, 9, "ten"))).unwrap();
    store.created("b", fork("a", None, 0));
    store.delete("a").unwrap();
    import(store, last(part(9, 12, "end"))).unwrap_err();
    assert_eq!(store.head("a"), Err(HeadError::Gone));
}

fn stalled_completion_yields_to_writers(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("one")).unwrap();
    for next in [part(3, 3, "two"), part(3, 6, "six")] {
        import(store, into_current(store, next)).unwrap();
        sweep_after(store, 14);
        assert_eq!(store.append("a", text("x")), Err(BUSY.into()));
    }
    store.pass_seconds(1);
    let at_old_tail = Precondition {
        incarnation: None,
        tail: Some(offset(3)),
    };
    let applied = store.apply(vec![
        command::Append {
            precondition: Some(at_old_tail),
            ..command::Append::new(name("a"), text("x"))
        }
        .into(),
    ]);
    assert_eq!(
        applied.replies,
        [Reply::Refused(Refusal::Unmet(Unmet::Tail(offset(9))))]
    );
    store.append("a", text("x")).unwrap();
    import(store, last(part(3, 9, "end"))).unwrap_err();
    store.reopen();
    assert_eq!(store.texts("a"), ["one", "two", "six", "x"]);

    import(store, into_current(store, part(10, 10, "ten"))).unwrap();
    store.pass_seconds(15);
    store.apply(vec![commands::trim(name("a"), offset(9))]);
    assert_eq!(store.texts("a"), ["x", "ten"]);
}

fn idle_completion_ends_with_its_parts(store: &mut Store) {
    store.created("a", text_stream());
    import(store, into_current(store, part(0, 0, "one"))).unwrap();
    // From now on, the import cannot be discarded.
    store.created("b", fork("a", None, 0));
    sweep_after(store, 300);
    assert_eq!(store.texts("a"), ["one"]);
    import(store, into_current(store, last(part(3, 3, "two")))).unwrap();
    assert_eq!(store.texts("a"), ["one", "two"]);
}

fn completion_left_by_version_8_ends_after_upgrade(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("one").by("shop", 0, 0)).unwrap();
    let op = command::Import::new(name("a"), into_current(store, part(3, 3, "two"))).into();
    apply_by(store, RulesVersion::new(8).unwrap(), op);
    sweep_after(store, 1000);
    assert_eq!(store.append("a", text("x")), Err(BUSY.into()));
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    store.append("a", text("x")).unwrap();
    assert_eq!(store.texts("a"), ["one", "two", "x"]);
}

fn completion_never_bypasses_sequence_numbers(store: &mut Store) {
    for first in [text("one").by("shop", 0, 0), text("one").seq("1")] {
        store.created("a", text_stream());
        store.append("a", first).unwrap();
        let mut rest = into_current(store, last(part(3, 3, "two")));
        assert_eq!(import(store, rest.clone()), Err(HAS_SEQUENCE_NUMBERS.into()));
        rest.close = true;
        import(store, rest).unwrap();
        store.append("a", text("two").by("shop", 0, 1)).unwrap_err();
        assert_eq!(store.texts("a"), ["one", "two"]);
        store.delete("a").unwrap();
    }
}

fn other_import_supersedes(store: &mut Store) {
    for existed in [false, true] {
        if existed {
            store.created("a", text_stream());
        }
        let mut other = into_current(store, part(0, 0, "uno"));
        other.id = "another".to_owned();
        import(store, other.clone()).unwrap();
        import(store, into_current(store, part(0, 0, "one"))).unwrap();
        other.offset = offset(3);
        assert!(matches!(import(store, last(other)), Err(WriteError::Unmet(_))));
        import(store, last(part(0, 3, "two"))).unwrap();
        assert_eq!(store.texts("a"), ["one", "two"]);
        store.delete("a").unwrap();
    }
}

fn timeouts_and_limits_wait_for_last_part(store: &mut Store) {
    let mut first = part(0, 0, "one");
    first.lifetime = Lifetime::Ttl(100);
    first.writer_timeout = Some(90);
    first.retention.seconds = Some(150);
    import(store, first).unwrap();
    sweep_after(store, 200);
    import(store, last(part(0, 3, "two"))).unwrap();
    assert_eq!(store.texts("a"), ["one", "two"]);
    sweep_after(store, 89);
    assert_eq!(store.texts("a"), ["two"]);
    assert!(!store.head("a").unwrap().closed);
    sweep_after(store, 1);
    assert!(store.head("a").unwrap().closed);
    sweep_after(store, 10);
    store.created("a", text_stream());
}

fn waiting_writer_renews_ttl(store: &mut Store) {
    store.created("a", text_stream().lasting(Lifetime::Ttl(60)));
    import(store, into_current(store, part(0, 0, "one"))).unwrap();
    for _ in 0..3 {
        sweep_after(store, 59);
        assert_eq!(store.append("a", text("x")), Err(BUSY.into()));
    }
}

fn earlier_rules_refuse(store: &mut Store) {
    let op = command::Import::new(name("a"), last(part(0, 0, "one"))).into();
    let applied = apply_by(store, RulesVersion::new(7).unwrap(), op);
    assert_eq!(applied.replies[1], Reply::Refused(Refusal::Unsupported));
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
}
