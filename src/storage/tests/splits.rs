//! The steps of a split in a parent's store, and the child that is built from it.

use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::{CreateError, Lifetime, ListRequest, ReadFrom, Timestamp, slot};
use weir_storage::command::{self, Operation as _, Refusal, Reply, Target, WriteReply};
use weir_storage::features::retention::{self, Policy, PolicySet, Totals};
use weir_storage::features::split::{Built, Command, Phase, Plan, SOURCE_MOVED, SlotSet, Step, WRONG_GROUP};
use weir_storage::features::{forks, tier};
use weir_storage::{ChildProgress, ChildStore, ExportVerifier, Moment, RealFiles, RedbOptions, RulesVersion};

use crate::commands;
use crate::support::{
    ALL, AppendWords, CreateWords, Kind, Store, assert_healthy, fork, message, name, offset, text, text_stream, texts,
};
use crate::tier::Tiered;

pub(crate) const ID: u64 = 7;

pub(crate) fn leaving() -> SlotSet {
    SlotSet::of(|slot| slot % 2 == 1)
}

/// The name of a stream that leaves or stays.
pub(crate) fn named(prefix: &str, leaves: bool) -> String {
    let mut names = (0..).map(|number| format!("q/{prefix}{number}"));
    names
        .find(|name| leaving().contains(slot::of_name(name)) == leaves)
        .unwrap()
}

fn step(parent: &mut Tiered, step: Step) -> Option<Phase> {
    parent.apply(Command::new(ID, step));
    parent.store.replica().ownership().phase()
}

/// In the smallest steps, so that every cursor is used.
pub(crate) fn finish_phase(parent: &mut Tiered, phase: Phase) {
    while step(parent, Step::Continue(1)) == Some(phase) {}
}

pub(crate) fn prepare(parent: &mut Tiered) {
    let plan = Plan::new((1, 2), SlotSet::default().complement(), leaving());
    assert_eq!(step(parent, Step::Prepare(plan)), Some(Phase::Converting));
}

pub(crate) fn fence(parent: &mut Tiered) {
    assert_eq!(step(parent, Step::Seal(())), Some(Phase::Sealed));
    assert_eq!(step(parent, Step::Fence(())), Some(Phase::Fenced));
}

fn create(parent: &mut Tiered, stream: &str, first: &str) {
    let created = parent.apply(commands::create(name(stream), text_stream().with(message(first))));
    assert!(
        matches!(created, Reply::Create(WriteReply { result: Ok(_), .. })),
        "{created:?}"
    );
}

/// A child that is being built.
pub(crate) struct Child(Store, ChildStore);

impl Child {
    pub(crate) fn begin() -> Self {
        let mut store = Store::new(Kind::Redb);
        store.close();
        let options = RedbOptions {
            path: store.dir.path().join("store.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        Self(store, ChildStore::begin(&options, Arc::new(RealFiles), ID).unwrap())
    }

    pub(crate) fn step(&mut self, parent: &Tiered) -> ChildProgress {
        self.1.advance(parent.store.replica()).unwrap()
    }

    fn round(&mut self, parent: &Tiered) -> ChildProgress {
        let mut steps = std::iter::repeat_with(|| self.step(parent));
        steps.find(|progress| *progress != ChildProgress::Copying).unwrap()
    }

    pub(crate) fn finish(mut self, parent: &Tiered) -> (Tiered, Built) {
        let last_round = match self.round(parent) {
            // It began before the fence.
            ChildProgress::Round(_) => self.round(parent),
            progress => progress,
        };
        let ChildProgress::Complete(built) = last_round else {
            panic!("the child is not complete");
        };
        self.1.finish(Bytes::from_static(b"first")).unwrap();
        self.0.open();
        let mut child = Tiered::new(RulesVersion::NEWEST);
        let needed = tier::scan_leaving(parent.store.replica(), None).unwrap().objects;
        child.bucket = (needed.iter().map(|id| (id.in_child(ID, 0), parent.bucket[id].clone()))).collect();
        child.store = self.0;
        verify(&child.store);
        (child, built)
    }
}

/// Runs a split until the parent begins to drop the moved data. Returns the child.
pub(crate) fn split(parent: &mut Tiered) -> Tiered {
    prepare(parent);
    finish_phase(parent, Phase::Converting);
    fence(parent);
    let (mut child, built) = Child::begin().finish(parent);
    step(parent, Step::Built(built));
    step(parent, Step::Drop(1));
    child.store.now = parent.store.now;
    child
}

/// Drops a little more, if anything is left.
pub(crate) fn drop_more(parent: &mut Tiered) {
    step(parent, Step::Continue(2));
}

/// Verifies a store as a scrub and a snapshot do, and returns its hash.
pub(crate) fn verify(store: &Store) -> u128 {
    assert_healthy(&**store.storage());
    let (export, mut verifier) = (store.replica().export().unwrap(), ExportVerifier::default());
    verifier
        .put(export.piece(&Bytes::new(), usize::MAX).unwrap().0)
        .unwrap();
    verifier.finish().unwrap();
    export.digest().unwrap()
}

fn read(group: &Tiered, stream: &str) -> String {
    texts(&group.read(&name(stream), ReadFrom::Start, ALL).unwrap()).concat()
}

fn listed(group: &Tiered) -> Vec<String> {
    let request = ListRequest {
        prefix: String::new(),
        after: None,
        limit: 100,
        with_expired: false,
    };
    let page = group.store.storage().list_streams(&request, group.store.at()).unwrap();
    page.streams.iter().map(|stream| stream.name.to_string()).collect()
}

fn used(group: &Tiered) -> Totals {
    retention::policies(&**group.store.storage()).unwrap().states[0].used
}

#[test]
fn child_has_all_pages_of_producers() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let stream = named("p", true);
    create(&mut parent, &stream, "x");
    let append_all = |group: &mut Tiered| {
        for producer in 0..4200 {
            group.apply(commands::append(
                name(&stream),
                text("x").by(&producer.to_string(), 0, 0),
            ));
        }
        group.store.head(&stream).unwrap().next_offset
    };
    assert_eq!(append_all(&mut parent), offset(4201));
    assert_eq!(append_all(&mut split(&mut parent)), offset(4201));
}

#[test]
fn child_is_identical_whenever_copied() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let [grows, trimmed, deleted, tiered, large] = ["g", "t", "d", "c", "l"].map(|prefix| named(prefix, true));
    let (stays, chunk) = (named("s", false), "x".repeat(1 << 20));
    for stream in [&grows, &trimmed, &deleted, &tiered, &large, &stays] {
        create(&mut parent, stream, "one");
    }
    (0..20).for_each(|_| drop(parent.apply(commands::append(name(&large), text(&chunk)))));
    prepare(&mut parent);
    finish_phase(&mut parent, Phase::Converting);
    let mut early = Child::begin();
    assert_eq!(early.round(&parent), ChildProgress::Round((20 << 20) + 15));

