//! Runs random operations on a simple model and on every backend, and compares all replies. No scrub may find damage.

mod retention;
mod steps;
mod sweeps;
mod transcript;
mod world;

use std::collections::BTreeMap;

use std::mem::take;

use bytes::Bytes;
use proptest::strategy::{Strategy, ValueTree as _};
use proptest::test_runner::{Config, TestRunner};
use weir_protocol::{Feature, ListRequest, ReadError, ReadFrom, ReadResult, StreamName, TailEvent};
use weir_storage::command::{Batch, Change, Command, Reply};
use weir_storage::contract::PendingCheckpoint;
use weir_storage::features::retention::Sweep;
use weir_storage::{RedbOptions, RedbStorage, RulesVersion, ScrubCursor};
use xxhash_rust::xxh3::Xxh3;

use self::steps::{Step, all_names, earlier, steps, steps_with_retention};
use self::world::Seen;
pub(crate) use self::world::World;
use crate::support::{Kind, Store, assert_healthy, past_streams};
use crate::{commands, support};

/// Number of random runs for a persistent backend. `WEIR_MODEL_CASES` overrides it.
const CASES: u32 = 40;

/// Runs in memory are cheap, and use the same rules.
const CASES_IN_MEMORY: u32 = 10 * CASES;

#[test]
fn memory_matches_model() {
    compare_runs(Kind::Memory, CASES_IN_MEMORY);
}

#[test]
fn file_matches_model() {
    compare_runs(Kind::File, CASES);
}

#[test]
fn redb_matches_model() {
    compare_runs(Kind::Redb, CASES);
}

fn compare_runs(kind: Kind, cases: u32) {
    compare_runs_by(RulesVersion::FIRST, kind, cases, &steps());
    compare_runs_by(RulesVersion::NEWEST, kind, cases, &steps());
    compare_runs_by(RulesVersion::new(4).unwrap(), kind, cases, &steps_with_retention());
}

fn compare_runs_by(rules: RulesVersion, kind: Kind, cases: u32, steps: &impl Strategy<Value = Vec<Step>>) {
    let cases = std::env::var("WEIR_MODEL_CASES").map_or(cases, |cases| cases.parse().unwrap());
    let config = Config {
        cases,
        failure_persistence: None,
        max_shrink_iters: 4000,
        ..Config::default()
    };
    let run = |steps: Vec<Step>| {
        Run::new(kind, rules).all(&steps);
        Ok(())
    };
    if let Err(error) = TestRunner::new(config).run(steps, run) {
        panic!("{error}");
    }
}

/// Replicas that apply the same log by different rules diverge, so the rules of a released version must never change. If
/// this test fails because a rule changed, the change needs a new version. It also fails if only the random steps changed.
#[test]
fn released_rules_are_unchanged() {
    for (version, expected) in [
        (1, 1_041_529_621_594_844_045),
        (2, 12_074_146_133_104_418_725),
        (3, 12_074_146_133_104_418_725),
        (4, 332_111_905_468_630_682),
        (5, 332_111_905_468_630_682),
        (6, 332_111_905_468_630_682),
    ] {
        assert_eq!(digest_of_rules(version, &steps()), expected, "version {version}");
    }
}

#[test]
fn released_retention_rules_are_unchanged() {
    assert_eq!(digest_of_rules(5, &steps_with_retention()), 17_271_012_040_190_554_442);
}

/// Hashes the commands and replies of fixed histories, which stay at this version.
fn digest_of_rules(version: u32, steps: &impl Strategy<Value = Vec<Step>>) -> u64 {
    let mut runner = TestRunner::deterministic();
    let mut rules = Xxh3::new();
    for _ in 0..100 {
        let mut run = Run::new(Kind::Memory, RulesVersion::new(version).unwrap());
        let mut steps = steps.new_tree(&mut runner).unwrap().current();
        steps.retain(|step| !matches!(step, Step::Upgrade));
        steps.iter().for_each(|step| run.step(step));
        rules.update(run.applications.as_bytes());
    }
    rules.digest()
}

/// A backend and its model.
struct Run {
    /// All commands and their replies, as text.
    applications: String,
    rules: RulesVersion,
    store: Store,
    world: World,
    applied: Option<Bytes>,
    pending: Vec<PendingCheckpoint>,
    /// The sweeps that were planned last.
    sweeps: Vec<Sweep>,
}

