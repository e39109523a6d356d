//! What trims free and keep, and the precision of age limits. `model/` has random histories.

use bytes::Bytes;
use weir_protocol::{CreateError, Lifetime, ReadError, Retention, Timestamp, Window};
use weir_storage::command::{self, Refusal, Reply, Retain, Target};
use weir_storage::features::retention::{self, Command, Limits, Policy, PolicySet, Sweep, UsageQuery};
use weir_storage::features::tier::Blocks;
use weir_storage::{Fetched, RedbOptions, RedbStorage, RemoteRange, RulesVersion, Storage};

use crate::commands;
use crate::suite;
use crate::support::*;

suite!(
    trim_keeps_only_pinned_ranges,
    trim_keeps_prefix_of_earlier_version_forks,
    sweep_frees_ranges_with_more_pins_than_examined,
    age_limit_keeps_period_with_small_excess,
    delayed_sweep_follows_later_policy,
    upgrade_puts_own_limits_under_a_policy_only_when_that_changes,
    hold_reaches_earlier_streams_and_leaves_their_lifetimes_whole,
);

fn upgrade(store: &Store) {
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
}

fn trim(store: &Store, stream: &str, before: u64) {
    let replies = store.apply(vec![commands::trim(name(stream), offset(before))]).replies;
    assert_eq!(replies, [Reply::Trim(Target::Unchecked.reply(Ok(offset(before))))]);
}

fn stored(store: &Store) -> u64 {
    store
        .storage()
        .usage(&UsageQuery::default(), store.at())
        .unwrap()
        .total
        .bytes
}

/// Sweeps the streams that are due, and returns how many there were.
fn sweep(store: &Store) -> usize {
    let due = retention::due(&**store.storage(), store.now, 1000).unwrap();
    let sweeps = due
        .iter()
        .map(|name| Sweep {
            stream: name.to_string(),
            ..Sweep::default()
        })
        .collect();
    store.apply(vec![command::Command::from(Command {
        sweeps,
        scan: 1000,
        install: None,
    })]);
    due.len()
}

fn set_policy(store: &Store, revision: u64, bytes: Option<u64>, seconds: Option<u64>) {
    let policies = vec![Policy {
        retention: Some(Limits { bytes, seconds }),
        ..Policy::default()
    }];
    store.apply(vec![command::Command::from(Command {
        install: Some(PolicySet { revision, policies }),
        ..Command::default()
    })]);
}

/// Removes what was freed, and checks that the rest is complete after a restart.
fn settle(store: &mut Store) {
    store.storage().checkpoint().unwrap();
    store.maintain();
    store.reopen();
    assert_healthy(&**store.storage());
}

/// The stream `s`, with ten messages of 50,000 bytes.
fn fill(store: &Store) -> Vec<String> {
    let messages: Vec<String> = (0..10).map(|number| number.to_string().repeat(50_000)).collect();
    store.created("s", text_stream());
    store.apply(
        messages
            .iter()
            .map(|message| commands::append(name("s"), text(message)))
            .collect(),
    );
    messages
}

fn trim_keeps_only_pinned_ranges(store: &mut Store) {
    upgrade(store);
    let messages = fill(store);
    store.created("early", fork("s", Some(7), 0));
    trim(store, "s", 200_000);
    assert_eq!(
        store.create("late", fork("s", Some(7), 0)),
        Err(CreateError::ForkOffsetTrimmed(offset(200_000)))
    );
    store.created("late", fork("s", Some(250_000), 0));
    trim(store, "s", 450_000);
    settle(store);
    assert_eq!(stored(store), 100_007);
    assert_eq!(store.texts("early"), ["0000000"]);
    assert!(store.texts("late") == messages[4..5] && store.texts("s") == messages[9..]);
    assert_eq!(
        store.read("s", at(200_000), ALL),
        Err(ReadError::OffsetTrimmed(offset(450_000)))
    );
    if store.kind == Kind::File {
        assert!(store.files().iter().map(|(_, bytes)| bytes.len()).sum::<usize>() < 110_000);
    }
    store.delete("late").unwrap();
    assert_eq!((sweep(store), sweep(store)), (1, 0));
    trim(store, "s", 500_000);
    settle(store);
    store.append("s", text("more")).unwrap();
    settle(store);
    assert_eq!((stored(store), store.texts("s")), (11, vec!["more".to_owned()]));
}

