//! Subscriptions with more links than one command reads: the index, the limit of a wake, the upgrade, and deletes.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use weir_storage::RulesVersion;
use weir_storage::command::Reply;
use weir_storage::features::subscriptions::{self, Bounds, Queue, Selected, Selection, WAKE_BYTES};
use weir_subscription::{
    Ack, Acknowledge, Action, Claim, Code, Command, Config, Create, Deliver, Delivery, Linked, MAX_WAKE_STREAMS, Match,
    Nothing, Notify, Refusal, Response, STILL_DELETING, StreamPosition, StreamPositions, Subscription, Watched,
    Watching,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::commands;
use crate::support::{Kind, Store};

const UNINDEXED: u32 = 6;

/// The totals that follow a subscription in its entry.
#[derive(Clone, PartialEq, prost::Message)]
struct Trailer {
    #[prost(message, optional, tag = "100")]
    summary: Option<Summary>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Summary {
    #[prost(uint64, tag = "1")]
    deferred: u64,
    #[prost(uint64, tag = "2")]
    pending: u64,
    #[prost(uint64, tag = "3")]
    sent: u64,
    #[prost(uint64, tag = "4")]
    unwatched: u64,
    #[prost(uint64, tag = "5")]
    pending_streams: u64,
    #[prost(uint64, tag = "6")]
    pending_bytes: u64,
    #[prost(bool, tag = "8")]
    has_unindexed: bool,
}

/// How a worker ends its wake.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Work {
    All,
    Half,
    Nothing,
    /// It lets its lease run out.
    Crash,
}

/// A store with the subscription `s`, and a model of its streams and of their watches.
struct World {
    store: Store,
    is_webhook: bool,
    seed: u64,
    draws: u64,
    streams: BTreeMap<String, StreamPosition>,
    watches: BTreeSet<String>,
    /// How far a worker was told to read each stream.
    told: BTreeMap<String, StreamPosition>,
}

impl World {
    fn new(kind: Kind, version: u32, is_webhook: bool, seed: u64) -> Self {
        let mut world = Self {
            store: Store::new(kind),
            is_webhook,
            seed,
            draws: 0,
            streams: BTreeMap::new(),
            watches: BTreeSet::new(),
            told: BTreeMap::new(),
        };
        world.upgrade(version);
        world.create().unwrap();
        world
    }

    fn draw(&mut self) -> u64 {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed)
    }

    fn upgrade(&self, version: u32) {
        self.store
            .apply(vec![commands::upgrade(RulesVersion::new(version).unwrap())]);
    }

    fn run(&mut self, action: Action) -> Result<Response, Refusal> {
        let command = Command {
            key: "s".to_owned(),
            draw: self.draw(),
            second_draw: 0,
            action: Some(action),
        };
        let mut batch = self.store.batch(vec![command.into()]);
        batch.durable = false;
        match self.store.storage().apply(batch).unwrap().replies.pop() {
            Some(Reply::Subscription(reply)) => reply.into_result(),
            other => panic!("{other:?}"),
        }
    }

    fn create(&mut self) -> Result<Response, Refusal> {
        let config = Config {
            webhook_url: self.is_webhook.then(|| "https://example.org/".to_owned()),
            pattern: Some("in/*".to_owned()),
            streams: vec!["named".to_owned()],
            lease_ttl_ms: 1000,
            ..Config::default()
        };
        self.run(Action::Create(Create {
            config,
            seen: vec![StreamPosition::default()],
            ..Create::default()
        }))
    }

    fn select(&self, selection: &Selection, max_bytes: u64) -> Selected<Option<Subscription>> {
        let storage = &**self.store.storage();
        let is_indexed = storage.rules().unwrap().number() > UNINDEXED;
        subscriptions::select(storage, "s", selection, Bounds::new(is_indexed, max_bytes)).unwrap()
    }

    fn load(&self, selection: &Selection) -> Subscription {
        self.select(selection, WAKE_BYTES).value.unwrap()
    }

    fn entries(&self, prefix: &str) -> BTreeMap<String, bytes::Bytes> {
        let entries = self.store.storage().entries(prefix, &format!("{prefix}~"), usize::MAX);
        let entries = entries.unwrap().into_iter();
        entries
            .map(|(key, value)| (key[prefix.len()..].to_owned(), value))
            .collect()
    }

    fn positions<'a>(&self, streams: impl IntoIterator<Item = &'a String>) -> StreamPositions {
        let position = |stream: &String| (stream.clone(), self.streams.get(stream).cloned().unwrap_or_default());
        streams.into_iter().map(position).collect()
    }

    /// Links empty streams, as the scan for the pattern does.
    fn scan(&mut self, numbers: std::ops::Range<usize>, is_last: bool) {
        let names = Vec::from_iter(numbers.map(|number| format!("in/{number:05}")));
        let empty = StreamPosition {
            incarnation: 1,
            ..StreamPosition::default()
        };
        self.streams
            .extend(names.iter().map(|name| (name.clone(), empty.clone())));
        let scan = Match {
            number: self.load(&Selection::Head).number,
            found: self.positions(&names),
            is_last,
        };
        self.run(Action::Match(scan)).unwrap();
    }

    /// Changes `percent` of the streams: appends to them or deletes them, or else creates them again.
    fn change(&mut self, percent: u64, deletes: bool) {
        let number = self.load(&Selection::Head).number;
        for (stream, mut seen) in self.streams.clone() {
            if self.draw() % 100 >= percent {
                continue;
            }
            let is_match = seen.gone;
            if is_match {
                seen.incarnation += 1;
                seen.tail = 1;
                seen.gone = false;
            } else if deletes {
                seen.gone = true;
            } else {
                seen.tail += 3;
            }
            self.streams.insert(stream.clone(), seen.clone());
            if self.watches.remove(&stream) || is_match {
                let change = Notify {
                    number,
                    stream,
                    seen,
                    is_match,
                };
                self.run(Action::Notify(change)).unwrap();
            }
        }
    }

    fn is_due(&self) -> bool {
        let queue = subscriptions::queued(&**self.store.storage(), Queue::Upkeep, 1, |_| true).unwrap();
        queue.first().is_some_and(|(at, _)| *at == 0)
    }

    /// Does one round of the leader's upkeep, if that is due at once.
    fn upkeep(&mut self) -> bool {
        if !self.is_due() {
            return false;
        }
        let known = self.load(&Selection::Unwatched);
        let watches = known.duties(0).watches;
        if watches.is_empty() {
            self.run(Action::Expire(Nothing {})).unwrap();
            return true;
        }
        let current = |stream: &String| self.streams.get(stream).cloned().unwrap_or_default();
        let (moved, set): (Vec<_>, Vec<_>) = watches
            .into_iter()
            .partition(|(stream, seen)| seen.differs(&current(stream)));
        self.watches.extend(set.iter().map(|(stream, _)| stream.clone()));
        let watching = Watching {
            number: known.number,
            set: set.into_iter().collect(),
            moved: self.positions(moved.iter().map(|(stream, _)| stream)),
        };
        let unlinks = known.unlinks;
        self.run(Action::Watched(Watched { watching, unlinks })).unwrap();
        true
    }

    /// Takes the wake, if there is one. Returns it with the pending streams that it names.
    fn take_wake(&mut self) -> Option<(Subscription, BTreeMap<String, StreamPosition>)> {
        let mut known = self.load(&Selection::Active);
        known.wake.as_ref()?;
        if !self.is_webhook {
            let claim = Claim {
                worker: "w".to_owned(),
                seen: self.positions(known.links.keys()),
            };
            known = match self.run(Action::Claim(claim)) {
                Ok(Response::Subscription(claimed)) => *claimed,
                refused => {
                    assert_eq!(refused.unwrap_err().code, Code::NoPendingWork);
                    return None;
                }
            };
        }
        let mut named = BTreeMap::new();
        for (stream, link) in &known.links {
            let mut seen = link.seen.clone();
            if self.is_webhook {
                seen.tail = link.sent.unwrap_or(0);
            }
            if seen.tail > link.position() && (self.is_webhook || seen.exists()) {
                named.insert(stream.clone(), seen);
            }
        }
        Some((known, named))
    }

    /// Runs a worker. Returns the streams that its wake has named as pending, if there was one.
    fn work(&mut self, work: Work) -> Option<Vec<String>> {
        let (known, named) = self.take_wake()?;
        let streams = Vec::from_iter(named.keys().cloned());
        let fence = known.fence(known.wake.as_ref().unwrap());
        let deliver = |delivery: Delivery| {
            Action::Deliver(Deliver {
                fence: fence.clone(),
                delivery: delivery.into(),
                ..Deliver::default()
            })
        };
        if work == Work::Crash {
            self.run(deliver(Delivery::Accepted)).unwrap();
            self.store.pass_seconds(2);
            self.run(Action::Expire(Nothing {})).unwrap();
        } else if work == Work::All && self.is_webhook {
            self.told.extend(named);
            self.run(deliver(Delivery::Done)).unwrap();
        } else {
            let is_current =
                |(stream, seen): &(String, StreamPosition)| self.streams[stream].incarnation == seen.incarnation;
            let count = match work {
                Work::All => named.len(),
                Work::Half => named.len() / 2,
                _ => 0,
            };
            let read = Vec::from_iter(named.into_iter().filter(is_current).take(count));
            let acks = read.iter().map(|(stream, seen)| Ack {
                stream: stream.clone(),
                position: seen.tail,
            });
            let report = Acknowledge {
                fence,
                acks: acks.collect(),
                done: true,
                seen: self.positions(&streams),
                is_callback: self.is_webhook,
            };
            self.told.extend(read);
            self.run(Action::Acknowledge(report)).unwrap();
        }
        Some(streams)
    }

    /// Checks the index and the totals against the links, and that no work is without a wake or the leader's attention.
    fn check(&self) {
        let mut active = self.entries("ss\u{1}");
        let head = active.remove("").unwrap();
        let Some(stored) = Trailer::decode(head.clone()).unwrap().summary else {
            return;
        };
        let head = Subscription::decode(head).unwrap();
        let links = self.entries("qs\u{1}");
        let mut index = BTreeSet::from(["n0000".to_owned()]);
        let mut summary = Summary {
            has_unindexed: !active.is_empty(),
            ..Summary::default()
        };
        for (stream, link) in &links {
            assert!(!active.contains_key(stream), "{stream} is stored twice");
            let link = Linked::decode(link.clone()).unwrap();
            summary.pending_streams += u64::from(link.is_pending());
            summary.pending_bytes += link.pending_bytes();
            let told = self.told.get(stream).cloned().unwrap_or_default();
            if link.position() > 0 {
                assert!(told.incarnation == link.seen.incarnation && link.position() <= told.tail);
            }
            let (class, count) = if link.sent > Some(link.position()) {
                ('s', &mut summary.sent)
            } else if link.is_pending() {
                ('p', &mut summary.pending)
            } else if link.is_quiet(self.is_webhook) || link.awaits_stream(self.is_webhook) {
                continue;
            } else if link.watched || (link.seen.gone && !link.explicit) {
                ('d', &mut summary.deferred)
            } else {
                ('u', &mut summary.unwatched)
            };
            *count += 1;
            index.insert(format!("{class}{stream}"));
        }
        assert!(self.entries("is\u{1}").into_keys().eq(index), "the index differs");
        assert_eq!(stored, summary);
        assert_eq!(head.links_apart, links.len() as u64);
        assert!(summary.sent <= MAX_WAKE_STREAMS as u64);
        let needs_wake = summary.sent + summary.pending + summary.deferred > 0;
        let needs_upkeep = summary.has_unindexed || summary.unwatched > 0 || (needs_wake && head.wake.is_none());
        assert_eq!(self.is_due(), needs_upkeep);
        assert!(self.entries("t").len() <= 1 && self.entries("h").len() <= 1);
    }

    /// Lets the leader and a worker run until they have nothing to do, and checks that all data was delivered.
    fn drain(&mut self) {
        let mut rounds = 0;
        while self.upkeep() | self.work(Work::All).is_some() {
            rounds += 1;
            assert!(rounds < 100, "the work does not end");
        }
        self.check();
        assert_eq!(Vec::from_iter(self.entries("is\u{1}").into_keys()), ["n0000"]);
        let mut links = self.entries("qs\u{1}");
        assert!(links.remove("named").is_some());
        for (stream, seen) in self.streams.iter().filter(|(_, seen)| seen.exists()) {
            let link = Linked::decode(links.remove(stream).unwrap()).unwrap();
            assert_eq!((&link.seen, link.position()), (seen, seen.tail), "{stream}");
            assert!(self.watches.contains(stream), "{stream}");
        }
        assert_eq!(links, BTreeMap::new());
    }

    /// Deletes the subscription, lets the leader remove its links, and checks that no entry is left.
    fn delete(&mut self) {
        self.run(Action::Delete(Nothing {})).unwrap();
        while self.is_due() {
            assert_eq!(subscriptions::ids(&**self.store.storage(), None, 9), Ok(Vec::new()));
            assert_eq!(self.select(&Selection::All, u64::MAX).value, None);
            let refusal = self.run(Action::Expire(Nothing {})).unwrap_err();
            assert!(refusal.message == STILL_DELETING || !self.is_due());
        }
        assert_eq!(self.store.storage().entries("d", "~", 1), Ok(Vec::new()));
    }

    /// A subscription whose links are all pending.
    fn with_backlog(version: u32, is_webhook: bool, links: usize) -> Self {
        let mut world = Self::new(Kind::Memory, version, is_webhook, 0);
        world.scan(0..links, true);
        world.change(100, false);
        while world.upkeep() {}
        world
    }
}