    parent.apply(commands::trim(name(&large), offset(3 + (19 << 20))));
    parent.apply(commands::delete(name(&deleted)));
    parent.offload();
    for stream in [&grows, &trimmed] {
        parent.apply(commands::append(name(stream), text("two").by("p", 0, 0)));
    }
    assert_eq!(early.round(&parent), ChildProgress::Round(6));
    parent.apply(commands::trim(name(&trimmed), offset(3)));
    parent.apply(commands::append(name(&grows), text("three")));
    fence(&mut parent);
    let (mut child, _) = early.finish(&parent);

    // The parent keeps serving its remaining slots.
    parent.apply(commands::delete(name(&stays)));
    create(&mut parent, &stays, "again");
    let (late, _) = Child::begin().finish(&parent);
    assert_eq!(verify(&child.store), verify(&late.store));
    child.store.maintain();
    assert_eq!(verify(&child.store), verify(&late.store));
    assert_eq!(
        [&grows, &trimmed, &tiered].map(|stream| read(&child, stream)),
        ["onetwothree", "two", "one"]
    );
    assert_eq!(read(&child, &large), chunk);
    let Reply::Append(WriteReply { result: Ok(again), .. }) =
        child.apply(commands::append(name(&grows), text("two").by("p", 0, 0)))
    else {
        panic!("the append failed");
    };
    assert!(again.producer.unwrap().duplicate);
    create(&mut child, &deleted, "new");
    assert_eq!(child.store.head(&deleted).unwrap().incarnation.id, 7);

    // Each group frees its own objects.
    step(&mut parent, Step::Drop(1));
    finish_phase(&mut parent, Phase::Dropping);
    parent.collect(100);
    assert_eq!((listed(&parent), parent.state().objects), (vec![stays], 0));
    verify(&parent.store);
    for stream in listed(&child) {
        child.apply(commands::delete(name(&stream)));
    }
    child.collect(100);
    assert_eq!(
        (child.state().objects, child.state().payload_bytes, child.bucket.len()),
        (0, 0, 0)
    );
}

