//! What commands of a subscription cost that is linked to many streams.

use std::time::{Duration, Instant};

use weir_storage::RulesVersion;
use weir_storage::command::Reply;
use weir_storage::features::subscriptions;
use weir_subscription::{
    Ack, Acknowledge, Action, Claim, Command, Config, Create, Fence, MAX_TOLD, Match, Notify, Response, Rewatch,
    StreamPosition, StreamPositions, Subscription, Watching,
};

use crate::commands;
use crate::support::{Kind, Store};

const ROUNDS: u32 = 20;

fn run(store: &Store, action: Action) -> Response {
    let command = Command {
        key: "s".to_owned(),
        draw: 7,
        second_draw: 8,
        action: Some(action),
    };
    match store.apply(vec![command.into()]).replies.pop() {
        Some(Reply::Subscription(reply)) => reply.into_result().unwrap(),
        other => panic!("{other:?}"),
    }
}

/// The mean times of a note, a claim and an ack, with so many links.
fn times(kind: Kind, links: usize) -> [Duration; 3] {
    let store = Store::new(kind);
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    let streams: Vec<String> = (0..links).map(|number| format!("stream/{number:06}")).collect();
    let seen = StreamPosition {
        incarnation: 1,
        tail: 0,
        ..StreamPosition::default()
    };
    let config = Config {
        wake_stream: Some("wakes".to_owned()),
        pattern: Some("stream/*".to_owned()),
        lease_ttl_ms: 600_000,
        ..Config::default()
    };
    let create = Create {
        config,
        ..Create::default()
    };
    run(&store, Action::Create(create));
    let all: StreamPositions = streams.iter().map(|stream| (stream.clone(), seen.clone())).collect();
    let found = Match {
        number: 7,
        found: all.clone(),
        is_last: true,
    };
    run(&store, Action::Match(found));
    let watching = Watching {
        number: 7,
        set: all,
        moved: StreamPositions::default(),
    };
    run(&store, Action::Watching(watching));
    let mut times = [const { Vec::new() }; 3];
    for round in 1..=ROUNDS {
        let position = u64::from(round);
        let stream = streams[usize::try_from(round).unwrap() % links].clone();
        let mut timed = |at: usize, action| {
            let began = Instant::now();
            let response = run(&store, action);
            times[at].push(began.elapsed());
            response
        };
        let seen = StreamPosition {
            tail: position,
            ..seen.clone()
        };
        let change = Notify {
            number: 7,
            stream: stream.clone(),
            seen: seen.clone(),
            is_match: false,
        };
        timed(0, Action::Notify(change));
        let claim = Claim {
            worker: "w".to_owned(),
            seen: StreamPositions::default(),
        };
        let Response::Subscription(claimed) = timed(1, Action::Claim(claim)) else {
            panic!("a claim has another answer");
        };
        let said = Acknowledge {
            fence: Fence {
                number: 7,
                generation: claimed.generation,
                wake_id: claimed.wake.unwrap().id,
            },
            acks: vec![Ack {
                stream: stream.clone(),
                position,
            }],
            done: true,
            seen: StreamPositions::default(),
            is_callback: false,
        };
        assert_eq!(timed(2, Action::Acknowledge(said)), Response::NextWake(false));
        let watching = Watching {
            number: 7,
            set: StreamPositions::from_iter([(stream, seen)]),
            moved: StreamPositions::default(),
        };
        run(&store, Action::Watching(watching));
    }
    // A busy machine delays some of them.
    times.map(|mut times| {
        times.sort_unstable();
        times[times.len() / 2]
    })
}

#[test]
fn command_cost_is_independent_of_link_count() {
    for kind in [Kind::Memory, Kind::Redb] {
        let [few, many] = [10, 10_000].map(|links| times(kind, links));
        for (few, many) in few.into_iter().zip(many) {
            assert!(
                many < few * 20 + Duration::from_millis(5),
                "{kind:?}: {few:?}, {many:?}"
            );
        }
    }
}

#[test]
fn responses_have_bounded_link_count() {
    check_link_counts(RulesVersion::new(6).unwrap(), MAX_TOLD);
    // Every replica keeps the response to a create, so its links are read afterwards.
    check_link_counts(RulesVersion::NEWEST, 0);
}

fn check_link_counts(rules: RulesVersion, links_of_create: usize) {
    let store = Store::new(Kind::Memory);
    store.apply(vec![commands::upgrade(rules)]);
    let links = |from: usize, to: usize| -> StreamPositions {
        let stream = |number| (format!("stream/{number:06}"), StreamPosition::default());
        (from..to).map(stream).collect()
    };
    let create = |config| {
        let create = Create {
            config,
            ..Create::default()
        };
        run(&store, Action::Create(create))
    };
    create(Config::default());
    let all = links(0, MAX_TOLD + 1);
    run(&store, Action::Link(all.clone()));
    let watching = Watching {
        number: 7,
        set: all,
        moved: StreamPositions::default(),
    };
    run(&store, Action::Watching(watching));
    let counts = |found: &Subscription| (found.links.len(), found.link_count());
    let storage = &**store.storage();
    let Response::Subscription(confirmed) = create(Config::default()) else {
        panic!("a create has another answer");
    };
    assert_eq!(counts(&confirmed), (links_of_create, MAX_TOLD + 1));
    // Links that are read first must not count twice.
    run(
        &store,
        Action::Rewatch(Rewatch {
            streams: links(0, 10).streams,
            rescans: false,
        }),
    );
    let found = subscriptions::load(storage, "s", &subscriptions::Selection::All)
        .unwrap()
        .unwrap();
    assert_eq!(counts(&found), (MAX_TOLD, MAX_TOLD + 1));
    let other = Command {
        key: "t".to_owned(),
        draw: 8,
        second_draw: 8,
        action: Some(Action::Create(Create::default())),
    };
    store.apply(vec![other.into()]);
    let list = |after| {
        let filter = subscriptions::Filter {
            prefix: "",
            after,
            linked_to: None,
        };
        subscriptions::select_page(storage, filter, 9, subscriptions::Bounds::NONE).map(|page| page.value)
    };
    let page = list(None).unwrap();
    assert_eq!((page.subscriptions.len(), page.more), (1, true));
    let page = list(Some("s")).unwrap();
    assert_eq!((page.subscriptions.len(), page.more), (1, false));
}