impl Run {
    fn new(kind: Kind, rules: RulesVersion) -> Self {
        let (store, mut world) = (Store::new(kind), World::default());
        if rules > RulesVersion::FIRST {
            let upgrade = commands::upgrade(rules);
            world.apply(store.at(), &upgrade);
            store.apply(vec![upgrade]);
        }
        Self {
            applications: String::new(),
            rules,
            store,
            world,
            applied: None,
            pending: Vec::new(),
            sweeps: Vec::new(),
        }
    }

    fn all(mut self, steps: &[Step]) {
        let past = self.store.batch(past_streams().collect());
        past.commands
            .iter()
            .for_each(|(at, command)| drop(self.world.apply(*at, command)));
        self.world.take_changes();
        self.store.storage().apply(past).unwrap();
        // A slow scrub, between whose steps everything else happens.
        let mut cursor = ScrubCursor::default();
        for step in steps {
            self.step(step);
            assert_eq!(self.store.storage().scrub(&mut cursor, 10_000).unwrap().damage, []);
            if cursor.is_done() {
                cursor = ScrubCursor::default();
            }
        }
        self.compare();
        self.reopen();
        self.compare();
        self.store.maintain();
        self.compare();
        if self.rules.has(Feature::Retention) {
            // Housekeeping has left holes in the files.
            self.reopen();
            self.compare();
        }
    }

    /// Ends pending checkpoints in reverse order.
    fn end_checkpoints(&mut self) {
        while let Some(pending) = self.pending.pop() {
            pending().unwrap();
        }
    }

    fn reopen(&mut self) {
        // A pending checkpoint keeps the store open. Some of them are dropped without being run.
        self.pending.truncate(1);
        self.end_checkpoints();
        self.store.storage().checkpoint().unwrap();
        assert_healthy(&**self.store.storage());
        self.store.reopen();
    }

    /// Continues with a copy of the store, as a replica does after a snapshot. Neither that nor housekeeping changes the hash.
    fn snapshot(&mut self) {
        self.end_checkpoints();
        let Some(replica) = self.store.storage().replica() else {
            return;
        };
        let export = replica.export().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let options = RedbOptions {
            path: dir.path().join("store.redb"),
            cache_bytes: 16 << 20,
            waits_for_space: false,
        };
        let (mut import, mut cursor) = (RedbStorage::import(&options).unwrap(), Some(Bytes::new()));
        while let Some(at) = cursor {
            let (chunk, next) = export.piece(&at, 500).unwrap();
            import.put(chunk).unwrap();
            cursor = next;
        }
        import.finish().unwrap();
        let expected = export.digest().unwrap();
        drop(export);
        let digest = |store: &Store| store.replica().export().unwrap().digest().unwrap();
        self.store.maintain();
        assert_eq!(digest(&self.store), expected, "after housekeeping");
        let _old_dir = std::mem::replace(&mut self.store.dir, dir);
        self.store.reopen();
        assert_eq!(digest(&self.store), expected, "after the import");
    }

    /// Applies a batch that the model has answered with `replies`.
    fn commit(&mut self, batch: Batch, replies: &[Reply]) {
        let response = self.store.storage().apply(batch).unwrap();
        assert_eq!(response.replies, replies);
        assert_eq!(by_stream(response.changes), by_stream(self.world.take_changes()));
    }

