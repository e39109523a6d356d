//! Runs random operations beside a model of snapshots, of the totals of a policy's children, and of the deletion of empty
//! streams. The store is reopened and split on the way.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use weir_protocol::{Offset, slot};
use weir_storage::RulesVersion;
use weir_storage::command::{self, Command, Refusal, Reply, WriteReply};
use weir_storage::features::retention::{self, GroupPolicies, Limits, Policy, PolicyState, Sweep, Totals, UsageQuery};

use crate::commands;
use crate::splits::{drop_more, leaving, split};
use crate::support::{AppendWords, fork, name, offset, text, text_stream};
use crate::tier::Tiered;

const USERS: [&str; 3] = ["users/a", "users/ab", "users/b"];
const AGE_SECONDS: u64 = 100;

#[derive(Debug, Clone)]
enum Step {
    Create(usize),
    /// Whether it is marked, and whether it is sent twice.
    Append(usize, bool, bool),
    /// Of which stream, and how many messages before its tail.
    Fork(usize, usize, u64),
    Trim(usize, u64),
    Delete(usize),
    /// Whether `users/*` has a quota, and whether it deletes empty streams.
    Policy(bool, bool),
    Wait(u64),
    Reopen,
    Split,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let stream = || 0..9_usize;
    let step = prop_oneof![
        4 => stream().prop_map(Step::Create),
        12 => (stream(), any::<bool>(), any::<bool>()).prop_map(|(stream, marks, repeats)| Step::Append(stream, marks, repeats)),
        4 => (stream(), stream(), 0..3_u64).prop_map(|(stream, source, back)| Step::Fork(stream, source, back)),
        2 => (stream(), 0..3_u64).prop_map(|(stream, back)| Step::Trim(stream, back)),
        1 => stream().prop_map(Step::Delete),
        2 => (any::<bool>(), any::<bool>()).prop_map(|(counts, deletes)| Step::Policy(counts, deletes)),
        2 => (1..70_u64).prop_map(Step::Wait),
        1 => Just(Step::Reopen),
        1 => Just(Step::Split),
    ];
    vec(step, 1..80)
}

fn path(stream: usize) -> String {
    format!("{}/{stream}", USERS[stream % USERS.len()])
}

/// Every message has one byte.
#[derive(Clone, Copy, Default)]
struct Stream {
    earliest: u64,
    tail: u64,
    snapshot: Option<u64>,
    written_at: u64,
}

#[derive(Default)]
struct Model {
    groups: Vec<Tiered>,
    streams: BTreeMap<String, Stream>,
    policies: GroupPolicies,
    seconds: u64,
    producers: u64,
}

impl Model {
    fn place(&self, path: &str) -> usize {
        usize::from(self.groups.len() > 1 && leaving().contains(slot::of_name(path)))
    }

    fn apply(&mut self, path: &str, op: impl Into<Command>) -> Reply {
        let place = self.place(path);
        self.groups[place].apply(op)
    }

    fn step(&mut self, step: &Step) {
        let written_at = self.seconds;
        match *step {
            Step::Create(stream) => {
                let path = path(stream);
                if let Reply::Create(WriteReply { result: Ok(_), .. }) =
                    self.apply(&path, commands::create(name(&path), text_stream()))
                {
                    self.streams.entry(path).or_default();
                }
            }
            Step::Append(stream, marks, repeats) => {
                self.producers += 1;
                let path = path(stream);
                let op = command::Append::new(name(&path), text("x").by(&self.producers.to_string(), 0, 0));
                let marked = command::Append {
                    is_snapshot: true,
                    ..op.clone()
                };
                self.apply(&path, if marks { marked.clone() } else { op });
                if repeats {
                    self.apply(&path, marked);
                }
                if let Some(stream) = self.streams.get_mut(&path) {
                    stream.snapshot = marks.then_some(stream.tail).or(stream.snapshot);
                    (stream.tail, stream.written_at) = (stream.tail + 1, written_at);
                }
            }
            Step::Fork(stream, source, back) => {
                let (path, source) = (path(stream), path(source));
                if let Some(mut inherited) = self.streams.get(&source).copied()
                    && self.place(&path) == self.place(&source)
                    && !self.streams.contains_key(&path)
                {
                    (inherited.tail, inherited.written_at) = (inherited.tail.saturating_sub(back), written_at);
                    inherited.snapshot.take_if(|snapshot| *snapshot >= inherited.tail);
                    let op = commands::create(name(&path), fork(&source, Some(inherited.tail), 0));
                    if let Reply::Create(WriteReply { result: Ok(_), .. }) = self.apply(&path, op) {
                        self.streams.insert(path, inherited);
                    }
                }
            }
            Step::Trim(stream, back) => {
                let path = path(stream);
                if let Some(stream) = self.streams.get_mut(&path) {
                    stream.earliest = stream.earliest.max(stream.tail.saturating_sub(back));
                    let op = commands::trim(name(&path), offset(stream.earliest));
                    self.apply(&path, op);
                }
            }
            Step::Delete(stream) => {
                self.apply(&path(stream), commands::delete(name(&path(stream))));
                self.streams.remove(&path(stream));
            }
            Step::Policy(counts, deletes) => self.install(counts, deletes),
            Step::Wait(seconds) => {
                self.seconds += seconds;
                self.groups
                    .iter_mut()
                    .for_each(|group| group.store.pass_seconds(seconds));
            }
            Step::Reopen => self.groups.iter_mut().for_each(|group| group.store.reopen()),
            Step::Split if self.groups.len() == 1 => {
                let child = split(&mut self.groups[0]);
                self.groups.push(child);
            }
            Step::Split => {}
        }
    }

