//! What stores do for subscriptions.

use std::sync::Arc;

use weir_protocol::{Lifetime, Payload};
use weir_storage::RulesVersion;
use weir_storage::command::{self, Batch, Reply};
use weir_storage::features::subscriptions::{Queue, Selection, load, notes, notes_from, queued, secrets};
use weir_subscription::{
    Action, Code, Command, Config, Create, Nothing, Notify, Pattern, Refusal, Response, Secrets, StreamPosition,
    StreamPositions, Watcher, Watching,
};

use crate::commands;
use crate::support::{CreateWords as _, Store, name, text, text_stream};

crate::suite! {
    subscriptions_are_refused_before_version_3,
    append_stores_one_notification_for_all_watchers,
    many_watchers_are_each_notified_once,
    notifications_share_their_bytes_from_any_stream_on,
    create_notifies_matching_patterns,
    expiry_and_recreate_notify_watchers,
    watch_treats_renewable_stream_as_existing,
    subscription_state_survives_reopen,
    get_sees_link_while_becoming_quiet,
}

pub(crate) fn run(store: &Store, key: &str, action: Action) -> Result<Response, Refusal> {
    let command = Command {
        key: key.to_owned(),
        draw: 7,
        second_draw: 8,
        action: Some(action),
    };
    match store.apply(vec![command.into()]).replies.pop() {
        Some(Reply::Subscription(reply)) => reply.into_result(),
        other => panic!("{other:?}"),
    }
}

fn upgrade(store: &Store) {
    store.apply(vec![commands::upgrade(RulesVersion::new(3).unwrap())]);
}

fn watcher(id: &str, seen: StreamPosition) -> Action {
    Action::Watch(Watcher {
        id: id.to_owned(),
        number: 7,
        seen,
        ..Watcher::default()
    })
}

/// A stream as it is now.
fn seen(store: &Store, name: &str) -> StreamPosition {
    let head = store.head(name).unwrap();
    StreamPosition {
        incarnation: head.incarnation.id,
        tail: head.next_offset.position(),
        ..StreamPosition::default()
    }
}

fn create(streams: &[&str]) -> Action {
    Action::Create(Create {
        config: Config {
            wake_stream: Some("wakes".to_owned()),
            streams: streams.iter().map(|name| (*name).to_owned()).collect(),
            lease_ttl_ms: 1000,
            ..Config::default()
        },
        base_url: String::new(),
        seen: vec![StreamPosition::default(); streams.len()],
        ..Create::default()
    })
}

fn subscriptions_are_refused_before_version_3(store: &mut Store) {
    store.apply(vec![commands::upgrade(RulesVersion::new(2).unwrap())]);
    let refusal = run(store, "a", create(&["x"])).unwrap_err();
    assert_eq!(refusal.code, Code::NotSupported);
    assert_eq!(load(&**store.storage(), "a", &Selection::All), Ok(None));
}

fn append_stores_one_notification_for_all_watchers(store: &mut Store) {
    upgrade(store);
    store.created("x", text_stream());
    let before = seen(store, "x");
    for id in ["a", "b"] {
        assert_eq!(
            run(store, "x", watcher(id, before.clone())),
            Ok(Response::Done(Nothing {}))
        );
    }
    let told = |store: &Store| notes(&**store.storage(), 10, 10, |_| true).unwrap();
    assert_eq!(told(store), []);
    store.append("x", text("one")).unwrap();
    store.append("x", text("two")).unwrap();
    let note = told(store).pop().unwrap();
    assert_eq!((note.stream.as_str(), note.seen.tail, note.is_whole), ("x", 3, true));
    let ids: Vec<_> = note.watchers.iter().map(|watcher| watcher.id.as_str()).collect();
    assert_eq!(ids, ["a", "b"]);
    // A watch at an outdated position returns the current position at once.
    assert_eq!(
        run(store, "x", watcher("c", before)),
        Ok(Response::Moved(seen(store, "x")))
    );
    // One subscription sets a new watch before the notification is settled.
    let now = seen(store, "x");
    run(store, "x", watcher("a", now)).unwrap();
    run(store, "x", Action::Settle(note)).unwrap();
    assert_eq!(told(store), []);
    store.append("x", text("three")).unwrap();
    let note = told(store).pop().unwrap();
    assert_eq!((note.watchers.len(), note.watchers[0].id.as_str()), (1, "a"));
}