#[test]
fn random_histories_deliver_every_link() {
    let is_release = std::env::var("WEIR_TESTS").is_ok_and(|profile| profile == "release");
    for seed in 0..if is_release { 80 } else { 8 } {
        let newest = RulesVersion::NEWEST.number();
        let kind = if seed % 8 == 3 { Kind::Redb } else { Kind::Memory };
        let version = if seed % 4 < 2 { newest } else { UNINDEXED };
        let mut world = World::new(kind, version, seed % 2 == 1, seed);
        world.scan(0..2000, false);
        world.change(70, false);
        world.upkeep();
        world.scan(2000..2600, true);
        world.upgrade(newest);
        for _ in 0..16 {
            let percent = 1 + world.draw() % 70;
            match world.draw() % 10 {
                0 | 1 => world.change(percent, false),
                2 => world.change(percent, true),
                3..6 => drop(world.upkeep()),
                6 => drop(world.work(Work::All)),
                7 => drop(world.work(Work::Half)),
                8 => drop(world.work(Work::Nothing)),
                _ => drop(world.work(Work::Crash)),
            }
            world.check();
        }
        world.drain();
        world.delete();
    }
}

#[test]
fn streams_take_turns_without_progress() {
    for is_webhook in [false, true] {
        let mut world = World::with_backlog(RulesVersion::NEWEST.number(), is_webhook, 3500);
        // This wake began before the backlog was complete.
        world.work(Work::Nothing).unwrap();
        for _ in 0..2 {
            let mut named = BTreeSet::new();
            for work in [Work::Nothing, Work::Crash, Work::Nothing, Work::Nothing] {
                let streams = world.work(work).unwrap();
                assert_eq!(streams.len(), MAX_WAKE_STREAMS);
                named.extend(streams);
            }
            assert_eq!(named.len(), 3500, "webhook: {is_webhook}");
        }
    }
}

