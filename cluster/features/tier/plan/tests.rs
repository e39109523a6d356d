//! Random histories of a real index and a bucket, in which `delete` decides about every object.
//!
//! Uploads, repacks, fences, backups and splits run in steps that interleave freely, and a decision may be carried out long after
//! it was made, as by a deposed leader. After every step, the bucket must have all that the index, the backups in progress and
//! the children of splits need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use weir_protocol::{ContentType, Create, Lifetime, Payload, StreamName, Timestamp};
use weir_storage::command::{self, Batch};
use weir_storage::contract::{Queries as _, Storage};
use weir_storage::features::tier::{self, Block, Command, ObjectId, Pack, Publish, Update};
use weir_storage::{Moment, RedbOptions, RedbStorage, RulesVersion};

use super::delete::{self, ClusterFacts, Disposition};
use crate::features::tier::delete::{judge_indexed, read_facts, select};
use crate::features::tier::orphans::judge_unindexed;
use crate::replication::lease::Lease;

const SEEDS: u64 = 60;
const STEPS: usize = 300;
const STREAMS: u32 = 6;
const GRACE_MS: u64 = 100;

/// The folder of the group whose store is real. Its children have the next ones.
const PARENT: u64 = 1;

type Key = (u64, ObjectId);

/// A fact that is withheld from the decisions. Each must lead to a loss, which shows that the histories reach the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Withheld {
    Grace,
    Backup,
    Epoch,
    PlannedSplit,
    NewGroup,
}

struct Backup {
    objects: Vec<ObjectId>,
    /// When it has to renew its hold, or to set its first one.
    renew_at_ms: u64,
}

struct Split {
    id: u64,
    copies: BTreeSet<ObjectId>,
}

struct World {
    _dir: TempDir,
    store: RedbStorage,
    random: fastrand::Rng,
    withheld: Option<Withheld>,
    now_ms: u64,
    bucket: BTreeMap<Key, Bytes>,
    /// Stored, and not yet proposed.
    uploads: Vec<Publish>,
    last_upload: u64,
    /// Listings of the whole tier that wait for their dispositions, each with the number of groups then.
    listings: Vec<(Vec<Key>, u64)>,
    /// Verdicts that wait to be carried out.
    deletes: Vec<Key>,
    backups: Vec<Backup>,
    split: Option<Split>,
    splits: u64,
    aborted_child: u64,
    /// What the active children need. Their folders follow the parent's.
    children: Vec<BTreeSet<ObjectId>>,
}

