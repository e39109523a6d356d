//! Worker subscriptions, with their notifications delivered at chosen moments.

use weir_storage::RulesVersion;
use weir_storage::features::subscriptions::{Selection, load, notes, watches};
use weir_subscription::json::TakenStream;
use weir_subscription::{
    Action, Code, Condition, Config, Create, Match, Names, Notification, Notify, Pattern, Progress, Report, Response,
    Skip, StreamPosition, StreamPositions, Subscription, Take, Watching, taken,
};

use crate::commands;
use crate::subscriptions::run;
use crate::support::{Store, name, offset, text, text_stream};

crate::suite! {
    each_stream_is_with_one_worker_until_its_lease_ends,
    failure_delays_only_its_stream_and_can_be_skipped,
    watch_stays_and_learns_of_appends_during_its_notification,
    delete_says_whether_messages_were_missed,
    recreated_stream_follows_the_delete_of_the_earlier_one,
    trim_is_reported_unless_the_worker_has_passed_it,
    restore_fences_workers_and_ends_missing_streams,
    skip_leaves_the_stream_with_its_running_attempt,
    stream_that_is_replaced_before_its_first_notification_is_reported,
    streams_of_silent_workers_come_back_at_different_times,
    stream_between_two_others_of_its_name_is_reported_as_missed,
    stream_that_is_deleted_before_its_watch_is_reported_as_missed,
    skip_of_missed_messages_leaves_the_delete,
    restore_keeps_the_report_of_a_missed_stream,
    changed_setting_is_named,
}

const ID: &str = "s";
const NUMBER: u64 = 7;