#[test]
fn webhook_across_upgrade_acknowledges_only_what_it_named() {
    // The first fits into one command, and is acknowledged. The second is sent again.
    for (links, pending) in [(900, 0), (2500, 2500)] {
        let mut world = World::with_backlog(UNINDEXED, true, links);
        world.upgrade(RulesVersion::NEWEST.number());
        assert_eq!(world.load(&Selection::All).link_count(), links + 1);
        world.work(Work::All).unwrap();
        while world.upkeep() {}
        world.check();
        assert_eq!(
            world.select(&Selection::Head, u64::MAX).pending.unwrap().streams,
            pending
        );
        world.drain();
    }
}

#[test]
fn create_waits_for_links_of_deleted_subscription() {
    for version in [UNINDEXED, RulesVersion::NEWEST.number()] {
        let mut world = World::with_backlog(version, true, 4500);
        world.upgrade(RulesVersion::NEWEST.number());
        world.run(Action::Delete(Nothing {})).unwrap();
        let mut refusals = 0;
        while let Err(refusal) = world.create() {
            assert_eq!((refusal.code, &*refusal.message), (Code::Unavailable, STILL_DELETING));
            refusals += 1;
        }
        assert!(refusals > 0);
        world.check();
        assert_eq!(Vec::from_iter(world.load(&Selection::All).links.into_keys()), ["named"]);
        world.delete();
    }
}

