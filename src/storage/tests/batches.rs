//! Batches: one transaction, in which later commands see the effects of earlier ones.

use bytes::Bytes;
use weir_protocol::{
    AppendError, CreateError, CreateStreamResult, DeleteError, HeadError, Lifetime, ReadFrom, TailEvent, Timestamp,
};
use weir_storage::RulesVersion;
use weir_storage::command::{Batch, Change, Command, Expired, Reply, Target, WriteReply};
use weir_subscription::{Action, Pattern};

use crate::commands;
use crate::support::{
    ALL, AppendWords as _, CreateWords as _, Kind, Store, fork, json, json_stream, message, name, offset, text,
    text_stream, texts,
};

crate::suite! {
    later_commands_see_earlier_ones,
    create_and_delete_in_one_batch,
    fork_inherits_appends_of_same_batch,
    delete_cascades_in_one_batch,
    refusal_does_not_end_batch,
    expire_sees_deadlines_of_same_batch,
    consecutive_expires_in_one_batch,
    apply_returns_tail_events,
    applied_position_survives_reopen,
    non_durable_batch_is_visible,
    empty_batch_has_no_replies,
    each_command_uses_its_own_time,
    large_batches,
    divisible_batch_matches_whole_one,
}

fn create(stream: &str, create: weir_protocol::Create) -> Command {
    commands::create(name(stream), create)
}

fn append(stream: &str, append: weir_protocol::Append) -> Command {
    commands::append(name(stream), append)
}

fn delete(stream: &str) -> Command {
    commands::delete(name(stream))
}

/// A one-word summary of each reply.
fn words(replies: &[Reply]) -> Vec<String> {
    let word = |reply: &Reply| match reply {
        Reply::Create(WriteReply {
            result: Ok(created), ..
        }) if created.status == CreateStreamResult::Created => "created".to_owned(),
        Reply::Create(WriteReply { result: Ok(_), .. }) => "confirmed".to_owned(),
        Reply::Append(WriteReply {
            result: Ok(appended), ..
        }) => appended.next_offset.position().to_string(),
        Reply::Delete(WriteReply { result: Ok(()), .. }) => "deleted".to_owned(),
        Reply::Create(WriteReply { result: Err(error), .. }) => format!("{error:?}"),
        Reply::Append(WriteReply { result: Err(error), .. }) => format!("{error:?}"),
        Reply::Delete(WriteReply { result: Err(error), .. }) => format!("{error:?}"),
        Reply::Touch(()) => "touched".to_owned(),
        Reply::Expire(expired) => format!("{} expired", expired.removed),
        other => format!("{other:?}"),
    };
    replies.iter().map(word).collect()
}

fn later_commands_see_earlier_ones(store: &mut Store) {
    let responses = store.apply(vec![
        append("a", text("early")),
        create("a", text_stream().with(message("0"))),
        create("a", text_stream()),
        append("a", text("1").by("p", 0, 0)),
        append("a", text("1").by("p", 0, 0)),
        append("a", text("2").by("p", 0, 1).seq("5")),
        append("a", text("3").seq("5")),
        append("a", text("4").closing()),
        append("a", text("5")),
    ]);
    let expected = [
        "NotFound",
        "created",
        "confirmed",
        "2",
        "2",
        "3",
        "StreamSeqRegression",
        "4",
        "Closed { next_offset: Offset(4) }",
    ];
    assert_eq!(words(&responses.replies), expected);
    store.reopen();
    assert_eq!(store.texts("a"), ["0", "1", "2", "4"]);
    assert_eq!(store.head("a").unwrap().message_count, 4);
}

fn create_and_delete_in_one_batch(store: &mut Store) {
    let responses = store.apply(vec![
        create("a", text_stream().with(message("x"))),
        append("a", text("y").by("p", 0, 0)),
        delete("a"),
        append("a", text("z")),
        create("a", json_stream()),
        append("a", json(&["1"]).by("p", 0, 0)),
        delete("b"),
    ]);
    let expected = ["created", "2", "deleted", "NotFound", "created", "2", "NotFound"];
    assert_eq!(words(&responses.replies), expected);
    store.reopen();
    assert_eq!(store.texts("a"), ["1,"]);
    store.apply(vec![
        create("gone", text_stream()),
        append("gone", text("x")),
        delete("gone"),
    ]);
    store.maintain();
    store.reopen();
    assert_eq!(store.head("gone"), Err(HeadError::NotFound));
}