#[test]
fn fence_refuses_leaving_slots_until_abort() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let (leaves, stays) = (named("a", true), named("a", false));
    create(&mut parent, &leaves, "one");
    prepare(&mut parent);
    finish_phase(&mut parent, Phase::Converting);
    fence(&mut parent);
    let expire = commands::expire(parent.store.at(), 1);
    for op in [
        commands::create(name(&leaves), text_stream()),
        commands::append(name(&leaves), text("two")),
        commands::delete(name(&leaves)),
        retention::Command::default().into(),
        tier::Command::default().into(),
        expire,
    ] {
        assert_eq!(parent.apply(op), Reply::Refused(Refusal::WrongGroup));
    }
    assert_eq!(parent.store.head(&leaves), Err(WRONG_GROUP.into()));
    assert!(
        parent
            .store
            .replica()
            .try_head(&name(&leaves), parent.store.at())
            .is_none()
    );
    let refused = Reply::Create(Target::Unchecked.reply(Err(CreateError::Fault(SOURCE_MOVED))));
    assert_eq!(
        parent.apply(commands::create(name(&stays), fork(&leaves, None, 0))),
        refused
    );
    create(&mut parent, &stays, "one");
    parent.store.reopen();
    assert_eq!(
        parent.store.read(&leaves, ReadFrom::Start, ALL),
        Err(WRONG_GROUP.into())
    );

    assert_eq!(step(&mut parent, Step::Abort(())), Some(Phase::Aborted));
    assert_eq!(Child::begin().round(&parent), ChildProgress::Obsolete);
    assert_eq!(step(&mut parent, Step::Drop(1)), Some(Phase::Aborted));
    assert_eq!(step(&mut parent, Step::Forget(())), None);
    // Commands of a leader that was deposed meanwhile.
    let plan = Plan::new((1, 2), SlotSet::default().complement(), leaving());
    assert_eq!(step(&mut parent, Step::Prepare(plan)), None);
    assert_eq!(step(&mut parent, Step::Fence(())), None);
    assert_eq!(read(&parent, &leaves), "one");
}

#[test]
fn separated_forks_keep_sources_and_drop_releases_none() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let (source, across, back, new) = (named("s", false), named("a", true), named("b", false), named("n", true));
    create(&mut parent, &source, "one");
    let expiring = fork(&source, None, 0).lasting(Lifetime::Ttl(5)).with(message("two"));
    parent.apply(commands::create(name(&across), expiring));
    parent.apply(commands::create(
        name(&back),
        fork(&across, None, 0).lasting(Lifetime::Ttl(500)),
    ));
    prepare(&mut parent);
    finish_phase(&mut parent, Phase::Converting);
    parent.apply(commands::create(
        name(&new),
        fork(&source, None, 0).lasting(Lifetime::Ttl(5)),
    ));
    parent.apply(commands::trim(name(&source), offset(3)));
    fence(&mut parent);
    let (mut child, _) = Child::begin().finish(&parent);
    let references = |group: &Tiered| group.store.replica().references(None, 10).unwrap().references;
    let held = references(&parent)
        .into_iter()
        .find(|reference| reference.fork == name(&new))
        .unwrap();
    assert_eq!(
        parent.apply(command::Probe(held.clone())),
        Reply::Refused(Refusal::WrongGroup)
    );
    assert!(matches!(child.apply(command::Probe(held.clone())), Reply::Probe(probed) if probed.exists));

    step(&mut parent, Step::Drop(1));
    let cutoff = Moment::from(Timestamp::from_millis(parent.store.now.as_millis() + 10_000));
    parent.apply(commands::expire(cutoff, 10));
    finish_phase(&mut parent, Phase::Dropping);
    assert_eq!(parent.store.replica().outbox(10).unwrap(), []);
    assert_eq!((references(&parent).len(), references(&child).len()), (2, 1));
    let place = child
        .store
        .replica()
        .inherited(&name(&new), child.store.at())
        .unwrap()
        .value
        .place;
    let fetched = (parent.store.replica()).fetch(&place, offset(0), ALL, &tier::Blocks::default());
    assert!(matches!(fetched, Ok(weir_storage::Fetched::Messages { next_offset, .. }) if next_offset == offset(3)));

    child.apply(commands::expire(cutoff, 10));
    assert_eq!(child.store.replica().outbox(10).unwrap(), [held]);
    verify(&parent.store);
}

/// A parent with a source that stays, and a fork of it that leaves.
fn parent_with_fork(seconds_later: u64) -> Tiered {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    create(&mut parent, &named("s", false), "one");
    let forked = fork(&named("s", false), None, 0).with(message("two"));
    parent.apply(commands::create(name(&named("f", true)), forked));
    parent.store.now = Timestamp::from_millis(parent.store.now.as_millis() + seconds_later * 1000);
    parent
}

/// Whether the source has what the fork inherits.
fn attached(reply: Reply) -> bool {
    command::Attach::output(Ok(reply)).unwrap()
}

/// As after a recovery in which the child has survived, and the parent is from before the split.
#[test]
fn parent_that_is_split_again_finds_the_forks_of_the_first_child() {
    let mut child = split(&mut parent_with_fork(0));
    let mut parent = parent_with_fork(90);
    split(&mut parent);
    let held = parent.store.replica().references(None, 10).unwrap().references;
    assert!(matches!(child.apply(command::Probe(held[0].clone())), Reply::Probe(probed) if probed.exists));
}