impl World {
    fn new(seed: u64, withheld: Option<Withheld>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = RedbOptions {
            path: dir.path().join("store.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        let world = Self {
            store: RedbStorage::open(&options).unwrap(),
            _dir: dir,
            random: fastrand::Rng::with_seed(seed),
            withheld,
            now_ms: 1_000_000,
            bucket: BTreeMap::new(),
            uploads: Vec::new(),
            last_upload: 0,
            listings: Vec::new(),
            deletes: Vec::new(),
            backups: Vec::new(),
            split: None,
            splits: 0,
            aborted_child: 0,
            children: Vec::new(),
        };
        world.apply(command::Upgrade::new(RulesVersion::NEWEST));
        world
    }

    fn now(&self) -> Moment {
        Timestamp::from_millis(self.now_ms).into()
    }

    fn apply(&self, command: impl Into<command::Command>) {
        self.store.apply(Batch::of([command], self.now())).unwrap();
    }

    fn command(&self, change: impl FnOnce(&mut Command)) {
        let mut command = Command::default();
        change(&mut command);
        self.apply(command);
    }

    fn live(&self) -> Vec<ObjectId> {
        tier::live_objects(&self.store, usize::MAX).unwrap()
    }

    fn groups(&self) -> u64 {
        PARENT + self.children.len() as u64
    }

    fn step(&mut self) {
        match self.random.u32(..20) {
            0..=2 => self.change_stream(),
            3 | 4 => self.upload(),
            5 | 6 => self.publish(),
            7 => self.command(|command| command.collect = 100),
            8..=10 => self.pass_time(),
            11 => self.change_backups(),
            12 | 13 => self.advance_split(),
            14 | 15 => self.judge_index(),
            16 => self
                .listings
                .push((self.bucket.keys().copied().collect(), self.groups())),
            17 => self.judge_listing(),
            _ => self.delete_some(),
        }
    }

    fn change_stream(&mut self) {
        let name = StreamName::new(&format!("s{}", self.random.u32(..STREAMS))).unwrap();
        if self.random.bool() {
            return self.apply(command::Delete::new(name));
        }
        let create = Create {
            content_type: Some(ContentType::octet_stream()),
            lifetime: Lifetime::Forever,
            payload: Payload::single(Bytes::from_static(b"message")).unwrap(),
            closed: false,
            fork: None,
        };
        self.apply(command::Create::new(name, create));
    }

    /// Stores an object with all new payload, and with the blocks of up to two live objects.
    fn upload(&mut self) {
        self.last_upload += 1;
        let id = ObjectId {
            epoch: tier::state(&self.store).unwrap().epoch,
            random: self.last_upload,
        };
        let update = Update {
            begin_upload: Some(id.random),
            ..Update::default()
        };
        self.apply(update);
        let mut pack = Pack::with_index(id, 0);
        let replica = self.store.replica().unwrap();
        for mut stream in tier::scan_tier(replica, None, Duration::ZERO, self.now())
            .unwrap()
            .candidates
        {
            replica.scan(|view| tier::pack(view, &mut pack, &mut stream)).unwrap();
        }
        for source in self.live().into_iter().take(self.random.usize(..3)) {
            for extent in tier::extents_in(&self.store, source).unwrap() {
                let block = Block::extract(&extent, &self.bucket[&(PARENT, source)], 0).unwrap();
                pack.add_block(&extent, &block);
            }
        }
        if let Some((data, publish)) = pack.finish() {
            self.bucket.insert((PARENT, id), data);
            self.uploads.push(publish);
        }
    }

    /// Proposes any upload in flight. The log may refuse it.
    fn publish(&mut self) {
        let update = Update {
            location: "s3://bucket".to_owned(),
            publish: take_any(&mut self.random, &mut self.uploads),
            ..Update::default()
        };
        self.apply(update);
    }

    /// A backup renews its hold within the grace period, but may use all of it.
    fn pass_time(&mut self) {
        let end_ms = self.now_ms + self.random.u64(..=GRACE_MS);
        while let Some(backup) = self.backups.iter_mut().min_by_key(|backup| backup.renew_at_ms)
            && backup.renew_at_ms <= end_ms
        {
            self.now_ms = backup.renew_at_ms;
            backup.renew_at_ms += GRACE_MS - 1;
            self.command(|command| command.hold_ms = GRACE_MS);
        }
        self.now_ms = end_ms;
    }

    fn change_backups(&mut self) {
        if self.random.bool() && take_any(&mut self.random, &mut self.backups).is_some() {
            return;
        }
        self.backups.push(Backup {
            objects: self.live(),
            renew_at_ms: self.now_ms + GRACE_MS,
        });
    }

    /// Plans a split, copies the live objects for it, and activates or aborts it.
    fn advance_split(&mut self) {
        let Some(mut split) = self.split.take() else {
            self.splits += 1;
            self.split = Some(Split {
                id: self.splits,
                copies: BTreeSet::new(),
            });
            return;
        };
        for id in self.live() {
            let copy = id.in_child(split.id, 0);
            if split.copies.insert(copy) {
                self.bucket
                    .insert((self.groups() + 1, copy), self.bucket[&(PARENT, id)].clone());
            }
        }
        match self.random.u32(..4) {
            0 => self.children.push(split.copies),
            1 => self.aborted_child = self.groups() + 1,
            _ => self.split = Some(split),
        }
    }

    /// Decides about all objects of the index, also the live ones.
    fn judge_index(&mut self) {
        let mut facts = read_facts(&self.store, self.now_ms).unwrap();
        let mut grace_ms = GRACE_MS;
        match self.withheld {
            Some(Withheld::Grace) => grace_ms = 0,
            Some(Withheld::Backup) => facts.lease = Lease::default(),
            _ => {}
        }
        let ids = [
            self.live(),
            tier::dead_objects(&self.store, u64::MAX, usize::MAX).unwrap(),
        ]
        .concat();
        let dispositions = judge_indexed(&self.store, ids, grace_ms, &facts).unwrap();
        let deleted = select(&dispositions, Disposition::Delete);
        self.deletes.extend(deleted.into_iter().map(|id| (PARENT, id)));
    }

    /// Decides about the objects of an earlier listing that no index has.
    fn judge_listing(&mut self) {
        let Some((keys, groups_then)) = take_any(&mut self.random, &mut self.listings) else {
            return;
        };
        let own = keys.iter().filter(|(folder, _)| *folder == PARENT);
        let (dispositions, _) = judge_unindexed(&self.store, own.map(|(_, id)| *id).collect(), self.now_ms).unwrap();
        let mut orphans = select(&dispositions, Disposition::Delete);
        let in_flight = select(&dispositions, Disposition::Fence);
        if self.withheld == Some(Withheld::Epoch) {
            orphans.extend(in_flight);
        } else if !in_flight.is_empty() {
            self.command(|command| command.fence = true);
        }
        self.deletes.extend(orphans.into_iter().map(|id| (PARENT, id)));

        let mut facts = ClusterFacts {
            lineage: 0,
            groups: self.groups(),
            has_planned_split: self.split.is_some(),
            aborted_child: self.aborted_child,
            are_groups_intact: true,
        };
        match self.withheld {
            Some(Withheld::PlannedSplit) => facts.has_planned_split = false,
            Some(Withheld::NewGroup) => facts.groups = groups_then,
            _ => {}
        }
        for (folder, id) in keys {
            if folder > groups_then && delete::unowned(folder, id, &facts) == Disposition::Delete {
                self.deletes.push((folder, id));
            }
        }
    }

    /// Carries out about half of the waiting dispositions.
    fn delete_some(&mut self) {
        for key in std::mem::take(&mut self.deletes) {
            if self.random.bool() {
                self.deletes.push(key);
            } else {
                self.delete(key);
            }
        }
    }

    fn delete(&mut self, (folder, id): Key) {
        self.bucket.remove(&(folder, id));
        if folder == PARENT {
            self.command(|command| command.forget = vec![id]);
        }
    }

    /// Every object that is needed, with who needs it.
    fn needed(&self) -> Vec<(Key, &'static str)> {
        let mut needed = Vec::from_iter(self.live().into_iter().map(|id| ((PARENT, id), "the index")));
        for backup in &self.backups {
            needed.extend(backup.objects.iter().map(|id| ((PARENT, *id), "a backup")));
        }
        let planned = self.split.iter().map(|split| &split.copies);
        for (folder, copies) in (PARENT + 1..).zip(self.children.iter().chain(planned)) {
            needed.extend(copies.iter().map(|id| ((folder, *id), "a split")));
        }
        needed
    }

    /// Runs a history. Fails with who needs an object that the bucket lacks.
    fn run(&mut self) -> Result<(), &'static str> {
        for _ in 0..STEPS {
            self.step();
            if let Some((_, user)) = self
                .needed()
                .into_iter()
                .find(|(key, _)| !self.bucket.contains_key(key))
            {
                return Err(user);
            }
        }
        Ok(())
    }