fn many_watchers_are_each_notified_once(store: &mut Store) {
    upgrade(store);
    store.created("x", text_stream());
    let before = seen(store, "x");
    let ids = (0..1100).map(|number| format!("{number:04}"));
    let watch = |id: &String, seen| {
        command::Command::from(Command {
            key: "x".to_owned(),
            action: Some(watcher(id, seen)),
            ..Command::default()
        })
    };
    store.apply(ids.clone().map(|id| watch(&id, before.clone())).collect());
    store.append("x", text("one")).unwrap();
    // This append stores no notification.
    store.append("x", text("two")).unwrap();
    let now = seen(store, "x");
    let mut told = Vec::new();
    while let Some(note) = notes(&**store.storage(), 10, 100, |_| true).unwrap().pop() {
        let those: Vec<String> = note.watchers.iter().map(|watcher| watcher.id.clone()).collect();
        run(store, "x", Action::Settle(note)).unwrap();
        // They set new watches at once, at a later position than the notification's.
        store.apply(those.iter().map(|id| watch(id, now.clone())).collect());
        told.extend(those);
        assert!(told.len() <= 1100, "some are told again");
    }
    assert!(ids.eq(told));
}

fn notifications_share_their_bytes_from_any_stream_on(store: &mut Store) {
    upgrade(store);
    for stream in ["x", "y", "z"] {
        store.created(stream, text_stream());
        let before = seen(store, stream);
        for number in 0..20 {
            run(store, stream, watcher(&format!("{number:0500}"), before.clone())).unwrap();
        }
        store.append(stream, text("one")).unwrap();
    }
    let sizes = |first: &str, max_bytes: usize| {
        let notes = notes_from(&**store.storage(), first, 10, 100, max_bytes, |_| true).unwrap();
        Vec::from_iter(notes.iter().map(|note| (note.watchers.len(), note.is_whole)))
    };
    assert_eq!(sizes("", usize::MAX), [(20, true); 3]);
    assert_eq!(sizes("", 0), [(1, false); 3]);
    assert_eq!(sizes("y", 4000), [(4, false); 2]);
}

fn create_notifies_matching_patterns(store: &mut Store) {
    upgrade(store);
    let pattern = |id: &str, pattern: &str| Pattern {
        id: id.to_owned(),
        number: 7,
        pattern: pattern.to_owned(),
        wake_stream: Some("events/wakes".to_owned()),
    };
    for (id, text) in [
        ("one", "events/*"),
        ("any", "events/**"),
        ("all", "**"),
        ("other", "event/*"),
    ] {
        run(store, "", Action::SetPattern(pattern(id, text))).unwrap();
    }
    let matched = |store: &Store, name: &str| {
        store.created(name, text_stream());
        let notes = notes(&**store.storage(), 10, 10, |_| true).unwrap();
        let note = notes.into_iter().find(|note| note.stream == name);
        let watchers = note.map(|note| note.watchers).unwrap_or_default();
        watchers.into_iter().map(|watcher| watcher.id).collect::<Vec<_>>()
    };
    assert_eq!(matched(store, "events/a"), ["all", "any", "one"]);
    assert_eq!(matched(store, "events"), ["all", "any"]);
    assert_eq!(matched(store, "events/wakes"), Vec::<String>::new());
    run(store, "", Action::DropPattern(pattern("all", "**"))).unwrap();
    assert_eq!(matched(store, "events/a/b"), ["any"]);
}

fn expiry_and_recreate_notify_watchers(store: &mut Store) {
    upgrade(store);
    let told = |store: &Store| {
        notes(&**store.storage(), 10, 10, |_| true)
            .unwrap()
            .pop()
            .map(|note| note.seen)
    };
    run(store, "x", watcher("a", StreamPosition::default())).unwrap();
    store.created("x", text_stream().lasting(Lifetime::Ttl(10)));
    let first = told(store).unwrap();
    assert!(first.exists());
    run(store, "x", watcher("a", first.clone())).unwrap();
    store.pass_seconds(11);
    let cutoff = store.at();
    store.apply(vec![commands::expire(cutoff, 10)]);
    let gone = told(store).unwrap();
    assert_eq!((gone.incarnation, gone.gone), (first.incarnation, true));
    run(store, "x", watcher("a", gone)).unwrap();
    let mut create = text_stream();
    create.payload = Payload::single("new".into()).unwrap();
    store.created("x", create);
    assert!(told(store).unwrap().incarnation > first.incarnation);
}