    fn step(&mut self, step: &Step) {
        let now = self.store.at();
        match step {
            Step::Batch {
                writes,
                durable,
                applied,
            } => {
                let mut commands = Vec::new();
                let mut replies = Vec::new();
                for write in writes {
                    let op = write.op(&self.world, now);
                    if matches!(op, Command::Retention(_)) && self.rules.has(Feature::BindingPolicies) {
                        // The model must learn which streams it has reached before the next command.
                        self.commit(
                            Batch {
                                commands: take(&mut commands),
                                ..Batch::default()
                            },
                            &take(&mut replies),
                        );
                        self.apply(op);
                        continue;
                    }
                    let at = earlier(now, write.back_millis);
                    replies.push(self.world.apply(at, &op));
                    commands.push((at, op));
                }
                self.applications += &transcript::line(&commands, &replies);
                let applied = applied.map(|number| Bytes::from(vec![number; 3]));
                self.applied = applied.clone().or(self.applied.take());
                let batch = Batch {
                    commands,
                    applied,
                    durable: *durable,
                    ..Batch::default()
                };
                self.commit(batch, &replies);
            }
            Step::Pass { millis } => {
                self.store.now = weir_protocol::Timestamp::from_millis(now.steady.as_millis() + millis);
                if self.rules > RulesVersion::FIRST {
                    // A wall clock that is adjusted now and then, in both directions.
                    self.store.wall_ahead = (i64::try_from(*millis).unwrap() * 7919 % 5 - 2) * 40_000;
                }
                if self.rules >= RulesVersion::new(4).unwrap() {
                    self.store.doubt_ms = millis % 3 * 50_000;
                }
            }
            Step::Read { name, from, max_bytes } => {
                let name = name.name(&self.world);
                let from = from.read_from(&self.world, &name);
                self.compare_read(&name, from, *max_bytes);
            }
            Step::List { prefix, after, limit } => self.compare_list(&ListRequest {
                prefix: (*prefix).to_owned(),
                after: after.map(str::to_owned),
                limit: *limit,
                with_expired: false,
            }),
            Step::Reopen => self.reopen(),
            Step::Maintain => drop(self.store.storage().maintain().unwrap()),
            Step::Checkpoint => self.store.storage().checkpoint().unwrap(),
            Step::BeginCheckpoint { applied } => {
                let applied = Bytes::from(vec![*applied; 3]);
                if let Some(replica) = self.store.storage().replica() {
                    self.pending.push(replica.try_checkpoint(applied.clone()).unwrap());
                } else {
                    let mut batch = self.store.batch(Vec::new());
                    batch.applied = Some(applied.clone());
                    self.store.storage().apply(batch).unwrap();
                }
                self.applied = Some(applied);
            }
            // A step of its own would change the sequences whose replies are recorded for the releases.
            Step::EndCheckpoints => {
                self.end_checkpoints();
                if let Some(replica) = self.store.storage().replica() {
                    replica.flush_partly().unwrap();
                }
            }
            Step::Export => drop(self.store.storage().replica().map(|replica| replica.export().unwrap())),
            Step::Upgrade => {
                self.rules = RulesVersion::NEWEST;
                self.apply(commands::upgrade(self.rules));
            }
            Step::PlanSweeps => self.plan_sweeps(),
            Step::Sweep => self.sweep(),
            Step::Settle => self.settle(),
            Step::Snapshot => self.snapshot(),
        }
    }

    fn compare(&self) {
        let (storage, now) = (self.store.storage(), self.store.at());
        assert_eq!(storage.applied().unwrap(), self.applied);
        assert_healthy(&**storage);
        self.world.compare_usage(&**storage, now);
        for name in all_names() {
            assert_eq!(
                support::head(&**storage, &name, now).err(),
                self.world.head(&name, now).err()
            );
            self.compare_read(&name, ReadFrom::Start, u64::MAX);
        }
        self.compare_list(&ListRequest {
            prefix: String::new(),
            after: None,
            limit: 100,
            with_expired: false,
        });
    }

    fn compare_read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64) {
        let now = self.store.at();
        let response = support::read(&**self.store.storage(), name, from, max_bytes, now).map(seen);
        let expected: Result<Seen, ReadError> = self.world.read(name, from, max_bytes, now);
        assert!(
            response == expected,
            "{:?} reads {name} from {from:?}, at most {max_bytes}: {}\ninstead of {}",
            self.store.kind,
            short(&response),
            short(&expected)
        );
    }

    fn compare_list(&self, request: &ListRequest) {
        let now = self.store.at();
        self.world.compare_streams(&**self.store.storage(), request, now);
    }
}

/// The beginning of a value's debug output.
pub(crate) fn short(value: &dyn std::fmt::Debug) -> String {
    format!("{value:?}").chars().take(600).collect()
}

/// Groups events by stream, as only their order within a stream matters.
fn by_stream(changes: Vec<Change>) -> BTreeMap<StreamName, Vec<TailEvent>> {
    let mut events: BTreeMap<StreamName, Vec<TailEvent>> = BTreeMap::new();
    for change in changes {
        events.entry(change.name).or_default().push(change.event);
    }
    events
}

/// Converts a read's result to the model's type.
pub(crate) fn seen(result: ReadResult) -> Seen {
    let messages = result.runs.iter().flat_map(|run| {
        assert_eq!(
            run.lengths.iter().map(|length| *length as usize).sum::<usize>(),
            run.payload.len()
        );
        run.messages().map(|message| message.to_vec()).collect::<Vec<_>>()
    });
    Seen {
        incarnation: result.incarnation,
        start: result.start,
        messages: messages.collect(),
        next_offset: result.next_offset,
        at_tail: result.at_tail,
        closed: result.closed,
        content_type: result.content_type,
        ttl_deadline: result.ttl_deadline,
    }
}
