//! Random histories of subscriptions: the rules of a released version never change.

use bytes::Bytes;
use prost::Message as _;
use weir_protocol::{HeadError, Lifetime, Payload, Timestamp};
use weir_storage::features::subscriptions::{Selection, load};
use weir_storage::{RulesVersion, command};
use weir_subscription::{
    Ack, Acknowledge, Action, Claim, Code, Command, Config, Create, Deliver, Delivery, Fence, MAX_TOLD, Match, Nothing,
    Notification, Notify, Pattern, Reply, Response, Rewatch, Secrets, StreamPosition, StreamPositions, Subscription,
    Unlink, Watcher, Watching, claimed, described, webhook_body,
};
use xxhash_rust::xxh3::Xxh3;

use crate::commands;
use crate::support::{CreateWords as _, Kind, Store, name, text, text_stream};

const IDS: [&str; 2] = ["s", "t"];
const STREAMS: [&str; 5] = ["a", "b", "in/a", "in/b", "wakes"];

/// Replicas that apply the same log by different rules diverge. If this test fails because a rule or a stored record changed,
/// the change needs a new version. It also fails if only the random steps changed.
#[test]
fn released_subscription_rules_are_unchanged() {
    for (version, expected) in [
        (3, 13_960_089_329_484_135_551),
        (4, 8_944_753_868_154_173_270),
        (5, 3_236_906_184_540_347_657),
        (6, 3_236_906_184_540_347_657),
    ] {
        let mut rules = Xxh3::new();
        for seed in 0..150 {
            let mut history = History::new(RulesVersion::new(version).unwrap(), seed);
            for _ in 0..120 {
                history.step();
            }
            rules.update(&history.records);
        }
        assert_eq!(rules.digest(), expected, "version {version}");
    }
}

/// Version 4 reads and writes fewer links per command, and adds what these histories do not use. It has other rules for
/// streams that are gone or unlinked, and other pauses after releases and failed events, so none of these happens here.
#[test]
fn version_4_matches_version_3() {
    for seed in 0..100 {
        let [mut old, mut new] = [3, 4].map(|version| History {
            keeps_to_common_rules: true,
            ..History::new(RulesVersion::new(version).unwrap(), seed)
        });
        for step in 0..120 {
            for history in [&mut old, &mut new] {
                history.step();
            }
            for id in IDS {
                let [old, mut new] = [&old, &new].map(|history| history.subscription(id));
                // Version 3 does not know these.
                if let Some(wake) = new.as_mut().and_then(|new| new.wake.as_mut()) {
                    (wake.announced, wake.has_progress) = (0, false);
                }
                assert_eq!(new, old, "seed {seed}, step {step}");
            }
        }
        assert_eq!(new.refusals, old.refusals, "seed {seed}");
    }
}

/// Version 7 reads only some of the links. While they fit into a wake, clients and workers must not see a difference, whenever
/// the upgrade happens.
#[test]
fn version_7_matches_version_6() {
    const STEPS: u64 = 120;
    let is_release = std::env::var("WEIR_TESTS").is_ok_and(|profile| profile == "release");
    for seed in 0..if is_release { 1000 } else { 100 } {
        let [mut old, mut new] = [(); 2].map(|()| History {
            expires_only_wakes: true,
            ..History::new(RulesVersion::new(6).unwrap(), seed)
        });
        let upgrade_at = if seed % 3 == 0 { 0 } else { seed % STEPS };
        for step in 0..STEPS {
            if step == upgrade_at {
                // Version 7 sets the watches of the links that it indexes again.
                for id in IDS {
                    old.run(id, Action::Rewatch(Rewatch::default()));
                    new.run(id, Action::Rewatch(Rewatch::default()));
                }
                new.store.apply(vec![commands::upgrade(RulesVersion::new(7).unwrap())]);
            }
            old.step();
            new.step();
            assert_eq!(new.visible(), old.visible(), "seed {seed}, step {step}");
        }
    }
}

