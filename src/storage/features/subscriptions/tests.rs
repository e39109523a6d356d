//! What commands cost, as counts of the entries that they read and write.

use std::cell::Cell;

use weir_protocol::producer::ProducerState;
use weir_protocol::{Create as CreateStream, Lifetime, Payload, StreamName, Timestamp};
use weir_subscription::{
    Ack, Acknowledge, Action, Claim, Command, Config, Create, Deliver, Delivery, MAX_WAKE_STREAMS, Match, Nothing,
    Notify, Pattern, StreamPosition, StreamPositions, Subscription, Watching,
};

use super::key::EntryKey;
use crate::backends::meta::Meta;
use crate::features::split::Ownership;
use crate::rules;
use crate::types::command::{self, Batch, Operation, Reply, Upgrade};
use crate::types::entry::{self, Entry};
use crate::types::error::StorageError;
use crate::types::limits::{EXAMINED_PATTERNS, REMOVED_LINK_ENTRIES};
use crate::types::record::StreamRecord;
use crate::types::version::RulesVersion;
use crate::types::view::{Lookup, View, VisitFork, VisitProducer, VisitRow, VisitStream};

const NUMBER: u64 = 7;

/// Entries that a command has read and written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cost {
    read: usize,
    written: usize,
}

/// A store without payload that counts the entries which are read from it.
#[derive(Default)]
struct Counting {
    meta: Meta,
    read: Cell<usize>,
}

impl Lookup for Counting {
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        Ok(self.meta.streams.get(name).cloned())
    }

    fn rows(&self, _: u64, _: u64, _: VisitRow<'_>) -> Result<(), StorageError> {
        Ok(())
    }
}

impl View for Counting {
    fn producer(&self, id: u64, producer: &str) -> Result<Option<ProducerState>, StorageError> {
        Ok(self.meta.producer(id, producer))
    }

    fn producers(&self, id: u64, after: &str, visit: VisitProducer<'_>) -> Result<(), StorageError> {
        self.meta.visit_producers(id, after, visit);
        Ok(())
    }

    fn forks(&self, id: u64, visit: VisitFork<'_>) -> Result<(), StorageError> {
        self.meta.visit_forks(id, visit);
        Ok(())
    }

    fn due(&self, range: (Timestamp, Timestamp), limit: usize) -> Result<Vec<(Timestamp, StreamName)>, StorageError> {
        Ok(self.meta.due(range, limit))
    }

    fn streams(&self, prefix: &str, after: Option<&str>, visit: VisitStream<'_>) -> Result<(), StorageError> {
        self.meta.visit_streams(prefix, after, visit);
        Ok(())
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        let entries = self.meta.entries(from, until, limit);
        self.read.set(self.read.get() + entries.len());
        Ok(entries)
    }

    fn next_id(&self) -> Result<u64, StorageError> {
        Ok(self.meta.next_id())
    }
}

fn stream(number: usize) -> String {
    format!("in/{number:06}")
}

fn at_tail(tail: u64) -> StreamPosition {
    StreamPosition {
        incarnation: 1,
        tail,
        ..StreamPosition::default()
    }
}

impl Counting {
    fn new(rules: RulesVersion) -> Self {
        let mut store = Self::default();
        store.apply(Upgrade::new(rules));
        store
    }

    /// A store with a subscription whose links are all pending.
    fn with_backlog(rules: RulesVersion, is_webhook: bool, links: usize) -> Self {
        let mut store = Self::new(rules);
        let config = Config {
            webhook_url: is_webhook.then(|| "https://example.org/".to_owned()),
            pattern: Some("in/*".to_owned()),
            lease_ttl_ms: 60_000,
            ..Config::default()
        };
        store.run(Action::Create(Create {
            config,
            ..Create::default()
        }));
        let all = |tail| StreamPositions::from_iter((0..links).map(|number| (stream(number), at_tail(tail))));
        store.run(Action::Match(Match {
            number: NUMBER,
            found: all(0),
            is_last: true,
        }));
        store.run(Action::Watching(Watching {
            number: NUMBER,
            set: StreamPositions::default(),
            moved: all(5),
        }));
        store
    }

    fn apply(&mut self, op: impl Operation) -> Cost {
        let batch = Batch {
            commands: vec![(Timestamp::from_millis(1).into(), op.into())],
            ..Batch::default()
        };
        self.read.set(0);
        let (applied, mutations) = rules::run(self, self.meta.rules, &Ownership::default(), batch).unwrap();
        if let [Reply::Subscription(reply)] = &applied.replies[..] {
            reply.clone().into_result().unwrap();
        }
        let written = mutations.entries.len();
        self.meta.commit(mutations);
        let read = self.read.get();
        Cost { read, written }
    }

    fn run(&mut self, action: Action) -> Cost {
        self.apply(Command {
            key: "s".to_owned(),
            draw: NUMBER,
            second_draw: 8,
            action: Some(action),
        })
    }

    fn head(&self) -> Subscription {
        entry::decode(&self.meta.entries[&EntryKey::Subscription { id: "s" }.encode()]).unwrap()
    }

    fn notify(&mut self, stream: String, is_match: bool) -> Cost {
        self.run(Action::Notify(Notify {
            number: NUMBER,
            stream,
            seen: at_tail(9),
            is_match,
        }))
    }

