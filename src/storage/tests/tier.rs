//! The cold tier's index. A store with a tier is compared with one without, through random histories.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use weir_protocol::{CreateError, Feature, Offset, ReadError, ReadFrom, ReadResult, StreamName};
use weir_storage::command::{self, Batch, Refusal, Reply, Target};
use weir_storage::features::tier::{
    self, Block, Blocks, BoundaryQuery, Command, Extent, ObjectId, Pack, Publish, Recall, Salvage, TIERED, Update,
};
use weir_storage::{Boundary, Erasure, ExportVerifier, Moment, ResolvedOrigin, RulesVersion};

use crate::commands;
use crate::support::*;

pub(crate) const LOCATION: &str = "s3://bucket/tier";

/// A store, its bucket, and all that it has applied.
pub(crate) struct Tiered {
    pub(crate) store: Store,
    pub(crate) bucket: BTreeMap<ObjectId, Bytes>,
    log: Vec<(Moment, command::Command)>,
    uploads: u64,
}

impl Tiered {
    pub(crate) fn new(rules: RulesVersion) -> Self {
        let mut tiered = Self {
            store: Store::new(Kind::Redb),
            bucket: BTreeMap::new(),
            log: Vec::new(),
            uploads: 0,
        };
        tiered.apply(commands::upgrade(rules));
        tiered
    }

    /// Leaves the change in the memtable.
    pub(crate) fn apply(&mut self, op: impl Into<command::Command>) -> Reply {
        let batch = Batch::of([op], self.store.at());
        self.log.extend(batch.commands.clone());
        self.store.storage().apply(batch).unwrap().replies.remove(0)
    }

    pub(crate) fn update(&mut self, change: impl FnOnce(&mut Update)) {
        let mut update = Update {
            location: LOCATION.to_owned(),
            ..Update::default()
        };
        change(&mut update);
        assert_eq!(self.apply(update), Reply::Bucket(()));
    }

    fn has_bucket_state(&self) -> bool {
        self.store.storage().rules().unwrap().has(Feature::BucketState)
    }

    pub(crate) fn publish(&mut self, publish: Option<Publish>) {
        if self.has_bucket_state() {
            self.update(|update| update.publish = publish);
        } else {
            self.command(|command| command.publish = publish);
        }
    }

    pub(crate) fn new_pack(&mut self) -> Pack {
        self.uploads += 1;
        let (epoch, random) = (self.state().epoch, self.uploads);
        let new = if self.has_bucket_state() {
            Pack::with_index
        } else {
            Pack::new
        };
        new(ObjectId { epoch, random }, 0)
    }

    pub(crate) fn put(&mut self, pack: Pack) -> Option<Publish> {
        let (data, publish) = pack.finish()?;
        self.bucket.insert(publish.id, data);
        Some(publish)
    }

    /// Publishes what a search has found.
    pub(crate) fn put_back(&mut self, salvage: &mut Salvage) {
        while salvage.found_bytes() > 0 {
            let mut pack = self.new_pack();
            salvage.pack(&mut pack);
            let publish = self.put(pack);
            self.publish(publish);
        }
    }

    /// All extents, by stream and position.
    pub(crate) fn extents(&self) -> Vec<Extent> {
        let storage = &**self.store.storage();
        let objects = tier::live_objects(storage, usize::MAX).unwrap().into_iter();
        let mut extents = Vec::from_iter(objects.flat_map(|id| tier::extents_in(storage, id).unwrap()));
        extents.sort_by_key(|extent| (extent.stream_id, extent.start));
        extents
    }

    pub(crate) fn command(&mut self, change: impl FnOnce(&mut Command)) {
        let mut command = Command::default();
        change(&mut command);
        assert_eq!(self.apply(command), Reply::Tier(()));
    }

    pub(crate) fn state(&self) -> tier::State {
        tier::state(&**self.store.storage()).unwrap()
    }

    fn candidates(&self, age: Duration) -> Vec<tier::Candidate> {
        tier::scan_tier(self.store.replica(), None, age, self.store.at())
            .unwrap()
            .candidates
    }

    fn block(&self, extent: &Extent) -> Block {
        self.intact_block(extent).unwrap()
    }

    fn intact_block(&self, extent: &Extent) -> Option<Block> {
        Block::extract(extent, self.bucket.get(&extent.object)?, 0)
    }