#[test]
fn restore_by_pages_resets_every_link() {
    for version in [UNINDEXED, RulesVersion::NEWEST.number()] {
        let mut world = World::with_backlog(version, true, 2500);
        world.upgrade(RulesVersion::NEWEST.number());
        world.watches.clear();
        for (number, seen) in world.streams.values_mut().enumerate() {
            seen.tail = 1;
            seen.gone = number % 3 == 0;
        }
        let mut after = String::new();
        let mut restored = 0;
        loop {
            let page = world.load(&Selection::After(after)).links;
            let Some(last) = page.keys().next_back() else { break };
            restored += page.len();
            world.run(Action::Restore(world.positions(page.keys()))).unwrap();
            world.check();
            after = last.clone();
        }
        assert_eq!(restored, 2501);
        world.drain();
    }
}

#[test]
fn bounded_read_has_all_links_that_were_sent() {
    let mut world = World::new(Kind::Memory, RulesVersion::NEWEST.number(), true, 0);
    // The longest names, each with the longest spelling.
    let names = Vec::from_iter((0..1500).map(|number| format!("{number:04}{}", "x".repeat(1020))));
    let mut link = world.positions(&names);
    link.spellings = BTreeMap::from_iter(names.iter().map(|name| (name.clone(), "%78".repeat(1024))));
    world.run(Action::Link(link)).unwrap();
    let created = StreamPosition {
        incarnation: 1,
        tail: 5,
        ..StreamPosition::default()
    };
    world
        .streams
        .extend(names.iter().map(|name| (name.clone(), created.clone())));
    let watching = Watching {
        number: world.load(&Selection::Head).number,
        set: StreamPositions::default(),
        moved: world.positions(&names),
    };
    world.run(Action::Watching(watching)).unwrap();
    let whole = world.select(&Selection::All, WAKE_BYTES);
    assert!(whole.is_cut);
    let links = whole.value.unwrap().links;
    assert_eq!(
        links.values().filter(|link| link.sent == Some(5)).count(),
        MAX_WAKE_STREAMS
    );
    let small = world.select(&Selection::All, 1 << 20);
    assert!(small.is_cut && small.bytes <= 1 << 20);
}

#[test]
fn create_with_other_names_is_refused() {
    let mut world = World::with_backlog(RulesVersion::NEWEST.number(), true, 1);
    let stored = world.load(&Selection::All).config;
    assert_eq!(stored.streams, ["named"]);
    for streams in [&[][..], &["n"], &["other"], &["named", "too"]] {
        let config = Config {
            streams: streams.iter().map(|stream| (*stream).to_owned()).collect(),
            ..stored.clone()
        };
        let refusal = world.run(Action::Create(Create {
            config,
            ..Create::default()
        }));
        assert_eq!(refusal.unwrap_err().code, Code::Exists, "{streams:?}");
    }
    world.create().unwrap();
}