    fn install(&mut self, counts: bool, deletes: bool) {
        let mut state = PolicyState::from(Policy {
            prefix: "users/*".to_owned(),
            retention: deletes.then_some(Limits {
                bytes: None,
                seconds: Some(AGE_SECONDS),
            }),
            max_bytes: counts.then_some(1),
            max_streams: None,
        });
        (state.each_child, state.delete_when_empty) = (true, deletes);
        self.policies.revision += 1;
        self.policies.states = Vec::from_iter((counts || deletes).then_some(state));
        for group in &mut self.groups {
            group.apply(command::Install {
                policies: self.policies.clone(),
                scan: 1,
            });
        }
    }

    /// The leaders' background work.
    fn sweep(&mut self) {
        drop_more(&mut self.groups[0]);
        for group in &mut self.groups {
            loop {
                let due = retention::due(&**group.store.storage(), group.store.now, usize::MAX).unwrap();
                if due.is_empty() && !retention::has_scans(&**group.store.storage()).unwrap() {
                    break;
                }
                let sweeps = due
                    .iter()
                    .map(|name| Sweep {
                        stream: name.to_string(),
                        ..Sweep::default()
                    })
                    .collect();
                group.apply(retention::Command {
                    install: None,
                    scan: 2,
                    sweeps,
                });
            }
        }
    }

    fn check(&mut self) {
        let policy = self.policies.states.first().cloned().unwrap_or_default();
        let is_old = |stream: &Stream| stream.tail > 0 && stream.written_at + AGE_SECONDS < self.seconds;
        self.streams
            .retain(|_, stream| !(policy.delete_when_empty && is_old(stream)));
        for path in (0..9).map(path) {
            let store = &self.groups[self.place(&path)].store;
            let head = store.storage().head(&name(&path), store.at()).ok();
            assert_eq!(head.is_some(), self.streams.contains_key(&path), "{path}");
            if let Some((head, stream)) = head.zip(self.streams.get_mut(&path)) {
                // The tests in `model/` check how far the age limit trims.
                assert!(policy.delete_when_empty || head.window.earliest.position() == stream.earliest);
                stream.earliest = head.window.earliest.position();
                stream.snapshot.take_if(|snapshot| *snapshot < stream.earliest);
                assert_eq!(head.snapshot.map(Offset::position), stream.snapshot, "{path}");
            }
        }
        for (group, user) in self.groups.iter().flat_map(|group| USERS.map(|user| (group, user))) {
            let (storage, now) = (&**group.store.storage(), group.store.at());
            let query = UsageQuery {
                prefix: user.to_owned(),
                ..UsageQuery::default()
            };
            let is_counted = policy.policy.has_quota() || group.store.replica().ownership().split.is_some();
            let counted = if is_counted {
                storage.usage(&query, now).unwrap().total
            } else {
                Totals::default()
            };
            assert_eq!(retention::child_totals(storage, user, now).unwrap(), counted, "{user}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn store_matches_model(steps in steps()) {
        let mut model = Model::default();
        model.groups.push(Tiered::new(RulesVersion::NEWEST));
        for step in &steps {
            model.step(step);
            model.sweep();
            model.check();
        }
    }
}

#[test]
fn earlier_rules_refuse_snapshots_and_options() {
    let mut group = Tiered::new(RulesVersion::new(5).unwrap());
    group.apply(commands::create(name("s"), text_stream()));
    let marked = command::Append {
        is_snapshot: true,
        ..command::Append::new(name("s"), text("x"))
    };
    for op in [
        Command::from(marked),
        command::Install {
            policies: Default::default(),
            scan: 1,
        }
        .into(),
    ] {
        assert_eq!(group.apply(op), Reply::Refused(Refusal::Unsupported));
    }
    assert_eq!(group.store.head("s").unwrap().next_offset, Offset::ZERO);
}
