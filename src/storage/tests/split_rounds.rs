//! A child that follows its parent in rounds: that it ends up the same, and what the rounds cost.

use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::{Lifetime, slot};
use weir_storage::command::{self, Batch, Retain};
use weir_storage::contract::Maintenance as _;
use weir_storage::features::retention::{self, GroupPolicies, Limits, Policy, PolicyState, Sweep};
use weir_storage::features::split::{Command, Phase, Plan, SlotSet, Step};
use weir_storage::{ChildProgress, ChildStore, RedbOptions, RedbStorage, RulesVersion, Storage as _};
use weir_subscription::{Action, Config, Nothing, StreamPosition, Watcher};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::commands;
use crate::counted::CountedFiles;
use crate::splits::{Child, ID, fence, finish_phase, leaving, named, prepare, verify};
use crate::support::{AppendWords as _, BEGIN, CreateWords as _, fork, message, name, offset, text, text_stream};
use crate::tier::Tiered;

/// Numbers that depend only on a seed.
struct Draws(u64);

impl Draws {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 += 1;
        xxh3_64(&self.0.to_le_bytes()) % limit
    }

    /// Three of four leave.
    fn stream(&mut self) -> String {
        let number = self.below(8);
        named(&format!("{}/{number}-", number % 3), number > 1)
    }
}

fn change_stream(parent: &mut Tiered, draws: &mut Draws) {
    let stream = draws.stream();
    let tail = parent.store.head(&stream).map_or(0, |head| head.next_offset.position());
    let op = match draws.below(16) {
        0..=2 => commands::create(name(&stream), text_stream().with(message("first"))),
        3 => commands::create(name(&stream), text_stream().lasting(Lifetime::Ttl(20))),
        4..=5 => commands::create(name(&stream), fork(&draws.stream(), None, 0)),
        6..=9 => {
            let producer = draws.below(3).to_string();
            commands::append(name(&stream), text("a message").by(&producer, draws.0, 0))
        }
        10..=11 => commands::trim(name(&stream), offset(draws.below(tail + 1))),
        12 => commands::delete(name(&stream)),
        // If a trim comes between two of these, their release leaves a pin behind.
        13..=14 => commands::retain(Retain {
            request: fork(&stream, None, 0).fork.unwrap(),
            content_type: None,
            lifetime: Lifetime::Forever,
            fork: name("elsewhere"),
            fork_id: 1,
            boundary: None,
        }),
        _ => {
            for reference in parent.store.replica().references(None, 100).unwrap().references {
                if reference.fork_id == 1 {
                    parent.apply(command::Release(reference));
                }
            }
            return;
        }
    };
    parent.apply(op);
}

fn install_policies(parent: &mut Tiered, draws: &mut Draws) {
    let mut policies = GroupPolicies {
        revision: draws.0,
        ..GroupPolicies::default()
    };
    for prefix in ["q", "q/*"] {
        let mut state = PolicyState::from(Policy {
            prefix: prefix.to_owned(),
            retention: (draws.below(2) == 0).then_some(Limits {
                bytes: None,
                seconds: Some(30),
            }),
            max_bytes: (draws.below(4) > 0).then_some(1 << 30),
            max_streams: None,
        });
        state.each_child = prefix.ends_with('*');
        policies.states.push(state);
    }
    parent.apply(command::Install { policies, scan: 3 });
}

fn sweep(parent: &mut Tiered) {
    parent.store.pass_seconds(7);
    let cutoff = parent.store.at();
    parent.apply(commands::expire(cutoff, 10));
    let due = retention::due(&**parent.store.storage(), parent.store.now, 3).unwrap();
    let sweeps = due.iter().map(|stream| Sweep {
        stream: stream.to_string(),
        ..Sweep::default()
    });
    parent.apply(retention::Command {
        install: None,
        scan: 3,
        sweeps: sweeps.collect(),
    });
}

fn change_subscription(parent: &mut Tiered, draws: &mut Draws) {
    let id = format!("s{}", draws.below(4));
    let (key, action) = match draws.below(3) {
        0 => {
            let create = weir_subscription::Create {
                config: Config {
                    wake_stream: Some("wakes".to_owned()),
                    streams: vec![draws.stream()],
                    lease_ttl_ms: 1000,
                    ..Config::default()
                },
                seen: vec![StreamPosition::default()],
                ..weir_subscription::Create::default()
            };
            (id, Action::Create(create))
        }
        1 => (id, Action::Delete(Nothing {})),
        _ => {
            let watcher = Watcher {
                id,
                number: 7,
                seen: StreamPosition::default(),
                ..Watcher::default()
            };
            (draws.stream(), Action::Watch(watcher))
        }
    };
    parent.apply(weir_subscription::Command {
        key,
        draw: 7,
        second_draw: 8,
        action: Some(action),
    });
}