fn watch_treats_renewable_stream_as_existing(store: &mut Store) {
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    store.created("x", text_stream().lasting(Lifetime::Ttl(10)));
    let known = seen(store, "x");
    store.pass_seconds(9);
    let read_at = store.at();
    store.pass_seconds(2);
    // Clients no longer see the stream, and the renewal is still in flight.
    assert!(store.head("x").is_err());
    assert_eq!(run(store, "x", watcher("a", known)), Ok(Response::Done(Nothing {})));
    store
        .storage()
        .apply(Batch::of([commands::touch(name("x"))], read_at))
        .unwrap();
    store.append("x", text("more")).unwrap();
    let note = notes(&**store.storage(), 10, 10, |_| true).unwrap().pop().unwrap();
    assert_eq!((note.seen.tail, note.seen.gone, note.watchers.len()), (4, false, 1));
}

fn subscription_state_survives_reopen(store: &mut Store) {
    upgrade(store);
    run(store, "a", create(&["x", "y"])).unwrap();
    run(store, "", Action::KeepSecrets(Secrets::new([1; 32], [2; 32]))).unwrap();
    run(store, "", Action::KeepSecrets(Secrets::new([3; 32], [4; 32]))).unwrap();
    assert_eq!(
        queued(&**store.storage(), Queue::Upkeep, 9, |_| true),
        Ok(vec![(0, "a".to_owned())])
    );
    let none = |names: &[&str]| {
        StreamPositions::from_iter(names.iter().map(|name| ((*name).to_owned(), StreamPosition::default())))
    };
    let watching = Watching {
        number: 7,
        set: none(&["x", "y"]),
        moved: none(&[]),
    };
    run(store, "a", Action::Watching(watching)).unwrap();
    assert_eq!(queued(&**store.storage(), Queue::Upkeep, 9, |_| true), Ok(Vec::new()));
    let change = Notify {
        number: 7,
        stream: "y".to_owned(),
        seen: StreamPosition {
            incarnation: 1,
            tail: 5,
            ..StreamPosition::default()
        },
        is_match: false,
    };
    run(store, "a", Action::Notify(change)).unwrap();
    let before = load(&**store.storage(), "a", &Selection::All).unwrap().unwrap();
    assert_eq!(
        (before.generation, before.wake.as_ref().unwrap().stream.as_str()),
        (1, "y")
    );
    assert_eq!(queued(&**store.storage(), Queue::Upkeep, 9, |_| true).unwrap().len(), 1);
    store.reopen();
    assert_eq!(load(&**store.storage(), "a", &Selection::All), Ok(Some(before)));
    assert_eq!(secrets(&**store.storage()), Ok(Some(Secrets::new([1; 32], [2; 32]))));
    run(store, "a", Action::Delete(Nothing {})).unwrap();
    store.reopen();
    assert_eq!(load(&**store.storage(), "a", &Selection::All), Ok(None));
    assert_eq!(queued(&**store.storage(), Queue::Upkeep, 9, |_| true), Ok(Vec::new()));
}

fn get_sees_link_while_becoming_quiet(store: &mut Store) {
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    run(store, "a", create(&["x"])).unwrap();
    let watching = Action::Watching(Watching {
        number: 7,
        set: StreamPositions::from_iter([("x".to_owned(), StreamPosition::default())]),
        moved: StreamPositions::default(),
    });
    let told = Action::Notify(Notify {
        number: 7,
        stream: "x".to_owned(),
        seen: StreamPosition::default(),
        is_match: false,
    });
    let ops = [watching, told].map(|action| {
        command::Command::from(Command {
            key: "a".to_owned(),
            action: Some(action),
            ..Command::default()
        })
    });
    let (storage, at) = (Arc::clone(store.storage()), store.at());
    let writer = std::thread::spawn(move || {
        for op in ops.iter().cycle().take(2000) {
            storage.apply(Batch::of([op.clone()], at)).unwrap();
        }
    });
    while !writer.is_finished() {
        let links = load(&**store.storage(), "a", &Selection::All).unwrap().unwrap().links;
        assert_eq!(links.len(), 1);
    }
    writer.join().unwrap();
}