fn fork_inherits_appends_of_same_batch(store: &mut Store) {
    store.created("a", text_stream().with(message("stored")));
    let responses = store.apply(vec![
        append("a", text("staged")),
        create("b", fork("a", Some(6), 3)),
        append("b", text("!")),
        create("c", fork("b", Some(9), 1)),
        create("d", fork("b", Some(9), 2)),
    ]);
    assert_eq!(
        words(&responses.replies),
        ["12", "created", "10", "created", "ForkSubOffsetOvershoot"]
    );
    store.reopen();
    assert_eq!(store.texts("c"), ["stored", "sta", "!"]);
}

fn delete_cascades_in_one_batch(store: &mut Store) {
    store.created("a", text_stream());
    let responses = store.apply(vec![
        create("b", fork("a", None, 0)),
        create("c", fork("b", None, 0)),
        delete("a"),
        delete("b"),
        create("a", text_stream()),
        delete("c"),
        create("a", text_stream().with(message("new"))),
        delete("b"),
    ]);
    let expected = [
        "created", "created", "deleted", "deleted", "NameHeld", "deleted", "created", "NotFound",
    ];
    assert_eq!(words(&responses.replies), expected);
    store.reopen();
    assert_eq!(store.texts("a"), ["new"]);
}

fn refusal_does_not_end_batch(store: &mut Store) {
    let responses = store.apply(vec![
        create("a", text_stream()),
        create("b", fork("none", None, 0)),
        append("a", crate::support::append("text/html", message("x"))),
        delete("none"),
        append("a", text("x")),
    ]);
    let refused =
        [
            Reply::Create(Target::Unchecked.reply(Err(CreateError::SourceNotFound))),
            Reply::Append(Target::Unchecked.reply(Err(AppendError::ContentTypeMismatch(
                crate::support::content_type("text/plain"),
            )))),
            Reply::Delete(Target::Unchecked.reply(Err(DeleteError::NotFound))),
        ];
    assert_eq!(responses.replies[1..4], refused);
    assert_eq!(store.texts("a"), ["x"]);
}

fn expire_sees_deadlines_of_same_batch(store: &mut Store) {
    let sweep = commands::expire(store.now.plus_seconds(10).into(), 10);
    let responses = store.apply(vec![
        create("a", text_stream().lasting(Lifetime::Ttl(10))),
        create("b", text_stream().lasting(Lifetime::Ttl(11))),
        create("c", text_stream().lasting(Lifetime::Ttl(10))),
        delete("c"),
        sweep,
        append("a", text("x")),
    ]);
    let expected = ["created", "created", "created", "deleted", "1 expired", "NotFound"];
    assert_eq!(words(&responses.replies), expected);
}

fn consecutive_expires_in_one_batch(store: &mut Store) {
    for stream in ["a", "b", "c"] {
        store.created(stream, text_stream().lasting(Lifetime::Ttl(1)));
    }
    store.pass_seconds(1);
    let sweep = || commands::expire(store.at(), 2);
    let responses = store.apply(vec![sweep(), sweep(), sweep()]);
    let expected = [(2, true), (1, false), (0, false)];
    let expected = expected.map(|(removed, more)| Reply::Expire(Expired { removed, more }));
    assert_eq!(responses.replies, expected);
}

fn apply_returns_tail_events(store: &mut Store) {
    let changes = store.apply(vec![
        create("a", text_stream().lasting(Lifetime::Ttl(60))),
        create("a", text_stream().lasting(Lifetime::Ttl(60))),
        append("a", text("x").by("p", 0, 0)),
        append("a", text("x").by("p", 0, 0)),
        append("a", crate::support::append("text/html", message("x"))),
        commands::touch(name("a")),
        append("a", weir_protocol::Append::close()),
        delete("a"),
    ]);
    let tail = |position, closed| TailEvent::Tail {
        next_offset: offset(position),
        closed,
    };
    let events = [tail(0, false), tail(1, false), tail(1, true), TailEvent::Gone];
    let expected: Vec<Change> = events
        .into_iter()
        .map(|event| Change { name: name("a"), event })
        .collect();
    assert_eq!(changes.changes, expected);
}

fn applied_position_survives_reopen(store: &mut Store) {
    assert_eq!(store.storage().applied().unwrap(), None);
    let mark = |store: &Store, mark: &'static [u8], ops| {
        let batch = Batch {
            applied: Some(Bytes::from_static(mark)),
            ..store.batch(ops)
        };
        store.storage().apply(batch).unwrap();
    };
    mark(store, b"1", vec![]);
    store.reopen();
    assert_eq!(store.storage().applied().unwrap().as_deref(), Some(&b"1"[..]));
    mark(store, b"22", vec![create("a", text_stream())]);
    store.append("a", text("x")).unwrap();
    store.maintain();
    store.reopen();
    assert_eq!(store.storage().applied().unwrap().as_deref(), Some(&b"22"[..]));
    mark(store, b"", vec![delete("none")]);
    store.reopen();
    assert_eq!(store.storage().applied().unwrap().as_deref(), Some(&b""[..]));
}