/// A store, and simulated clients and leaders that send it random commands.
struct History {
    store: Store,
    /// SplitMix64: the same on every machine and with every release of the crates.
    random: u64,
    /// What workers were given so far.
    fences: Vec<Fence>,
    /// All replies and all that is stored, after each step.
    records: Vec<u8>,
    /// Why commands were refused.
    refusals: Vec<Code>,
    /// Whether it skips the steps in which version 4 differs from version 3.
    keeps_to_common_rules: bool,
    /// Whether it skips expiries without a wake, which begin one from version 7 on.
    expires_only_wakes: bool,
    /// The replies since the last call of [`Self::visible`], each with its action.
    replies: Vec<(Action, Reply)>,
}

impl History {
    fn new(rules: RulesVersion, seed: u64) -> Self {
        let store = Store::new(Kind::Memory);
        store.apply(vec![commands::upgrade(rules)]);
        Self {
            store,
            random: seed,
            fences: Vec::new(),
            records: Vec::new(),
            refusals: Vec::new(),
            keeps_to_common_rules: false,
            expires_only_wakes: false,
            replies: Vec::new(),
        }
    }

    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, count: u64) -> u64 {
        self.draw() % count
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[usize::try_from(self.below(from.len() as u64)).unwrap()]
    }

    fn run(&mut self, key: &str, action: Action) -> Reply {
        let command = Command {
            key: key.to_owned(),
            draw: self.draw(),
            second_draw: self.draw(),
            action: Some(action.clone()),
        };
        match self.store.apply(vec![command.into()]).replies.pop() {
            Some(command::Reply::Subscription(reply)) => {
                self.records.extend(reply.encode_length_delimited_to_vec());
                self.refusals
                    .extend(reply.clone().into_result().err().map(|refusal| refusal.code));
                self.replies.push((action, reply.clone()));
                reply
            }
            other => panic!("{other:?}"),
        }
    }

    fn step(&mut self) {
        match self.below(10) {
            0..=2 => self.change_a_stream(),
            3..=5 => self.lead(),
            _ => self.use_a_subscription(),
        }
        for (key, value) in self.store.storage().entries("", "~", usize::MAX).unwrap() {
            self.records.extend_from_slice(key.as_bytes());
            self.records.extend_from_slice(&value);
        }
    }

    /// What clients, workers and the groups of streams have seen since the last call, and can see now.
    fn visible(&mut self) -> Vec<String> {
        let mut visible = Vec::new();
        for (action, reply) in std::mem::take(&mut self.replies) {
            visible.push(match (action, reply.into_result()) {
                // The node adds the links that a response lacks, unless they are pending in a claim.
                (Action::Claim(_), Ok(Response::Subscription(mut response))) => {
                    response.config.pending_only = true;
                    serde_json::to_string(&claimed(&response, response.wake.as_ref().unwrap(), "")).unwrap()
                }
                (_, Ok(Response::Subscription(response))) => format!("{} {}", response.number, response.link_count()),
                (_, result) => format!("{result:?}"),
            });
        }
        for mut subscription in IDS.into_iter().filter_map(|id| self.subscription(id)) {
            visible.push(serde_json::to_string(&described(&subscription, "", MAX_TOLD, |_| None)).unwrap());
            match &subscription.wake {
                Some(wake) if subscription.config.is_webhook() => {
                    visible.push(serde_json::to_string(&webhook_body(&subscription, wake, "")).unwrap());
                }
                _ => {}
            }
            // These are the versions' own bookkeeping.
            subscription.resume_at.clear();
            for link in subscription.links.values_mut() {
                link.sent = None;
            }
            visible.push(format!("{subscription:?}"));
        }
        for (from, until) in [("h", "i"), ("m", "q"), ("w", "x")] {
            visible.push(format!("{:?}", self.store.storage().entries(from, until, usize::MAX)));
        }
        visible
    }

    fn change_a_stream(&mut self) {
        let stream = self.pick(&STREAMS);
        match self.below(8) {
            0 | 1 => {
                let mut create = text_stream();
                if self.one_in(2) {
                    create.payload = Payload::single("first".into()).unwrap();
                }
                if self.one_in(4) && !self.keeps_to_common_rules {
                    create = create.lasting(Lifetime::Ttl(20));
                }
                drop(self.store.create(stream, create));
            }
            2 if self.keeps_to_common_rules => {}
            2 => drop(self.store.delete(stream)),
            3 => {
                let cutoff = self.store.at();
                self.store.apply(vec![commands::expire(cutoff, 10)]);
            }
            _ => drop(self.store.append(stream, text("more"))),
        }
        let pause = [0, 10, 700, 9_000];
        self.store.now = Timestamp::from_millis(self.store.now.as_millis() + self.pick(&pause));
    }

    /// A stream's position as a reader sees it. Sometimes it is stale.
    fn seen(&mut self, stream: &str) -> StreamPosition {
        let seen = match self.store.storage().head(&name(stream), self.store.at()) {
            Ok(head) => StreamPosition {
                incarnation: head.incarnation.id,
                tail: head.next_offset.position(),
                ..StreamPosition::default()
            },
            Err(HeadError::NotFound | HeadError::Gone) => StreamPosition::default(),
            Err(error) => panic!("{error}"),
        };
        if self.one_in(8) {
            StreamPosition {
                tail: seen.tail / 2,
                ..seen
            }
        } else {
            seen
        }
    }

    fn look(&mut self, streams: impl IntoIterator<Item = String>) -> StreamPositions {
        streams
            .into_iter()
            .map(|stream| {
                let seen = self.seen(&stream);
                (stream, seen)
            })
            .collect()
    }

    fn subscription(&self, id: &str) -> Option<Subscription> {
        load(&**self.store.storage(), id, &Selection::All).unwrap()
    }

    /// Notifications as leaders of version 3 read them: each with the first `limit` watchers, whatever their positions.
    fn notes(&self, limit: usize) -> Vec<Notification> {
        let entries = |from: &str, until: &str, limit| self.store.storage().entries(from, until, limit).unwrap();
        let note = |(key, value): (String, Bytes)| {
            let (stream, seen) = (key[1..].to_owned(), StreamPosition::decode(value).unwrap());
            let found = entries(&format!("w{stream}\u{1}"), &format!("w{stream}\u{2}"), limit);
            let is_whole = found.len() < limit;
            let watchers = found.into_iter().map(|(_, value)| Watcher::decode(value).unwrap());
            let watchers = watchers.filter(|watcher| watcher.matched.is_some() || watcher.seen.differs(&seen));
            Notification {
                watchers: watchers.collect(),
                stream,
                seen,
                is_whole,
                kept: Vec::new(),
            }
        };
        entries("n", "o", 9).into_iter().map(note).collect()
    }

    /// Does what the leaders of the groups do.
    fn lead(&mut self) {
        let id = self.pick(&IDS);
        let known = self.subscription(id).unwrap_or_default();
        match self.below(6) {
            0 | 1 => {
                let limit = if self.one_in(4) { 1 } else { 9 };
                for note in self.notes(limit) {
                    for watcher in &note.watchers {
                        let change = Notify {
                            number: watcher.number,
                            stream: note.stream.clone(),
                            seen: note.seen.clone(),
                            is_match: watcher.matched.is_some(),
                        };
                        self.run(&watcher.id, Action::Notify(change));
                    }
                    self.run(&note.stream.clone(), Action::Settle(note));
                }
            }
            2 | 3 => {
                let unwatched = known.links.iter().filter(|(_, link)| !link.watched);
                let (mut set, mut moved) = (Vec::new(), Vec::new());
                for (stream, link) in unwatched {
                    let watcher = Watcher {
                        id: id.to_owned(),
                        number: known.number,
                        seen: link.seen.clone(),
                        ..Watcher::default()
                    };
                    match self.run(stream, Action::Watch(watcher)).into_result() {
                        Ok(Response::Moved(now)) => moved.push((stream.clone(), now)),
                        _ => set.push((stream.clone(), link.seen.clone())),
                    }
                }
                let watching = Watching {
                    number: known.number,
                    set: set.into_iter().collect(),
                    moved: moved.into_iter().collect(),
                };
                self.run(id, Action::Watching(watching));
            }
            4 if self.expires_only_wakes && known.wake.is_none() => {}
            4 => {
                self.run(id, Action::Expire(Nothing {}));
            }
            _ => {
                let Some(pattern) = known.config.pattern.clone() else {
                    return;
                };
                if self.keeps_to_common_rules && known.match_at.is_none() {
                    return;
                }
                let pattern = Pattern {
                    id: id.to_owned(),
                    number: known.number,
                    pattern,
                    wake_stream: known.config.wake_stream.clone(),
                };
                self.run("", Action::SetPattern(pattern.clone()));
                let found = STREAMS.map(str::to_owned).into_iter();
                let found = self.look(found.filter(|stream| pattern.matches(stream)));
                let found = Match {
                    number: known.number,
                    found,
                    is_last: !self.one_in(3),
                };
                self.run(id, Action::Match(found));
                if self.one_in(9) {
                    self.run("", Action::DropPattern(pattern));
                }
            }
        }
    }

    fn config(&mut self) -> Config {
        let is_webhook = self.one_in(2);
        Config {
            webhook_url: is_webhook.then(|| "https://example.org/".to_owned()),
            wake_stream: (!is_webhook).then(|| "wakes".to_owned()),
            pattern: self.pick(&[None, Some("in/*"), Some("**")]).map(str::to_owned),
            streams: vec!["a".to_owned(), "in/a".to_owned()],
            lease_ttl_ms: self.pick(&[1_000, 8_000]),
            description: None,
            ..Config::default()
        }
    }

    /// Does what clients, workers and receivers do.
    fn use_a_subscription(&mut self) {
        let id = self.pick(&IDS);
        let Some(known) = self.subscription(id) else {
            let config = self.config();
            let seen = self.look(config.streams.clone()).seen;
            let create = Create {
                config,
                base_url: "http://example.org".to_owned(),
                seen,
                ..Create::default()
            };
            self.run(id, Action::Create(create));
            return;
        };
        if let Some(wake) = &known.wake {
            self.fences.push(Fence {
                number: known.number,
                generation: known.generation,
                wake_id: wake.id.clone(),
            });
        }
        let last = self.fences.iter().rfind(|fence| fence.number == known.number);
        let fence = match last.cloned() {
            Some(last) if !self.one_in(8) => last,
            _ if self.fences.is_empty() => Fence::default(),
            _ => {
                let at = self.below(self.fences.len() as u64);
                self.fences[usize::try_from(at).unwrap()].clone()
            }
        };
        let stream = self.pick(&STREAMS).to_owned();
        let action = match self.below(20) {
            0 => Action::Delete(Nothing {}),
            1 if self.keeps_to_common_rules => return,
            1 => Action::Unlink(Unlink { stream }),
            2 if self.keeps_to_common_rules && stream == "wakes" => return,
            2 => Action::Link(self.look([stream])),
            3 => Action::KeepSecrets(Secrets::new([1; 32], [2; 32])),
            4 => Action::Create(Create {
                config: self.config(),
                ..Create::default()
            }),
            5..=8 => Action::Claim(Claim {
                worker: self.pick(&["one", "two"]).to_owned(),
                seen: self.look(known.links.into_keys()),
            }),
            9 if self.keeps_to_common_rules => return,
            9 => Action::Release(fence),
            10..=13 => {
                let delivery = self.pick(&[Delivery::Failed, Delivery::Accepted, Delivery::Done]);
                if self.keeps_to_common_rules && delivery == Delivery::Failed && !known.config.is_webhook() {
                    return;
                }
                Action::Deliver(Deliver {
                    fence,
                    delivery: delivery.into(),
                    failure: "no answer".to_owned(),
                    status: None,
                })
            }
            _ => {
                let mut acks = Vec::new();
                for (stream, link) in &known.links {
                    if self.one_in(3) {
                        continue;
                    }
                    let beyond = u64::from(self.one_in(20));
                    let position = self.pick(&[link.position(), link.seen.tail, link.seen.tail]) + beyond;
                    acks.push(Ack {
                        stream: stream.clone(),
                        position,
                    });
                }
                Action::Acknowledge(Acknowledge {
                    fence,
                    acks,
                    done: self.one_in(2),
                    seen: self.look(known.links.into_keys()),
                    is_callback: known.config.webhook_url.is_some() != self.one_in(20),
                })
            }
        };
        let key = if matches!(action, Action::KeepSecrets(_)) {
            ""
        } else {
            id
        };
        self.run(key, action);
    }
}