    /// Stores an object with `permille` of each stream, and with the objects that are due for repacking.
    pub(crate) fn upload(&mut self, permille: u64) -> Option<Publish> {
        let (mut pack, storage) = (self.new_pack(), self.store.storage());
        for mut stream in self.candidates(Duration::ZERO) {
            stream.until = stream.until * permille / 1000;
            self.store
                .replica()
                .scan(|view| tier::pack(view, &mut pack, &mut stream))
                .unwrap();
        }
        for object in tier::repack_queue(&**storage, permille as usize % 3).unwrap() {
            for extent in tier::extents_in(&**storage, object.id).unwrap() {
                pack.add_block(&extent, &self.block(&extent));
            }
        }
        self.put(pack)
    }

    /// Stores an object with what trims have left of blocks.
    pub(crate) fn cut(&mut self) -> Option<Publish> {
        let mut pack = self.new_pack();
        for cut in self
            .store
            .replica()
            .scan(|view| tier::scan_cuts(view, None, None))
            .unwrap()
            .cuts
        {
            pack.add_cut(&cut, &[self.block(&cut.extent)]);
        }
        self.put(pack)
    }

    /// Moves all blocks of an object to a new one.
    pub(crate) fn repack(&mut self, id: ObjectId) {
        let mut pack = self.new_pack();
        for extent in tier::extents_in(&**self.store.storage(), id).unwrap() {
            pack.add_block(&extent, &self.block(&extent));
        }
        let publish = self.put(pack);
        self.publish(publish);
    }

    pub(crate) fn offload(&mut self) {
        let publish = self.upload(1000);
        self.publish(publish);
    }

    pub(crate) fn recall(&mut self, extents: usize) {
        let (mut recalls, cuts) = (
            Vec::new(),
            self.store
                .replica()
                .scan(|view| tier::scan_cuts(view, None, None))
                .unwrap()
                .cuts,
        );
        for stream in self.candidates(Duration::ZERO) {
            let Some(tiered) = stream.last_tiered else { continue };
            for extent in tier::last_extents(&**self.store.storage(), stream.id, tiered, (extents, 4 << 20)).unwrap() {
                recalls.push(Recall {
                    stream: stream.name.to_string(),
                    end: extent.end,
                    block: match cuts.iter().find(|cut| cut.extent == extent) {
                        Some(cut) if self.has_bucket_state() => self.block(&extent).masked(&extent, &cut.kept),
                        _ => self.block(&extent).encoded().clone(),
                    },
                });
            }
        }
        self.command(|command| (command.set_recalls, command.recalls) = (Some(true), recalls));
    }

    pub(crate) fn collect(&mut self, extents: u32) {
        self.command(|command| command.collect = extents);
        let dead = tier::dead_objects(&**self.store.storage(), u64::MAX, 100).unwrap();
        self.bucket.retain(|id, _| !dead.contains(id));
        self.command(|command| command.forget = dead);
    }

    pub(crate) fn read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64) -> Result<ReadResult, ReadError> {
        let mut blocks = Blocks::default();
        loop {
            let result = self
                .store
                .replica()
                .read_tiered(name, from, max_bytes, self.store.at(), &blocks);
            let Some(missing) = blocks.take_missing() else {
                return result.map(|result| result.value);
            };
            assert_eq!(result.err(), Some(TIERED.into()));
            let extent = &missing.extents[0];
            if let Some(block) = self.intact_block(extent) {
                blocks.insert(extent, Arc::new(block));
            } else {
                assert!(tier::is_lost(&**self.store.storage(), extent).unwrap(), "{extent:?}");
                blocks.insert_unreadable(extent);
            }
        }
    }
}

/// Checks that the store finds the first boundary from which the last part of a stream can be read without a block.
fn check_local_boundary(plain: &Store, tiered: &Store, stream: &str) {
    let Ok(all) = plain.read(stream, ReadFrom::Start, ALL) else {
        return;
    };
    let (mut starts, mut tail) = (Vec::new(), all.start.position());
    for length in all.runs.iter().flat_map(|run| &run.lengths) {
        starts.push(tail);
        tail += u64::from(*length);
    }
    let is_local = |start: &u64| tiered.read(stream, at(*start), ALL).is_ok();
    let local = &starts[starts.partition_point(|start| !is_local(start))..];
    let middle = starts.get(starts.len() / 2).copied().unwrap_or(tail);
    for from in [all.start.position(), middle, middle + 1] {
        let query = BoundaryQuery::new(&name(stream), all.incarnation.id, from..tail);
        let found = tiered
            .replica()
            .scan(|view| tier::local_boundary(view, &query))
            .unwrap()
            .position;
        assert_eq!(found, local.iter().copied().find(|start| *start >= from), "{query:?}");
    }
}

