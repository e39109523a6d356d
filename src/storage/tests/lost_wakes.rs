//! No wake is lost when the commands between groups are delayed, reordered and repeated while streams are created and deleted.

use std::collections::BTreeSet;

use weir_protocol::{Feature, Lifetime};
use weir_storage::RulesVersion;
use weir_storage::command::Reply;
use weir_storage::features::subscriptions::{Queue, REPAIR_ID, Selection, load, notes, queued};
use weir_subscription::{
    Ack, Acknowledge, Action, Claim, Command, Config, Create, Match, Nothing, Notification, Notify, Pattern, Response,
    StreamPosition, StreamPositions, Subscription, Unlink, Watched, Watcher, Watching,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::commands;
use crate::support::{CreateWords as _, Kind, Store, fork, message, text, text_stream};

const MATCHED: &str = "in/a";
const NAMED: &str = "named";

/// A command that a leader has sent, and that is not applied yet.
#[derive(Clone)]
enum InFlight {
    Notify(Notification),
    Settle(Notification),
    Watch {
        stream: String,
        watcher: Watcher,
        unlinks: u64,
    },
    Watched(Watched),
    Pattern(Action),
}

/// One store plays the groups of the subscription and of its streams.
struct World {
    store: Store,
    version: u32,
    draws: u64,
    names: BTreeSet<String>,
    in_flight: Vec<InFlight>,
}

impl World {
    fn new(version: u32) -> Self {
        let mut world = Self {
            store: Store::new(Kind::Memory),
            version,
            draws: 0,
            names: [MATCHED, NAMED].map(str::to_owned).into(),
            in_flight: Vec::new(),
        };
        world.upgrade(version);
        world.store.created("source", text_stream().with(message("inherited")));
        world.subscribe();
        world
    }

    fn upgrade(&mut self, version: u32) {
        self.version = version;
        self.store
            .apply(vec![commands::upgrade(RulesVersion::new(version).unwrap())]);
    }

    fn run(&mut self, key: &str, action: Action) -> Option<Response> {
        self.draws += 1;
        let command = Command {
            key: key.to_owned(),
            draw: self.draws,
            second_draw: 0,
            action: Some(action),
        };
        match self.store.apply(vec![command.into()]).replies.pop() {
            Some(Reply::Subscription(reply)) => reply.into_result().ok(),
            other => panic!("{other:?}"),
        }
    }

    fn subscription(&self) -> Subscription {
        load(&**self.store.storage(), "s", &Selection::All).unwrap().unwrap()
    }

    fn position(&self, stream: &str) -> StreamPosition {
        let position = self.store.head(stream).map(|head| StreamPosition {
            history: head.history.encode(),
            incarnation: head.incarnation.id,
            tail: head.next_offset.position(),

            base: head.fork.map_or(0, |(_, offset)| offset.position()),
            ..StreamPosition::default()
        });
        position.unwrap_or_default()
    }

    fn pattern(&self) -> Pattern {
        Pattern {
            id: "s".to_owned(),
            number: self.subscription().number,
            pattern: "in/*".to_owned(),
            wake_stream: None,
        }
    }

    fn subscribe(&mut self) {
        let config = Config {
            pattern: Some("in/*".to_owned()),
            wake_stream: Some("wakes".to_owned()),
            lease_ttl_ms: 1000,
            ..Config::default()
        };
        self.run(
            "s",
            Action::Create(Create {
                config,
                ..Create::default()
            }),
        );
        self.link(NAMED);
        self.scan();
    }

    fn link(&mut self, stream: &str) {
        let named = StreamPositions::from_iter([(stream.to_owned(), self.position(stream))]);
        self.run("s", Action::Link(named));
    }

    fn scan(&mut self) {
        let pattern = self.pattern();
        self.run("", Action::SetPattern(pattern.clone()));
        let all = self.names.iter().map(|name| (name.clone(), self.position(name)));
        let found = all.filter(|(name, position)| position.exists() && pattern.matches(name));
        let found = Match {
            number: pattern.number,
            found: found.collect(),
            is_last: true,
        };
        self.run("s", Action::Match(found));
    }

    /// Registers patterns that every create must examine before that of the subscription.
    fn add_patterns(&mut self, pattern: &str, count: usize) {
        for number in 0..count {
            let pattern = Pattern {
                id: format!("other-{number:04}"),
                number: u64::MAX,
                pattern: pattern.to_owned(),
                wake_stream: None,
            };
            self.run("", Action::SetPattern(pattern));
        }
    }

    /// Sends the commands that the groups' leaders would send now.
    fn lead(&mut self) {
        let notifications = notes(&**self.store.storage(), 9, 9, |_| true).unwrap();
        self.in_flight.extend(notifications.into_iter().map(InFlight::Notify));
        let upkeep = queued(&**self.store.storage(), Queue::Upkeep, 9, |_| true).unwrap();
        let known = load(&**self.store.storage(), "s", &Selection::Active).unwrap().unwrap();
        let watches = known.duties(0).watches;
        if Feature::IndexedLinks.is_in(self.version) && watches.is_empty() && upkeep.contains(&(0, "s".to_owned())) {
            self.run("s", Action::Expire(Nothing {}));
        }
        for (stream, seen) in watches {
            let watcher = Watcher {
                id: "s".to_owned(),
                number: known.number,
                seen,
                ..Watcher::default()
            };
            self.in_flight.push(InFlight::Watch {
                stream,
                watcher,
                unlinks: known.unlinks,
            });
        }
    }

    fn arrive(&mut self, command: InFlight) {
        match command {
            InFlight::Notify(notification) => {
                for watcher in &notification.watchers {
                    let change = Notify {
                        number: watcher.number,
                        stream: notification.stream.clone(),
                        seen: notification.seen.clone(),
                        is_match: watcher.matched.is_some(),
                    };
                    self.run("s", Action::Notify(change));
                }
                self.in_flight.push(InFlight::Settle(notification));
            }
            InFlight::Settle(notification) => drop(self.run("", Action::Settle(notification))),
            InFlight::Watch {
                stream,
                watcher,
                unlinks,
            } => {
                let mut watching = Watching {
                    number: watcher.number,
                    ..Watching::default()
                };
                match self.run(&stream, Action::Watch(watcher.clone())) {
                    Some(Response::Moved(now)) => watching.moved = StreamPositions::from_iter([(stream, now)]),
                    _ => watching.set = StreamPositions::from_iter([(stream, watcher.seen)]),
                }
                self.in_flight.push(InFlight::Watched(Watched { watching, unlinks }));
            }
            InFlight::Watched(watched) if self.version < 5 => drop(self.run("s", Action::Watching(watched.watching))),
            InFlight::Watched(watched) => drop(self.run("s", Action::Watched(watched))),
            InFlight::Pattern(action) => drop(self.run("", action)),
        }
    }

    /// Acknowledges what the subscription knows. It reads no stream, which would hide a lost notification.
    fn work(&mut self) -> bool {
        let Some(wake) = self.subscription().wake else {
            return false;
        };
        if let Some(Response::Subscription(claimed)) = self.run("s", Action::Claim(Claim::default())) {
            let pending = claimed.links.iter().filter(|(_, link)| link.is_pending());
            let acks = pending.map(|(stream, link)| Ack {
                stream: stream.clone(),
                position: link.seen.tail,
            });
            let said = Acknowledge {
                fence: claimed.fence(&wake),
                acks: acks.collect(),
                done: true,
                ..Acknowledge::default()
            };
            self.run("s", Action::Acknowledge(said)).unwrap();
        }
        true
    }

    fn step(&mut self, draw: usize) {
        let stream = [MATCHED, NAMED][draw / 32 % 2];
        match draw % 32 {
            0..3 => drop(self.store.create(stream, text_stream())),
            3 => drop(self.store.create(stream, fork("source", None, 0))),
            4 => drop(self.store.create(stream, text_stream().lasting(Lifetime::Ttl(1)))),
            5..9 => drop(self.store.delete(stream)),
            9 => drop(self.store.append(stream, text("more"))),
            10 => {
                self.store.pass_seconds(2);
                let cutoff = self.store.at();
                self.store.apply(vec![commands::expire(cutoff, 9)]);
            }
            11 => drop(self.work()),
            12 => self.link(stream),
            13 => drop(self.run(
                "s",
                Action::Unlink(Unlink {
                    stream: stream.to_owned(),
                }),
            )),
            14 if stream == NAMED => {
                let late = [Action::SetPattern(self.pattern()), Action::DropPattern(self.pattern())];
                self.in_flight.extend(late.map(InFlight::Pattern));
                self.run("s", Action::Delete(Nothing {}));
                self.subscribe();
            }
            20.. if !self.in_flight.is_empty() => {
                let command = self.in_flight.swap_remove(draw / 64 % self.in_flight.len());
                self.arrive(command);
            }
            _ => self.lead(),
        }
    }

    /// Lets leaders and the worker run until they have nothing to do.
    fn drain(&mut self) {
        for _ in 0..100 {
            let upkeep = queued(&**self.store.storage(), Queue::Upkeep, 9, |_| true).unwrap();
            if upkeep.iter().any(|(_, id)| id == REPAIR_ID) {
                self.run("", Action::Repair(Nothing {})).unwrap();
            }
            if self.subscription().match_at.is_some() {
                self.scan();
            }
            self.lead();
            if !self.work() && self.in_flight.is_empty() && upkeep.is_empty() {
                return;
            }
            while let Some(command) = self.in_flight.pop() {
                self.arrive(command);
            }
        }
        panic!("the work does not end: {:?}", self.subscription());
    }

    /// Appends to all streams, and returns those whose data does not reach the worker.
    fn lost(&mut self) -> Vec<String> {
        self.link(NAMED);
        self.drain();
        for name in &self.names {
            drop(self.store.create(name, text_stream()));
            self.store.append(name, text("last")).unwrap();
        }
        self.drain();
        let links = self.subscription().links;
        let is_lost = |name: &&String| {
            links
                .get(*name)
                .is_none_or(|link| link.seen != self.position(name) || link.is_pending())
        };
        self.names.iter().filter(is_lost).cloned().collect()
    }
}

fn history(version: u32, seed: u64) -> World {
    history_of(World::new(version), seed)
}

fn history_of(mut world: World, seed: u64) -> World {
    for step in 0..10 + seed % 50 {
        world.step(usize::try_from(xxh3_64_with_seed(&step.to_le_bytes(), seed) >> 32).unwrap());
    }
    world
}

#[test]
fn no_interleaving_loses_wakes() {
    let is_release = std::env::var("WEIR_TESTS").is_ok_and(|profile| profile == "release");
    for seed in 0..if is_release { 10_000 } else { 1500 } {
        let version = if seed % 3 == 0 {
            6
        } else {
            RulesVersion::NEWEST.number()
        };
        assert_eq!(history(version, seed).lost(), [""; 0], "seed {seed}");
    }
}

#[test]
fn no_interleaving_loses_wakes_behind_many_patterns() {
    for seed in 0..40 {
        let mut world = World::new(RulesVersion::NEWEST.number());
        world.add_patterns("*/none", 300);
        assert_eq!(history_of(world, seed).lost(), [""; 0], "seed {seed}");
    }
}

#[test]
fn repeated_settle_keeps_later_patterns() {
    let mut world = World::new(RulesVersion::NEWEST.number());
    world.add_patterns("*/none", 300);
    world.store.created(MATCHED, text_stream().with(message("first")));
    let first = notes(&**world.store.storage(), 9, 9, |_| true).unwrap().remove(0);
    assert_eq!(first.watchers, []);
    for _ in 0..3 {
        world.run("", Action::Settle(first.clone()));
    }
    world.drain();
    assert_eq!(world.subscription().links[MATCHED].position(), 5);
}

#[test]
fn unreachable_subscriptions_delay_no_later_pattern() {
    let mut world = World::new(RulesVersion::NEWEST.number());
    world.add_patterns("**", 700);
    world.store.created(MATCHED, text_stream());
    let mut deliver = |may_notify: fn(&str) -> bool| {
        let mut notified = Vec::new();
        while let Some(notification) = notes(&**world.store.storage(), 1, 100, may_notify).unwrap().pop() {
            notified.extend(notification.watchers.iter().map(|watcher| watcher.id.clone()));
            world.run("", Action::Settle(notification));
        }
        notified
    };
    assert_eq!(deliver(|id| id == "s"), ["s"]);
    let others = Vec::from_iter((0..700).map(|number| format!("other-{number:04}")));
    assert_eq!(deliver(|_| true), others);
    for (from, until) in [("m", "o"), ("w", "x")] {
        assert_eq!(world.store.storage().entries(from, until, 1), Ok(Vec::new()));
    }
}

#[test]
fn upgrade_recovers_wakes_lost_by_version_4() {
    let mut losses = BTreeSet::new();
    for seed in 0..600 {
        let mut world = history(4, seed);
        losses.extend(world.lost());
        world.upgrade(5);
        assert_eq!(world.lost(), [""; 0], "seed {seed}");
    }
    assert_eq!(Vec::from_iter(losses), [MATCHED, NAMED]);
}

#[test]
fn repair_covers_every_page() {
    let mut world = World::new(4);
    for number in 0..40 {
        world.run(&format!("before-{number}"), Action::Create(Create::default()));
    }
    // These links are recorded as watched, but their watches do not exist.
    let names = (0..300).map(|number| format!("named/{number}"));
    let set: StreamPositions = names.map(|name| (name, StreamPosition::default())).collect();
    world.names.extend(set.streams.clone());
    world.run("s", Action::Link(set.clone()));
    let number = world.subscription().number;
    world.run(
        "s",
        Action::Watching(Watching {
            number,
            set,
            ..Watching::default()
        }),
    );
    assert_eq!(world.lost().len(), 300);
    world.upgrade(5);
    assert_eq!(world.lost(), [""; 0]);
}

#[test]
fn link_to_new_matching_stream_keeps_pending_bytes() {
    let mut world = World::new(5);
    world.store.created(MATCHED, text_stream().with(message("first")));
    world.link(MATCHED);
    assert_eq!(world.subscription().links[MATCHED].pending_bytes(), 5);
}