fn change(parent: &mut Tiered, draws: &mut Draws) {
    match draws.below(32) {
        0 => install_policies(parent, draws),
        1 => sweep(parent),
        2..=3 => change_subscription(parent, draws),
        4..=6 => {
            parent.command(|command| command.set_recalls = Some(false));
            let publish = parent.upload(700 + draws.below(301));
            parent.publish(publish);
        }
        7 => parent.recall(2),
        8 => parent.collect(2),
        9 => {
            parent.store.storage().checkpoint().unwrap();
            parent.store.maintain();
        }
        _ => change_stream(parent, draws),
    }
}

#[test]
fn child_that_follows_random_changes_is_the_same_as_one_built_behind_the_fence() {
    let mut hashes = Xxh3::new();
    for seed in 0..24 {
        let mut parent = Tiered::new(RulesVersion::new(9).unwrap());
        let mut draws = Draws(seed << 32);
        (0..30).for_each(|_| change(&mut parent, &mut draws));
        prepare(&mut parent);
        let mut early = Child::begin();
        for number in 0..120 {
            change(&mut parent, &mut draws);
            for _ in 0..draws.below(2 + seed % 6) {
                early.step(&parent);
            }
            match (number, seed % 8) {
                (10, _) => finish_phase(&mut parent, Phase::Converting),
                // A snapshot replaces the store.
                (60, 0) => parent.store.reopen(),
                (60, 1) => parent.update(|update| update.begin_lineage = Some(5)),
                _ => {}
            }
        }
        fence(&mut parent);
        let (child, built) = early.finish(&parent);
        let (late, late_built) = Child::begin().finish(&parent);
        let hash = verify(&late.store);
        assert_eq!((verify(&child.store), &built), (hash, &late_built), "seed {seed}");
        child.store.maintain();
        assert_eq!(verify(&child.store), hash, "seed {seed}");
        hashes.update(&hash.to_le_bytes());
        hashes.update(format!("{:?}", built.quotas).as_bytes());
    }
    // The children that the first release of version 9 builds. Its replicas may take part in the same split.
    assert_eq!(hashes.digest(), 5_449_729_083_632_015_420);
}

fn apply(store: &RedbStorage, ops: impl IntoIterator<Item = command::Command>) {
    store.apply(Batch::of(ops, BEGIN.into())).unwrap();
}

#[test]
fn copy_writes_in_key_order_and_fence_costs_only_the_changes() {
    const STREAMS: u64 = 6000;
    let dir = tempfile::tempdir().unwrap();
    let (parent_files, child_files) = (CountedFiles::default(), CountedFiles::default());
    let parent = parent_files.open_store(&dir.path().join("parent"));
    let reply = |number: u64| format!("replies/{:016x}", xxh3_64(&number.to_le_bytes()));
    let append = |number, seq| commands::append(name(&reply(number)), text(&"x".repeat(500)).by("backend", 0, seq));
    let step = |step| command::Command::from(Command::new(ID, step));
    apply(&parent, [commands::upgrade(RulesVersion::NEWEST)]);
    let create = |number| commands::create(name(&reply(number)), text_stream().lasting(Lifetime::Ttl(1 + number)));
    apply(
        &parent,
        (0..STREAMS).flat_map(|number| [create(number), append(number, 0)]),
    );
    let plan = Plan::new((1, 2), SlotSet::default().complement(), leaving());
    apply(&parent, [Step::Prepare(plan), Step::Continue(u32::MAX)].map(step));
    parent.checkpoint().unwrap();

    let options = RedbOptions {
        path: dir.path().join("child"),
        cache_bytes: 512 << 10,
        waits_for_space: false,
    };
    let mut child = ChildStore::begin(&options, Arc::new(child_files.clone()), ID).unwrap();
    let mut round = || loop {
        match child.advance(&parent).unwrap() {
            ChildProgress::Copying => {}
            progress => break progress,
        }
    };
    let is_leaving = |number: &u64| leaving().contains(slot::of_name(&reply(*number)));
    let running = Vec::from_iter((0..STREAMS).filter(is_leaving));
    assert_eq!(round(), ChildProgress::Round(500 * running.len() as u64));
    // A stream takes about 800 bytes. redb writes the pages of a transaction twice if its cache cannot hold them.
    let copy = child_files.take();
    assert!(copy.written_bytes < 1800 * running.len(), "{copy:?}");

    apply(&parent, running[..3].iter().map(|number| append(*number, 1)));
    apply(&parent, [Step::Seal(()), Step::Fence(())].map(step));
    parent_files.take();
    assert!(matches!(round(), ChildProgress::Complete(_)));
    child.finish(Bytes::new()).unwrap();
    let (read, written) = (parent_files.take(), child_files.take());
    assert!(read.reads + written.reads < 50, "{read:?} {written:?}");
    assert!(written.written_bytes < 300_000, "{written:?}");
}