/// A result without the way in which it is cut into runs.
fn flat(result: Result<ReadResult, ReadError>) -> Result<(Vec<String>, ReadResult), ReadError> {
    result.map(|result| {
        (
            texts(&result),
            ReadResult {
                runs: Vec::new(),
                ..result
            },
        )
    })
}

/// Verifies and scrubs a store, and returns its hash.
fn verified_digest(store: &Store) -> u128 {
    let export = store.replica().export().unwrap();
    let mut verifier = ExportVerifier::default();
    verifier
        .put(export.piece(&Bytes::new(), usize::MAX).unwrap().0)
        .unwrap();
    verifier.finish().unwrap();
    assert_eq!(
        Vec::from_iter(verifier.into_objects().into_values()),
        export.objects().unwrap()
    );
    assert_healthy(&**store.storage());
    export.digest().unwrap()
}

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Debug, Clone)]
enum Step {
    Append(usize, Vec<usize>),
    Fork(usize, usize, u64),
    Trim(usize, u64),
    Delete(usize),
    Upload(u64),
    Publish,
    Offload,
    Recall(usize),
    Resume,
    Collect(u32),
    /// The extents of an object are lost, and then some are found again and the others put back.
    LoseAndRepair(usize),
    /// Blocks are cut, and published now or by a later step.
    Cut(bool),
    /// So many steps of an erasure, with a checkpoint or without.
    Erase(usize, bool),
    Checkpoint,
    Maintain,
}

fn step() -> impl Strategy<Value = Step> {
    let (stream, permille) = (0..NAMES.len(), 0..=1000_u64);
    let size = prop_oneof![40 => 1..40_usize, 4 => 30_000..140_000_usize, 1 => Just(1_200_000)];
    prop_oneof![
        10 => (stream.clone(), prop::collection::vec(size, 1..4)).prop_map(|(name, sizes)| Step::Append(name, sizes)),
        3 => (stream.clone(), stream.clone(), permille.clone()).prop_map(|(name, source, at)| Step::Fork(name, source, at)),
        3 => (stream.clone(), permille.clone()).prop_map(|(name, at)| Step::Trim(name, at)),
        2 => stream.prop_map(Step::Delete),
        3 => permille.prop_map(Step::Upload),
        3 => Just(Step::Publish),
        3 => Just(Step::Offload),
        2 => (1..3_usize).prop_map(Step::Recall),
        4 => Just(Step::Resume),
        2 => (1..4_u32).prop_map(Step::Collect),
        2 => (0..100_usize).prop_map(Step::LoseAndRepair),
        3 => any::<bool>().prop_map(Step::Cut),
        5 => (1..4_usize, any::<bool>()).prop_map(|(steps, is_durable)| Step::Erase(steps, is_durable)),
        1 => Just(Step::Checkpoint),
        1 => Just(Step::Maintain),
    ]
}

/// The message boundary at about `permille` of a stream, and the stream's id.
fn boundary(plain: &Store, stream: &str, permille: u64) -> Option<(Offset, u64)> {
    let all = plain.read(stream, ReadFrom::Start, ALL).ok()?;
    let lengths: Vec<u64> = texts(&all).iter().map(|text| text.len() as u64).collect();
    let before = &lengths[..lengths.len() * permille as usize / 1000];
    Some((
        offset(all.start.position() + before.iter().sum::<u64>()),
        all.incarnation.id,
    ))
}

fn lose_and_repair(tiered: &mut Tiered, choice: usize) {
    let mut lost = tiered.extents();
    let Some(id) = lost.get(choice % lost.len().max(1)).map(|extent| extent.object) else {
        return;
    };
    lost.retain(|extent| extent.object == id);
    tiered.update(|update| update.lost.clone_from(&lost));
    let found = lost.split_off(choice % (lost.len() + 1));
    tiered.update(|update| update.found = found);
    let mut salvage = Salvage::new(lost);
    salvage.offer_object(id, &tiered.bucket[&id]);
    tiered.put_back(&mut salvage);
    assert_eq!(tier::bucket_state(&**tiered.store.storage()).unwrap().lost_bytes, 0);
}