#[test]
fn fork_is_attached_to_its_source_again_or_keeps_its_own_bytes() {
    let mut parent = parent_with_fork(0);
    let mut child = split(&mut parent);
    let inheritances = |child: &Tiered| {
        child
            .store
            .replica()
            .scan(|view| forks::scan_inheritances(view, None))
            .unwrap()
            .forks
    };
    let [inherited] = &inheritances(&child)[..] else {
        panic!()
    };
    let attach = || command::Command::from(command::Attach(inherited.clone()));
    let mut in_conflict = inherited.clone();
    in_conflict.must_be_known = true;
    let attach_known = || command::Command::from(command::Attach(in_conflict.clone()));
    assert!(attached(parent.apply(attach_known())));
    // The source's group is from before the fork. In another history, its bytes may not be those of the fork.
    parent.apply(command::Release(inherited.reference.clone()));
    assert!(!attached(parent.apply(attach_known())));
    assert!(attached(parent.apply(attach())) && attached(parent.apply(attach())));
    let held = parent.store.replica().references(None, 10).unwrap().references;
    assert_eq!(held, std::slice::from_ref(&inherited.reference));

    // It is from before the inherited bytes, or has lost the source.
    let mut shorter = Tiered::new(RulesVersion::NEWEST);
    assert!(!attached(shorter.apply(attach())));
    create(&mut shorter, &named("s", false), "o");
    assert!(!attached(shorter.apply(attach())));
    child.apply(command::Detach(inherited.reference.clone()));
    assert_eq!(inheritances(&child), []);
    let own = child.read(&name(&named("f", true)), ReadFrom::Start, ALL).unwrap();
    assert_eq!(texts(&own).concat(), "two");
    verify(&child.store);
}

#[test]
fn quota_counts_each_stream_once_from_drop_on() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let policies = vec![Policy {
        prefix: "q".to_owned(),
        max_streams: Some(10),
        ..Policy::default()
    }];
    parent.apply(retention::Command {
        install: Some(PolicySet { revision: 1, policies }),
        scan: 10,
        sweeps: Vec::new(),
    });
    create(&mut parent, &named("a", true), "1");
    create(&mut parent, &named("b", true), "22");
    create(&mut parent, &named("a", false), "4444");
    prepare(&mut parent);
    finish_phase(&mut parent, Phase::Converting);
    fence(&mut parent);
    let (child, built) = Child::begin().finish(&parent);
    step(&mut parent, Step::Built(built));
    step(&mut parent, Step::Drop(1));
    let totals = [Totals { bytes: 4, streams: 1 }, Totals { bytes: 3, streams: 2 }];
    assert_eq!(([used(&parent), used(&child)], listed(&parent).len()), (totals, 1));
    finish_phase(&mut parent, Phase::Dropping);
    assert_eq!([used(&parent), used(&child)], totals);
}

#[test]
fn fork_ids_differ_for_short_names_and_close_stream_ids() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let source = named("s", false);
    create(&mut parent, &source, "one");
    let names = (10..1000).map(|number| number.to_string());
    let forks = Vec::from_iter(names.filter(|name| leaving().contains(slot::of_name(name))));
    for stream in &forks {
        parent.apply(commands::create(name(stream), fork(&source, None, 0)));
    }
    prepare(&mut parent);
    finish_phase(&mut parent, Phase::Converting);
    let references = parent.store.replica().references(None, 1000).unwrap().references;
    let ids = std::collections::BTreeSet::from_iter(references.iter().map(|reference| reference.fork_id));
    assert_eq!(ids.len(), forks.len());
}

#[test]
fn abort_extends_ttls_by_pause() {
    let mut parent = Tiered::new(RulesVersion::NEWEST);
    let pass = |parent: &mut Tiered, seconds: u64| {
        parent.store.now = Timestamp::from_millis(parent.store.now.as_millis() + seconds * 1000);
    };
    let streams = [("a", true, 5), ("b", true, 1), ("c", false, 5)].map(|(prefix, leaves, ttl)| {
        let stream = named(prefix, leaves);
        parent.apply(commands::create(
            name(&stream),
            text_stream().lasting(Lifetime::Ttl(ttl)),
        ));
        stream
    });
    prepare(&mut parent);
    finish_phase(&mut parent, Phase::Converting);
    pass(&mut parent, 2);
    fence(&mut parent);
    pass(&mut parent, 10);
    step(&mut parent, Step::Abort(()));
    pass(&mut parent, 2);
    let cutoff = parent.store.at();
    parent.apply(commands::expire(cutoff, 10));
    assert_eq!(listed(&parent), streams[..1]);
    pass(&mut parent, 2);
    assert_eq!(listed(&parent), [""; 0]);
}