fn non_durable_batch_is_visible(store: &mut Store) {
    for number in 0..20 {
        let batch = Batch {
            durable: false,
            ..store.batch(vec![
                create(&format!("{number}"), text_stream()),
                create("a", text_stream()),
                append("a", text("x").by("p", 0, number)),
            ])
        };
        store.storage().apply(batch).unwrap();
        assert_eq!(store.texts("a").len() as u64, number + 1);
    }
    assert_eq!(texts(&store.read("a", ReadFrom::At(offset(7)), 3).unwrap()).len(), 3);
    store.storage().checkpoint().unwrap();
    store.append("a", text("y")).unwrap();
    store.reopen();
    assert_eq!(store.texts("a").len(), 21);
    assert!(store.head("19").is_ok());
}

fn empty_batch_has_no_replies(store: &mut Store) {
    let applied = store.storage().apply(Batch::default()).unwrap();
    assert!(applied.replies.is_empty() && applied.changes.is_empty());
}

fn each_command_uses_its_own_time(store: &mut Store) {
    let at = |seconds: u64, op: Command| {
        (
            Timestamp::from_millis(store.now.as_millis() + seconds * 1000).into(),
            op,
        )
    };
    let batch = Batch {
        commands: vec![
            at(0, create("a", text_stream().lasting(Lifetime::Ttl(10)))),
            at(9, append("a", text("x"))),
            at(18, append("a", text("y"))),
            at(28, append("a", text("z"))),
        ],
        durable: true,
        ..Batch::default()
    };
    let responses = store.storage().apply(batch).unwrap();
    assert_eq!(words(&responses.replies), ["created", "1", "2", "NotFound"]);
    assert_eq!(
        store
            .storage()
            .read(&name("a"), ReadFrom::Start, ALL, store.at())
            .unwrap()
            .runs
            .len(),
        1
    );
}

fn large_batches(store: &mut Store) {
    let mut ops = Vec::new();
    for stream in 0..200 {
        ops.push(create(&format!("s/{stream}"), text_stream()));
    }
    for round in 0..20 {
        for stream in 0..200 {
            ops.push(append(
                &format!("s/{stream}"),
                text(&format!("{stream}/{round};")).by("p", 0, round),
            ));
        }
    }
    let responses = store.apply(ops);
    assert_eq!(responses.replies.len(), 4200);
    store.reopen();
    for stream in [0, 99, 199] {
        let expected: Vec<String> = (0..20).map(|round| format!("{stream}/{round};")).collect();
        assert_eq!(store.texts(&format!("s/{stream}")), expected);
    }
}

fn divisible_batch_matches_whole_one(store: &mut Store) {
    // Each create sets 50 watches, so the batch changes several MiB of entries.
    let set_pattern = |number| {
        let pattern = Pattern {
            id: format!("{number:0500}"),
            number,
            pattern: "**".to_owned(),
            wake_stream: None,
        };
        Command::from(weir_subscription::Command {
            action: Some(Action::SetPattern(pattern)),
            ..weir_subscription::Command::default()
        })
    };
    let mut ops = vec![commands::upgrade(RulesVersion::NEWEST), create("log", text_stream())];
    ops.extend((0..50).map(set_pattern));
    for number in 0..60 {
        ops.extend([create(&number.to_string(), text_stream()), append("log", text("x"))]);
    }
    let whole = Store::new(Kind::Memory);
    let expected = whole.apply(ops.clone());
    let mut batch = store.batch(ops);
    batch.is_divisible = true;
    batch.applied = Some(Bytes::from_static(b"position"));
    let applied = store.storage().apply(batch).unwrap();
    assert_eq!(applied.replies, expected.replies);
    assert!(applied.has_work);
    assert_eq!(applied.changes, expected.changes);
    store.reopen();
    assert_eq!(store.storage().applied().unwrap().unwrap(), "position");
    assert_eq!(store.texts("log").concat(), "x".repeat(60));
    let entries = |store: &Store| store.storage().entries("", "~", usize::MAX).unwrap();
    assert!(entries(store) == entries(&whole));
}