    /// Ends all work, and lets the leader catch up.
    fn settle(&mut self) {
        self.backups.clear();
        self.split = None;
        self.aborted_child = self.groups() + 1;
        self.listings.clear();
        self.now_ms += GRACE_MS + 1;
        // The first round may only fence.
        for _ in 0..2 {
            self.judge_index();
            self.listings
                .push((self.bucket.keys().copied().collect(), self.groups()));
            self.judge_listing();
            for key in std::mem::take(&mut self.deletes) {
                self.delete(key);
            }
        }
    }
}

fn take_any<T>(random: &mut fastrand::Rng, items: &mut Vec<T>) -> Option<T> {
    if items.is_empty() {
        return None;
    }
    Some(items.swap_remove(random.usize(..items.len())))
}

#[test]
fn deletes_keep_needed_objects_and_remove_all_others() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed, None);
        assert_eq!(world.run(), Ok(()), "seed {seed}");

        world.settle();
        // A child sweeps its own folder.
        let children = PARENT + 1..=world.groups();
        let is_judged = |(folder, _): &Key| !children.contains(folder);
        let needed = BTreeSet::from_iter(world.needed().into_iter().map(|(key, _)| key).filter(is_judged));
        let stored = BTreeSet::from_iter(world.bucket.keys().copied().filter(is_judged));
        assert_eq!(stored, needed, "seed {seed}");
    }
}

#[test]
fn each_withheld_fact_causes_a_loss() {
    for (withheld, user) in [
        (Withheld::Grace, "a backup"),
        (Withheld::Backup, "a backup"),
        (Withheld::Epoch, "the index"),
        (Withheld::PlannedSplit, "a split"),
        (Withheld::NewGroup, "a split"),
    ] {
        let has_loss = (0..SEEDS).any(|seed| World::new(seed, Some(withheld)).run() == Err(user));
        assert!(has_loss, "{withheld:?}");
    }
}