fn trim_keeps_prefix_of_earlier_version_forks(store: &mut Store) {
    let messages = fill(store);
    store.created("old", fork("s", Some(100_000), 0));
    assert_eq!(
        store.apply(vec![commands::trim(name("s"), offset(1))]).replies,
        [Reply::Refused(Refusal::Unsupported)]
    );
    upgrade(store);
    trim(store, "s", 450_000);
    settle(store);
    assert!(store.texts("old") == messages[..2]);
    store.delete("old").unwrap();
    sweep(store);
    assert_eq!(stored(store), 50_000);
}

fn sweep_frees_ranges_with_more_pins_than_examined(store: &mut Store) {
    upgrade(store);
    store.created("s", text_stream());
    let fork_name = |number: u64| format!("fork/{number}");
    let round = |number| {
        [
            commands::append(name("s"), text(&format!("{number:03}"))),
            commands::create(name(&fork_name(number)), fork("s", None, 0)),
            commands::append(name("s"), text(".")),
            commands::trim(name("s"), offset(number * 4 + 4)),
        ]
    };
    store.apply((0..280).flat_map(round).collect());
    store.apply(
        (0..10)
            .map(|number| commands::delete(name(&fork_name(number))))
            .collect(),
    );
    sweep(store);
    settle(store);
    assert_eq!(stored(store), 270 * 3);
    for number in 10..280 {
        assert_eq!(store.texts(&fork_name(number)), [format!("{number:03}")]);
    }
}

/// One byte every 10 seconds. One stream has the limit from its creation, the other from a later policy.
fn age_limit_keeps_period_with_small_excess(store: &mut Store) {
    upgrade(store);
    let retention = Retention {
        bytes: None,
        seconds: Some(640),
    };
    store.apply(vec![
        command::Create {
            window: Window {
                retention,
                ..Window::default()
            },
            ..command::Create::new(name("own"), text_stream())
        }
        .into(),
    ]);
    store.created("later", text_stream());
    for round in 1..=170 {
        store.pass_seconds(10);
        store.wall_ahead = if round % 2 == 0 { 1 << 35 } else { -(1 << 35) };
        store.apply(
            ["own", "later"]
                .map(|stream| commands::append(name(stream), text("x")))
                .into(),
        );
        if round == 100 {
            set_policy(store, 1, None, retention.seconds);
        }
        sweep(store);
        let kept = |stream| store.head(stream).unwrap().total_bytes;
        assert!((round.min(65)..=67).contains(&kept("own")), "{round}: {}", kept("own"));
        let expected = if round <= 100 { round..=round } else { 65..=75 };
        assert!(expected.contains(&kept("later")), "{round}: {}", kept("later"));
    }
    store.close_stream("own").unwrap();
    store.pass_seconds(641);
    assert_eq!(sweep(store), 2);
    let end = store.read("own", at(170), ALL).unwrap();
    assert!(end.at_end() && stored(store) == 0);
    assert_eq!(retention::due(&**store.storage(), Timestamp::MAX, 1).unwrap(), []);
}

fn delayed_sweep_follows_later_policy(store: &mut Store) {
    upgrade(store);
    set_policy(store, 1, Some(50_000), None);
    fill(store);
    let stream_id = store.head("s").unwrap().incarnation.id;
    for (revision, limit, stream_id, kept) in [
        (2, 50_001, stream_id, 500_000),
        (3, 50_000, stream_id + 1, 500_000),
        (4, 50_000, stream_id, 50_000),
    ] {
        set_policy(store, revision, Some(limit), None);
        let sweeps = vec![Sweep {
            stream: "s".to_owned(),
            stream_id,
            target: 450_000,
            boundary: 450_000,
        }];
        store.apply(vec![command::Command::from(Command {
            sweeps,
            ..Command::default()
        })]);
        assert_eq!(stored(store), kept);
    }
}