/// Subscribes to all streams. The scan for existing ones finds these.
fn subscribe(store: &Store, found: StreamPositions) {
    store.apply(vec![commands::upgrade(RulesVersion::new(11).unwrap())]);
    let config = Config::parse(br#"{"type": "worker", "pattern": "*", "lease_ttl_ms": 10000}"#).unwrap();
    let create = Create {
        config,
        ..Create::default()
    };
    let pattern = Pattern {
        id: ID.to_owned(),
        number: NUMBER,
        pattern: "*".to_owned(),
        wake_stream: None,
    };
    let scan = Match {
        number: NUMBER,
        found,
        is_last: true,
    };
    for action in [Action::Create(create), Action::SetPattern(pattern), Action::Match(scan)] {
        run(store, ID, action).unwrap();
    }
}

/// Subscribes, and creates these streams with the message "one".
fn begin(store: &Store, streams: &[&str]) {
    subscribe(store, StreamPositions::default());
    for stream in streams {
        store.created(stream, text_stream());
        store.append(stream, text("one")).unwrap();
    }
    relay(store);
}

/// Delivers a notification, and returns the command that settles it.
fn notify(store: &Store, mut note: Notification) -> Action {
    for watcher in &note.watchers {
        let change = Notify {
            number: watcher.number,
            stream: note.stream.clone(),
            seen: note.seen.clone(),
            is_match: watcher.matched.is_some(),
        };
        if run(store, ID, Action::Notify(change)) == Ok(Response::KeepsWatch(true)) {
            note.kept.push(watcher.number);
        }
    }
    Action::Settle(note)
}

fn next_note(store: &Store) -> Option<Notification> {
    notes(&**store.storage(), 1, 10, |_| true).unwrap().pop()
}

fn relay(store: &Store) {
    while let Some(note) = next_note(store) {
        run(store, "", notify(store, note)).unwrap();
    }
}

fn take(store: &Store, max_streams: u32) -> Vec<TakenStream> {
    let worker = "w".to_owned();
    match run(store, ID, Action::Take(Take { worker, max_streams })) {
        Ok(Response::Subscription(subscription)) => taken(&subscription).streams,
        other => panic!("{other:?}"),
    }
}

fn take_one(store: &Store) -> TakenStream {
    take(store, 1).pop().unwrap()
}

/// Ends a lease at a position, unless `change` says otherwise. Returns whether the worker was heard.
fn report(store: &Store, stream: &TakenStream, position: u64, change: fn(&mut Progress)) -> bool {
    let mut progress = Progress {
        stream: stream.path.clone(),
        epoch: stream.epoch,
        position,
        done: true,
        ..Progress::default()
    };
    change(&mut progress);
    let report = Report {
        streams: vec![progress],
        ..Report::default()
    };
    run(store, ID, Action::Report(report)) == Ok(Response::Lost(Names::default()))
}

fn fails(progress: &mut Progress) {
    progress.error = Some("no".to_owned());
}

fn state(store: &Store) -> Subscription {
    load(&**store.storage(), ID, &Selection::All).unwrap().unwrap()
}

fn position(stream: &TakenStream) -> u64 {
    weir_protocol::Offset::parse(&stream.offset).unwrap().position()
}

fn each_stream_is_with_one_worker_until_its_lease_ends(store: &mut Store) {
    begin(store, &["a", "b"]);
    let [a, b] = [take_one(store), take_one(store)];
    assert_eq!((a.path.as_str(), b.path.as_str()), ("a", "b"));
    store.pass_seconds(9);
    assert!(take(store, 5).is_empty());
    assert!(report(store, &a, 0, |progress| progress.done = false));
    store.pass_seconds(1);
    let [again] = &take(store, 5)[..] else {
        panic!("only one lease has ended")
    };
    assert_eq!((again.path.as_str(), again.attempt), ("b", 2));
    assert!(again.epoch >= b.epoch + 1000);
    assert!(!report(store, &b, 3, |_| {}));
    assert!(report(store, again, 3, |_| {}) && report(store, &a, 3, |_| {}));
    assert_eq!(state(store).condition(), Condition::Idle);
}

fn failure_delays_only_its_stream_and_can_be_skipped(store: &mut Store) {
    begin(store, &["bad"]);
    for (attempt, seconds) in [(1, 2), (2, 3), (3, 5), (4, 0)] {
        let bad = take_one(store);
        assert_eq!(bad.attempt, attempt);
        report(store, &bad, 0, fails);
        assert!(take(store, 5).is_empty());
        store.pass_seconds(seconds);
    }
    store.pass_seconds(6);
    store.created("good", text_stream());
    store.append("good", text("one")).unwrap();
    store.append("bad", text("two")).unwrap();
    relay(store);
    assert_eq!(
        Vec::from_iter(take(store, 5).into_iter().map(|stream| stream.path)),
        ["good"]
    );
    assert_eq!(
        (state(store).condition(), state(store).queue.unwrap().failing_streams),
        (Condition::Failing, 1)
    );

    let streams = vec!["bad".to_owned()];
    run(store, ID, Action::Retry(Names { streams })).unwrap();
    report(store, &take_one(store), 0, fails);
    let skip = |from| {
        let stream = "bad".to_owned();
        run(store, ID, Action::Skip(Skip { stream, from, to: 3 })).map_err(|refusal| refusal.code)
    };
    assert_eq!(skip(1), Err(Code::InvalidOffset));
    skip(0).unwrap();
    assert_eq!(skip(0), Err(Code::NotFailing));
    let next = take_one(store);
    assert_eq!(
        (position(&next), next.attempt, state(store).condition()),
        (3, 1, Condition::Awake)
    );
}

fn watch_stays_and_learns_of_appends_during_its_notification(store: &mut Store) {
    begin(store, &["a"]);
    store.append("a", text("two")).unwrap();
    let settle = notify(store, next_note(store).unwrap());
    store.append("a", text("six")).unwrap();
    run(store, "", settle).unwrap();
    relay(store);
    assert!(report(store, &take_one(store), 9, |_| {}));
    assert!(take(store, 1).is_empty());
    store.close_stream("a").unwrap();
    relay(store);
    report(store, &take_one(store), 9, |progress| progress.closed = true);
    assert_eq!(state(store).condition(), Condition::Idle);
    store.delete("a").unwrap();
    relay(store);
    let ended = take_one(store);
    assert_eq!((ended.deleted, ended.closed, ended.missed), (true, false, false));
    report(store, &ended, 9, |progress| progress.deleted = true);
    assert_eq!((state(store).link_count(), watches(&**store.storage())), (0, Ok(0)));
}

fn delete_says_whether_messages_were_missed(store: &mut Store) {
    begin(store, &["handled", "missed"]);
    let held = take(store, 2);
    // Only the first of these appends is in the notification.
    store.append("missed", text("two")).unwrap();
    store.append("missed", text("six")).unwrap();
    for stream in &held {
        store.delete(&stream.path).unwrap();
    }
    relay(store);
    report(store, &held[0], 3, |_| {});
    report(store, &held[1], 6, |_| {});
    let ended = take(store, 2);
    let told = Vec::from_iter(
        ended
            .iter()
            .map(|stream| (stream.deleted, stream.missed, position(stream))),
    );
    assert_eq!(told, [(true, false, 3), (true, true, 9)]);
    for stream in &ended {
        report(store, stream, position(stream), |progress| progress.deleted = true);
    }
    assert_eq!(state(store).missed_streams, 1);
}

fn recreated_stream_follows_the_delete_of_the_earlier_one(store: &mut Store) {
    begin(store, &["a"]);
    let first = take_one(store);
    report(store, &first, 3, |_| {});
    store.append("a", text("two")).unwrap();
    store.delete("a").unwrap();
    store.created("a", text_stream());
    store.append("a", text("new")).unwrap();
    relay(store);
    let ended = take_one(store);
    assert_eq!((ended.deleted, ended.missed, position(&ended)), (true, true, 6));
    report(store, &ended, 6, |progress| progress.deleted = true);
    let second = take_one(store);
    assert_eq!((second.deleted, second.missed, position(&second)), (false, false, 0));
    assert_ne!(second.incarnation, first.incarnation);
}

fn trim_is_reported_unless_the_worker_has_passed_it(store: &mut Store) {
    begin(store, &["handled", "missed"]);
    let held = take_one(store);
    for stream in ["handled", "missed"] {
        store.apply(vec![commands::trim(name(stream), offset(3))]);
        store.append(stream, text("two")).unwrap();
    }
    relay(store);
    report(store, &held, 3, |_| {});
    let told = Vec::from_iter(take(store, 2).iter().map(|stream| (stream.missed, position(stream))));
    assert_eq!(told, [(false, 3), (true, 3)]);
}

fn restore_fences_workers_and_ends_missing_streams(store: &mut Store) {
    begin(store, &["lost", "shorter"]);
    let held = take(store, 2);
    report(store, &held[1], 3, |progress| progress.done = false);
    let mut shorter = state(store).links["shorter"].seen.clone();
    shorter.tail = 0;
    let restored = [("lost".to_owned(), Default::default()), ("shorter".to_owned(), shorter)];
    run(store, ID, Action::Restore(StreamPositions::from_iter(restored))).unwrap();
    assert!(!report(store, &held[0], 3, |_| {}));
    assert_eq!(state(store).links["shorter"].position(), 0);
    let ended = take_one(store);
    assert!(ended.path == "lost" && ended.deleted && ended.epoch > held[0].epoch + 1_000_000);
}

fn skip_leaves_the_stream_with_its_running_attempt(store: &mut Store) {
    begin(store, &["a"]);
    store.append("a", text("two")).unwrap();
    relay(store);
    report(store, &take_one(store), 0, fails);
    store.pass_seconds(2);
    let running = take_one(store);
    let stream = "a".to_owned();
    run(store, ID, Action::Skip(Skip { stream, from: 0, to: 3 })).unwrap();
    assert!(take(store, 1).is_empty());
    assert!(report(store, &running, 0, fails));
    let next = take_one(store);
    assert_eq!(
        (position(&next), next.attempt, state(store).condition()),
        (3, 1, Condition::Awake)
    );
}

fn streams_of_silent_workers_come_back_at_different_times(store: &mut Store) {
    begin(store, &["a", "b", "c", "d", "e", "f", "g", "h"]);
    assert_eq!(take(store, 9).len(), 8);
    store.pass_seconds(10);
    assert_eq!(take(store, 9).len(), 8);
    store.pass_seconds(9);
    assert!(take(store, 9).is_empty());
    let mut counts = Vec::new();
    for _ in 0..11 {
        store.pass_seconds(1);
        let taken = take(store, 9);
        assert!(
            state(store)
                .links
                .iter()
                .all(|(path, link)| path == "a" || !link.is_failing())
        );
        for stream in taken.iter().filter(|stream| stream.path != "a") {
            assert!(report(store, stream, 3, |_| {}));
        }
        counts.push(taken.len());
    }
    assert!(
        counts.iter().sum::<usize>() >= 8 && counts.iter().all(|count| *count < 6),
        "{counts:?}"
    );
    store.pass_seconds(20);
    assert_eq!(take_one(store).path, "a");
    assert_eq!(state(store).queue.unwrap().failing_streams, 1);
}

fn stream_between_two_others_of_its_name_is_reported_as_missed(store: &mut Store) {
    let replace = |message| {
        store.created("a", text_stream());
        store.append("a", text(message)).unwrap();
        relay(store);
    };
    begin(store, &["a"]);
    report(store, &take_one(store), 3, |_| {});
    store.delete("a").unwrap();
    replace("two");
    let early = take_one(store);
    store.delete("a").unwrap();
    replace("six");
    report(store, &early, 3, |progress| progress.deleted = true);
    let ended = take_one(store);
    assert_eq!((early.missed, ended.deleted, ended.missed), (false, true, true));
    report(store, &ended, 3, |progress| progress.deleted = true);
    let last = take_one(store);
    assert_eq!((last.deleted, last.missed), (false, false));
    assert_eq!(state(store).missed_streams, 1);
}

fn stream_that_is_replaced_before_its_first_notification_is_reported(store: &mut Store) {
    begin(store, &[]);
    store.created("a", text_stream());
    store.append("a", text("one")).unwrap();
    store.delete("a").unwrap();
    store.created("a", text_stream());
    store.append("a", text("new")).unwrap();
    relay(store);
    let ended = take_one(store);
    assert_eq!((ended.deleted, ended.missed, position(&ended)), (true, true, 3));
    report(store, &ended, 3, |progress| progress.deleted = true);
    let next = take_one(store);
    assert_eq!((next.deleted, next.missed, position(&next)), (false, false, 0));
}

fn delete_before_watch(store: &Store) {
    let empty = |gone| {
        let seen = StreamPosition {
            incarnation: 1,
            gone,
            ..StreamPosition::default()
        };
        StreamPositions::from_iter([("a".to_owned(), seen)])
    };
    subscribe(store, empty(false));
    let watching = Watching {
        number: NUMBER,
        set: StreamPositions::default(),
        moved: empty(true),
    };
    run(store, ID, Action::Watching(watching)).unwrap();
}

fn stream_that_is_deleted_before_its_watch_is_reported_as_missed(store: &mut Store) {
    delete_before_watch(store);
    let ended = take_one(store);
    assert_eq!((ended.deleted, ended.missed), (true, true));
}

fn skip_of_missed_messages_leaves_the_delete(store: &mut Store) {
    delete_before_watch(store);
    report(store, &take_one(store), 0, fails);
    let stream = "a".to_owned();
    run(store, ID, Action::Skip(Skip { stream, from: 0, to: 0 })).unwrap();
    let ended = take_one(store);
    assert_eq!((ended.deleted, ended.missed), (true, false));
    assert_eq!(state(store).missed_streams, 1);
}

fn restore_keeps_the_report_of_a_missed_stream(store: &mut Store) {
    begin(store, &["a"]);
    report(store, &take_one(store), 3, |_| {});
    store.delete("a").unwrap();
    store.created("a", text_stream());
    store.append("a", text("two")).unwrap();
    relay(store);
    // The first restore finds the second stream gone, and the next one must not forget that.
    for _ in 0..2 {
        let restored = [("a".to_owned(), StreamPosition::default())];
        run(store, ID, Action::Restore(StreamPositions::from_iter(restored))).unwrap();
        let ended = take_one(store);
        assert_eq!((ended.deleted, ended.missed), (true, true));
    }
}

fn changed_setting_is_named(store: &mut Store) {
    begin(store, &[]);
    for (body, difference) in [
        (
            r#"{"type": "worker", "pattern": "a/*", "lease_ttl_ms": 10000}"#,
            "has the pattern '*'",
        ),
        (r#"{"type": "worker", "pattern": "*"}"#, "has a lease of 10000 ms"),
    ] {
        let create = Create {
            config: Config::parse(body.as_bytes()).unwrap(),
            ..Create::default()
        };
        let refusal = run(store, ID, Action::Create(create)).unwrap_err();
        assert!(
            refusal.code == Code::Exists && refusal.message.contains(difference),
            "{refusal:?}"
        );
    }
}