fn run(rules: RulesVersion, steps: Vec<Step>) {
    let (plain, mut tiered, mut uploaded) = (Store::new(Kind::Memory), Tiered::new(rules), Vec::new());
    plain.apply(vec![commands::upgrade(rules)]);
    let both = |tiered: &mut Tiered, op: command::Command| {
        assert_eq!(plain.apply(vec![op.clone()]).replies, [tiered.apply(op)])
    };
    past_streams().for_each(|op| both(&mut tiered, op));
    let mut erasure = Erasure::default();
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Append(stream, sizes) => {
                let messages: Vec<String> = sizes
                    .iter()
                    .map(|size| (number % 10).to_string().repeat(*size))
                    .collect();
                let messages: Vec<&str> = messages.iter().map(String::as_str).collect();
                both(&mut tiered, commands::create(name(NAMES[stream]), json_stream()));
                both(&mut tiered, commands::append(name(NAMES[stream]), json(&messages)));
            }
            Step::Fork(stream, source, permille) => {
                let Some((base, source_id)) = boundary(&plain, NAMES[source], permille) else {
                    continue;
                };
                let (stream, create) = (name(NAMES[stream]), fork(NAMES[source], Some(base.position()), 0));
                let mut reply = tiered.apply(commands::create(stream.clone(), create.clone()));
                if reply == Reply::Create(Target::Unchecked.reply(Err(CreateError::Elsewhere))) {
                    let found = ResolvedOrigin::Boundary(Boundary { source_id, base });
                    reply = tiered.apply(commands::create_resolved(stream.clone(), create.clone(), found));
                }
                assert_eq!(plain.apply(vec![commands::create(stream, create)]).replies, [reply]);
            }
            Step::Trim(stream, permille) => {
                let before = boundary(&plain, NAMES[stream], permille).map_or(Offset::ZERO, |(at, _)| at);
                both(&mut tiered, commands::trim(name(NAMES[stream]), before));
            }
            Step::Delete(stream) => both(&mut tiered, commands::delete(name(NAMES[stream]))),
            Step::Upload(permille) => uploaded.extend(tiered.upload(permille)),
            Step::Publish => tiered.publish(uploaded.pop()),
            Step::LoseAndRepair(choice) if rules.has(Feature::BucketState) => lose_and_repair(&mut tiered, choice),
            Step::Cut(true) if rules.has(Feature::BucketState) => {
                let publish = tiered.cut();
                tiered.publish(publish);
                assert_eq!(
                    tiered
                        .store
                        .replica()
                        .scan(|view| tier::scan_cuts(view, None, None))
                        .unwrap()
                        .cuts,
                    []
                );
            }
            Step::Cut(false) if rules.has(Feature::BucketState) => uploaded.extend(tiered.cut()),
            Step::LoseAndRepair(_) | Step::Cut(_) => {}
            Step::Erase(steps, is_durable) => {
                let storage = tiered.store.storage();
                is_durable.then(|| storage.checkpoint().unwrap());
                (0..steps).for_each(|_| storage.erase(&mut erasure).unwrap());
                if let Some(dropped) = erasure.result() {
                    erasure = Erasure::after(dropped);
                }
            }
            Step::Offload => tiered.offload(),
            Step::Recall(extents) => tiered.recall(extents),
            Step::Resume => tiered.command(|command| command.set_recalls = Some(false)),
            Step::Collect(extents) => tiered.collect(extents),
            Step::Checkpoint => {
                erasure = Erasure::default();
                tiered.store.storage().checkpoint().unwrap();
                assert_healthy(&**tiered.store.storage());
                tiered.store.reopen();
            }
            Step::Maintain => tiered.store.maintain(),
        }
        assert_healthy(&**tiered.store.storage());
        for stream in NAMES {
            check_local_boundary(&plain, &tiered.store, stream);
            let middle = boundary(&plain, stream, 500).map_or(0, |(at, _)| at.position());
            for (from, max_bytes) in [(ReadFrom::Start, ALL), (at(middle), 50), (at(middle + 1), 100_000)] {
                let (actual, expected) = (
                    tiered.read(&name(stream), from, max_bytes),
                    plain.read(stream, from, max_bytes),
                );
                assert!(
                    flat(actual) == flat(expected),
                    "{stream} from {from:?} after step {number}"
                );
            }
        }
    }

    drop(erasure);

    // A replica that applies the log in one batch, as after a restart.
    let replica = Store::new(Kind::Redb);
    let batch = Batch {
        commands: tiered.log.clone(),
        ..Batch::default()
    };
    replica.storage().apply(batch).unwrap();
    let digest = verified_digest(&tiered.store);
    assert_eq!(verified_digest(&replica), digest);
    for store in [&replica, &tiered.store] {
        store.maintain();
        assert_eq!(verified_digest(store), digest);
    }

    while tiered
        .candidates(Duration::ZERO)
        .iter()
        .any(|stream| stream.last_tiered.is_some())
    {
        tiered.recall(8);
    }
    tiered.collect(10_000);
    let state = tiered.state();
    assert_eq!((state.payload_bytes, state.objects, state.object_bytes), (0, 0, 0));
    assert_eq!(
        tiered.store.storage().entries("T", "U", 10).unwrap().len(),
        usize::from(state != tier::State::default())
    );
    tiered.store.reopen();
    tiered.store.maintain();
    verified_digest(&tiered.store);
    for stream in NAMES {
        assert!(
            flat(tiered.store.read(stream, ReadFrom::Start, ALL)) == flat(plain.read(stream, ReadFrom::Start, ALL))
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn tiered_reads_match_local_reads(version in 5..=6_u32, steps in prop::collection::vec(step(), 1..60)) {
        run(RulesVersion::new(version).unwrap(), steps);
    }
}

#[test]
fn deleting_all_streams_leaves_no_tier_entry() {
    run(
        RulesVersion::NEWEST,
        vec![Step::Append(0, vec![1]), Step::Offload, Step::Delete(0)],
    );
}

pub(crate) fn with_text(texts: &[(&str, &str)]) -> Tiered {
    let mut tiered = Tiered::new(RulesVersion::NEWEST);
    for (stream, text) in texts {
        tiered.apply(commands::create(name(stream), text_stream().with(message(text))));
    }
    tiered
}

/// A recovery has replaced the store since the scan.
#[test]
fn candidate_beyond_the_tail_is_no_damage() {
    let mut tiered = with_text(&[("a", "short")]);
    let mut stream = tiered.candidates(Duration::ZERO).remove(0);
    stream.until += 100;
    let mut pack = tiered.new_pack();
    tiered
        .store
        .replica()
        .scan(|view| tier::pack(view, &mut pack, &mut stream))
        .unwrap();
    assert_eq!((stream.due_bytes, tiered.store.storage().damage()), (0, None));
}

#[test]
fn earlier_rules_have_no_tier() {
    let replies = Store::new(Kind::Redb)
        .apply(vec![tier::Command::default().into()])
        .replies;
    assert_eq!(replies, [Reply::Refused(Refusal::Unsupported)]);
}

#[test]
fn offload_frees_rows_and_wrong_block_is_rejected() {
    let mut tiered = with_text(&[("a", &"x".repeat(500_000)), ("b", &"x".repeat(500_000))]);
    tiered.offload();
    tiered.store.reopen();
    tiered.store.maintain();
    let export = tiered.store.replica().export().unwrap();
    assert!(export.piece(&Bytes::new(), usize::MAX).unwrap().0.len() < 2000);
    assert_eq!(tiered.store.read("a", ReadFrom::Start, ALL), Err(TIERED.into()));

    let id = *tiered.bucket.keys().next().unwrap();
    let extents = tier::extents_in(&**tiered.store.storage(), id).unwrap();
    let (first, second) = (tiered.block(&extents[0]), tiered.block(&extents[1]));
    assert_eq!(first.encoded(), second.encoded());
    let swapped = Extent {
        stream_id: extents[1].stream_id,
        ..extents[0]
    };
    assert!(Block::decode(&swapped, first.encoded().clone()).is_none());
    assert!(Block::decode(&extents[0], first.encoded().slice(1..)).is_none());
}

#[test]
fn publish_is_ignored_after_fence_or_recreate() {
    let mut tiered = with_text(&[("a", "first")]);
    let publish = tiered.upload(1000);
    tiered.command(|command| (command.fence, command.publish) = (true, publish));
    assert_eq!(
        (tiered.state().objects, tiered.store.texts("a")),
        (0, vec!["first".to_owned()])
    );

    let publish = tiered.upload(1000);
    tiered.apply(commands::delete(name("a")));
    tiered.apply(commands::create(name("a"), text_stream().with(message("again"))));
    tiered.command(|command| command.publish = publish);
    assert_eq!(tiered.store.texts("a"), ["again"]);
    assert_eq!(
        tier::dead_objects(&**tiered.store.storage(), u64::MAX, 9)
            .unwrap()
            .len(),
        1
    );
}

#[test]
fn only_old_payload_is_due() {
    let mut tiered = with_text(&[("a", "old")]);
    tiered.store.pass_seconds(100);
    tiered.apply(commands::append(name("a"), text("young")));
    tiered.store.pass_seconds(10);
    let due = |seconds| {
        let found = tiered.candidates(Duration::from_secs(seconds)).pop();
        found.map(|stream| (stream.due_bytes, stream.is_overdue))
    };
    assert_eq!(
        [due(111), due(110), due(55), due(10)],
        [None, Some((3, false)), Some((3, true)), Some((8, true))]
    );
}