    fn acknowledge(&mut self, stream: String, done: bool) -> Cost {
        let head = self.head();
        self.run(Action::Acknowledge(Acknowledge {
            fence: head.fence(head.wake.as_ref().unwrap()),
            acks: vec![Ack { stream, position: 5 }],
            done,
            seen: StreamPositions::default(),
            is_callback: head.config.is_webhook(),
        }))
    }

    /// The costs of the notifications of a create and of an append, and of an ack.
    fn costs_of_one_link(mut self) -> [Cost; 3] {
        [
            self.notify("in/new".to_owned(), true),
            self.notify(stream(3), false),
            self.acknowledge(stream(4), false),
        ]
    }
}

#[test]
fn create_append_and_ack_touch_only_their_link() {
    for is_webhook in [false, true] {
        let costs = |rules, links| Counting::with_backlog(rules, is_webhook, links).costs_of_one_link();
        let few = costs(RulesVersion::NEWEST, 10);
        assert_eq!(costs(RulesVersion::NEWEST, 6000), few);
        assert!(few.iter().all(|cost| cost.read <= 3 && cost.written <= 7), "{few:?}");
        let unindexed = costs(RulesVersion::new(6).unwrap(), 100);
        assert!(unindexed.iter().all(|cost| cost.read > 100), "{unindexed:?}");
    }
}

#[test]
fn wake_and_delete_cost_is_independent_of_backlog() {
    for is_webhook in [false, true] {
        let [some, many] = [3 * MAX_WAKE_STREAMS, 7 * MAX_WAKE_STREAMS].map(|links| {
            let mut store = Counting::with_backlog(RulesVersion::NEWEST, is_webhook, links);
            let head = store.head();
            let take = if is_webhook {
                Action::Deliver(Deliver {
                    fence: head.fence(head.wake.as_ref().unwrap()),
                    delivery: Delivery::Done.into(),
                    ..Deliver::default()
                })
            } else {
                Action::Claim(Claim::default())
            };
            [
                store.run(take),
                store.acknowledge(stream(MAX_WAKE_STREAMS), true),
                store.run(Action::Delete(Nothing {})),
            ]
        });
        for (some, many) in some.into_iter().zip(many) {
            assert_eq!(some.written, many.written);
            // A scan reads on to the end of its step, unless the links end before.
            assert!(many.read <= some.read + 64, "{some:?}, {many:?}");
        }
        assert!(many[2].written <= REMOVED_LINK_ENTRIES + 5, "{many:?}");
    }
}

#[test]
fn first_command_after_upgrade_indexes_one_page() {
    let [some, many] = [2000, 5000].map(|links| {
        let mut store = Counting::with_backlog(RulesVersion::new(6).unwrap(), false, links);
        store.apply(Upgrade::new(RulesVersion::NEWEST));
        store.notify(stream(3), false)
    });
    assert_eq!(some, many);
}

/// Creates a stream that all of `count` patterns of this form match.
fn create_matched(count: usize, pattern: &str, stream: &str) -> Cost {
    let mut store = Counting::new(RulesVersion::NEWEST);
    for number in 0..count {
        store.run(Action::SetPattern(Pattern {
            id: number.to_string(),
            number: NUMBER,
            pattern: pattern.to_owned(),
            wake_stream: None,
        }));
    }
    let create = CreateStream {
        content_type: None,
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    };
    store.apply(command::Create::new(StreamName::new(stream).unwrap(), create))
}

#[test]
fn create_stream_examines_one_page_of_patterns() {
    let [some, many] = [2, 8].map(|pages| create_matched(pages * EXAMINED_PATTERNS, "**", "a"));
    assert_eq!(some, many);
    assert_eq!(many.written, EXAMINED_PATTERNS + 2);
}

#[test]
fn create_stream_writes_few_watches_with_long_names() {
    let long = "d".repeat(950);
    let counts = create_matched(EXAMINED_PATTERNS, &format!("{long}/*"), &format!("{long}/a"));
    assert_eq!(counts.written, 5 + 2);
}

#[test]
fn divisible_batch_records_its_position_with_last_part() {
    let mut store = Counting::new(RulesVersion::NEWEST);
    let create = |id: usize| {
        let streams = Vec::from_iter((0..1000).map(stream));
        let create = Create {
            seen: vec![at_tail(0); streams.len()],
            config: Config {
                streams,
                ..Config::default()
            },
            ..Create::default()
        };
        let op = Command {
            key: id.to_string(),
            action: Some(Action::Create(create)),
            ..Command::default()
        };
        (Timestamp::from_millis(1).into(), op.into())
    };
    let mut batch = Batch {
        room: None,
        commands: (0..6).map(create).collect(),
        applied: Some("position".into()),
        is_divisible: true,
        durable: false,
    };
    let mut parts = Vec::new();
    while !batch.commands.is_empty() {
        let (applied, mutations) =
            rules::run_part(&store, store.meta.rules, &Ownership::default(), &mut batch).unwrap();
        parts.push((applied.replies.len(), mutations.applied.is_some()));
        store.meta.commit(mutations);
    }
    assert_eq!(parts, [(2, false), (2, false), (2, true)]);
}