#[test]
fn export_and_digest_are_independent_of_row_removal() {
    let mut store = Store::new(Kind::Redb);
    upgrade(&store);
    store.created("s", text_stream());
    store.apply(vec![commands::append(name("s"), text(&noise(50_000))); 10]);
    store.created("early", fork("s", Some(7), 0));
    trim(&store, "s", 450_000);
    let export = |storage: &dyn Storage| {
        let export = storage.replica().unwrap().export().unwrap();
        (
            export.digest().unwrap(),
            export.piece(&Bytes::new(), usize::MAX).unwrap().0,
        )
    };
    let (digest, chunk) = export(&**store.storage());
    assert!((50_000..51_000).contains(&chunk.len()), "no trimmed byte is exported");
    let options = RedbOptions {
        path: store.dir.path().join("copy"),
        cache_bytes: 1 << 20,
        waits_for_space: false,
    };
    let mut import = RedbStorage::import(&options).unwrap();
    import.put(chunk).unwrap();
    import.finish().unwrap();
    settle(&mut store);
    for (same, chunk) in [
        export(&RedbStorage::open(&options).unwrap()),
        export(&**store.storage()),
    ] {
        assert!(same == digest && chunk.len() < 51_000, "{}", chunk.len());
    }
}

#[test]
fn fetch_after_release_reports_no_damage() {
    let mut store = Store::new(Kind::Redb);
    upgrade(&store);
    fill(&store);
    trim(&store, "s", 50_000);
    let retain = Retain {
        request: fork("s", Some(100_000), 0).fork.unwrap(),
        content_type: None,
        lifetime: Lifetime::Forever,
        fork: name("far"),
        fork_id: 7,
        boundary: None,
    };
    let (retained, earliest) = store
        .run(command::RetainSource {
            retain,
            fork_time: None,
        })
        .unwrap()
        .unwrap();
    assert_ne!(earliest, offset(0), "the fork inherits no earliest offset");
    let range = RemoteRange {
        source: name("s"),
        source_id: retained.reference.source_id,
        until: retained.base,
    };
    trim(&store, "s", 500_000);
    settle(&mut store);
    let fetched = store.replica().fetch(&range, earliest, ALL, &Blocks::default());
    assert!(matches!(fetched, Ok(Fetched::Messages { next_offset, .. }) if next_offset == range.until));
    store.apply(vec![
        command::Release(retained.reference.clone()).into(),
        command::Release(retained.reference).into(),
    ]);
    sweep(&store);
    settle(&mut store);
    assert_eq!(
        store.replica().fetch(&range, earliest, ALL, &Blocks::default()),
        Err(ReadError::NotFound)
    );
    assert_eq!((store.storage().damage(), stored(&store)), (None, 0));
}

fn upgrade_puts_own_limits_under_a_policy_only_when_that_changes(store: &mut Store) {
    store.apply(vec![commands::upgrade(RulesVersion::new(10).unwrap())]);
    set_policy(store, 1, None, Some(5));
    let mut create = command::Create::new(name("s"), text_stream());
    create.window.retention.bytes = Some(1000);
    store.apply(vec![create.into()]);
    store.append("s", text("kept")).unwrap();
    upgrade(store);
    for (revision, seconds, is_kept) in [(2, 5, true), (3, 6, false)] {
        set_policy(store, revision, None, Some(seconds));
        store.pass_seconds(60);
        // The first command scans, and the second one sweeps what that has queued.
        sweep(store);
        sweep(store);
        assert_eq!(store.texts("s") == ["kept"], is_kept, "{revision}");
    }
}

fn hold_reaches_earlier_streams_and_leaves_their_lifetimes_whole(store: &mut Store) {
    store.apply(vec![commands::upgrade(RulesVersion::new(10).unwrap())]);
    set_policy(store, 1, None, None);
    let end = store.at().wall.plus_seconds(10);
    for (stream, lifetime) in [("ttl", Lifetime::Ttl(10)), ("instant", Lifetime::ExpiresAt(end))] {
        store.created(
            stream,
            weir_protocol::Create {
                lifetime,
                ..text_stream()
            },
        );
        store.append(stream, text("kept")).unwrap();
    }
    sweep(store);
    upgrade(store);
    sweep(store);
    store.pass_seconds(60);
    assert_eq!([store.texts("ttl"), store.texts("instant")], [["kept"], ["kept"]]);
    store.created("fork", fork("instant", None, 0));

    let preview = UsageQuery {
        preview: Some(PolicySet::default()),
        ..UsageQuery::default()
    };
    assert_eq!(store.storage().usage(&preview, store.at()).unwrap().drops.bytes, 4);
    set_policy(store, 2, Some(1000), None);
    sweep(store);
    assert_eq!(
        ["ttl", "instant", "fork"].map(|stream| store.head(stream).is_ok()),
        [true, false, true]
    );
    store.pass_seconds(11);
    assert!(store.head("ttl").is_err());
}
