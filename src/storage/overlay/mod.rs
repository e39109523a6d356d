//! The uncommitted changes of one batch, over the view that it began with.
//!
//! | file | contents |
//! |---|---|
//! | `transition` | the invariants of a change to a record |

mod transition;

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::invariant::Violation;
use weir_protocol::producer::ProducerState;
use weir_protocol::{Fault, Feature, Payload, StreamName, TailEvent, Timestamp};

use crate::types::command::Change;
use crate::types::damage::continue_if;
use crate::types::entry::{self, ChangedEntries, Entry};
use crate::types::error::StorageError;
use crate::types::limits::MAX_CASCADE;
use crate::types::moment::Moment;
use crate::types::record::{StreamRecord, due_ranges};
use crate::types::reference::{ForkKey, Reference};
use crate::types::row::{Packer, Row};
use crate::types::size_limits::Allowance;
use crate::types::split::Ownership;
use crate::types::tier::Recalled;
use crate::types::version::RulesVersion;
use crate::types::view::{Lookup, Mutations, View, VisitRow, visit_merged};

/// Reads see the view with the batch's changes on top. Nothing reaches the backend before [`Overlay::finish`].
pub(crate) struct Overlay<'a> {
    view: &'a dyn View,
    /// Current records, and whether they differ from the view's.
    streams: BTreeMap<StreamName, OverlayRecord>,
    /// Appended messages by stream id, in order.
    appended: BTreeMap<u64, Vec<(u64, Payload)>>,
    producers: BTreeMap<(u64, Arc<str>), Option<ProducerState>>,
    /// By the source's id; `false` where a fork was removed.
    forks: BTreeMap<u64, BTreeMap<ForkKey, bool>>,
    outbox: BTreeMap<u64, Option<Reference>>,
    deadlines: BTreeMap<(Timestamp, StreamName), bool>,
    entries: ChangedEntries,
    entry_bytes: u64,
    discarded: BTreeSet<u64>,
    freed: Vec<(u64, Range<u64>)>,
    recalled: Recalled,
    next_id: Option<u64>,
    rules: RulesVersion,
    /// Whether the batch raised the version of the rules.
    is_upgraded: bool,
    ownership: &'a Ownership,
    changed_ownership: Option<Arc<Ownership>>,
    /// How many more tombstones the current command may remove.
    cascade_left: usize,
    changes: Vec<Change>,
    /// The first change that has broken an invariant. Nothing is committed then.
    violation: Option<Violation>,
    /// Follows each change of a record, if the store has limits.
    pub(crate) room: Option<Allowance>,
}

struct OverlayRecord {
    record: Option<Arc<StreamRecord>>,
    changed: bool,
}

impl<'a> Overlay<'a> {
    pub(crate) fn new(view: &'a dyn View, rules: RulesVersion, ownership: &'a Ownership) -> Self {
        Self {
            view,
            streams: BTreeMap::new(),
            appended: BTreeMap::new(),
            producers: BTreeMap::new(),
            forks: BTreeMap::new(),
            outbox: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            entries: BTreeMap::new(),
            entry_bytes: 0,
            discarded: BTreeSet::new(),
            freed: Vec::new(),
            recalled: Recalled::default(),
            next_id: None,
            rules,
            is_upgraded: false,
            ownership,
            changed_ownership: None,
            cascade_left: MAX_CASCADE,
            changes: Vec::new(),
            violation: None,
            room: None,
        }
    }

    /// Begins the next command.
    pub(crate) fn begin_command(&mut self) {
        self.cascade_left = MAX_CASCADE;
    }

    /// Counts one more tombstone against the budget of the current command. Returns whether the command may remove it.
    pub(crate) fn consume_cascade_budget(&mut self) -> bool {
        let is_allowed = self.cascade_left > 0 || !self.rules.has(Feature::BoundedCascades);
        self.cascade_left = self.cascade_left.saturating_sub(1);
        is_allowed
    }

    /// The version of the rules in force.
    pub(crate) fn rules(&self) -> RulesVersion {
        self.rules
    }

    /// Raises the version of the rules. An older version changes nothing.
    pub(crate) fn upgrade(&mut self, rules: RulesVersion) {
        self.is_upgraded |= rules > self.rules;
        self.rules = self.rules.max(rules);
    }

    /// The slots that the store owns.
    pub(crate) fn ownership(&self) -> &Ownership {
        self.changed_ownership.as_deref().unwrap_or(self.ownership)
    }

    pub(crate) fn set_ownership(&mut self, ownership: Ownership) {
        self.changed_ownership = Some(Arc::new(ownership));
    }

    /// A stream's record, with the batch's changes. Caches it.
    pub(crate) fn load(&mut self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        Ok(self.load_shared(name)?.as_deref().cloned())
    }

    /// As [`Self::load`], but shares the record instead of copying it.
    pub(crate) fn load_shared(&mut self, name: &StreamName) -> Result<Option<Arc<StreamRecord>>, StorageError> {
        let cached = match self.streams.entry(name.clone()) {
            btree_map::Entry::Occupied(cached) => cached.into_mut(),
            btree_map::Entry::Vacant(vacant) => vacant.insert(OverlayRecord {
                record: self.view.shared_stream(name)?,
                changed: false,
            }),
        };
        Ok(cached.record.clone())
    }

    /// Stores a record, after the payload by which it has grown. It is compared with the one that the batch has loaded.
    pub(crate) fn put_stream(&mut self, name: &StreamName, record: StreamRecord) {
        self.count_change(name, Some(&record));
        let loaded = self.streams.get_mut(name);
        let before = loaded.as_ref().and_then(|loaded| loaded.record.as_deref());
        let last_part = self.appended.get(&record.id).and_then(|parts| parts.last());
        let appended = last_part.map(|(start, payload)| *start..start + payload.stored_bytes());
        let ownership = self.changed_ownership.as_deref().unwrap_or(self.ownership);
        if let Err(violation) = transition::check(name, before, &record, appended, ownership) {
            self.violation.get_or_insert(violation);
        }
        let cached = OverlayRecord {
            record: Some(Arc::new(record)),
            changed: true,
        };
        if let Some(loaded) = loaded {
            *loaded = cached;
        } else {
            self.streams.insert(name.clone(), cached);
        }
    }

    /// Stores a record, and moves its entry in the expiry index to its next deadline.
    pub(crate) fn put_with_deadline(&mut self, name: &StreamName, mut record: StreamRecord, at: Moment) {
        self.index_deadline(name, &mut record, at);
        self.put_stream(name, record);
    }

    /// Moves a stream's entry in the expiry index to its next deadline. The caller must store the record.
    pub(crate) fn index_deadline(&mut self, name: &StreamName, record: &mut StreamRecord, at: Moment) {
        let deadline = record.deadline(self.rules, at);
        self.set_deadline(name, record.indexed_deadline, deadline);
        record.indexed_deadline = deadline;
    }

    /// Removes a stream: its record, its entry in the expiry index, its rows and producers.
    pub(crate) fn remove_stream(&mut self, name: &StreamName, record: &StreamRecord) {
        self.count_change(name, None);
        self.set_deadline(name, record.indexed_deadline, None);
        self.appended.remove(&record.id);
        self.producers.retain(|(id, _), _| *id != record.id);
        self.discarded.insert(record.id);
        let cached = OverlayRecord {
            record: None,
            changed: true,
        };
        self.streams.insert(name.clone(), cached);
    }

    /// Fails if the store's limits keep a stream from growing. The batch must have loaded it, unless it is new.
    pub(crate) fn check_room(&self, name: &StreamName, added_bytes: u64) -> Result<(), Fault> {
        self.room
            .map_or(Ok(()), |room| room.check(name, self.stored_bytes(name), added_bytes))
    }

    fn count_change(&mut self, name: &StreamName, after: Option<&StreamRecord>) {
        if let Some(room) = self.room {
            let of_others = room.stored_bytes.saturating_sub(self.stored_bytes(name));
            let stored_bytes = of_others + after.map_or(0, StreamRecord::stored_bytes);
            self.room = Some(Allowance { stored_bytes, ..room });
        }
    }

    fn stored_bytes(&self, name: &StreamName) -> u64 {
        let record = self.streams.get(name).and_then(|loaded| loaded.record.as_deref());
        record.map_or(0, StreamRecord::stored_bytes)
    }

    pub(crate) fn append(&mut self, id: u64, start: u64, payload: Payload) {
        if !payload.is_empty() {
            self.appended.entry(id).or_default().push((start, payload));
        }
    }

    /// Lets the backend remove these positions of a stream.
    pub(crate) fn free(&mut self, record: &StreamRecord, ranges: Vec<Range<u64>>) -> Result<(), Violation> {
        transition::check_freed(record, &ranges)?;
        for range in ranges {
            self.recalled.free(record.id, &range);
            self.freed.push((record.id, range));
        }
        Ok(())
    }

    /// Stores a row from the cold tier.
    pub(crate) fn recall(&mut self, id: u64, row: Row) {
        self.recalled.insert(id, Arc::new(row));
    }

    /// Stores a producer's state; `None` forgets the producer.
    pub(crate) fn set_producer(&mut self, id: u64, producer: &Arc<str>, state: Option<ProducerState>) {
        self.producers.insert((id, Arc::clone(producer)), state);
    }

    /// Adds or removes `fork` as a fork of the stream with id `source`.
    pub(crate) fn set_fork(&mut self, source: u64, fork: ForkKey, is_fork: bool) {
        self.forks.entry(source).or_default().insert(fork, is_fork);
    }

    /// Queues a release for the source's group, because the fork of `reference` is gone.
    pub(crate) fn queue_release(&mut self, reference: Reference) {
        self.outbox.insert(reference.fork_id, Some(reference));
    }

    /// Removes an entry from the outbox.
    pub(crate) fn acknowledge(&mut self, fork_id: u64) {
        self.outbox.insert(fork_id, None);
    }

    /// Moves a stream's entry in the expiry index.
    pub(crate) fn set_deadline(&mut self, name: &StreamName, old: Option<Timestamp>, new: Option<Timestamp>) {
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.deadlines.insert((old, name.clone()), false);
        }
        if let Some(new) = new {
            self.deadlines.insert((new, name.clone()), true);
        }
    }

    /// Changes an entry; `None` removes it.
    pub(crate) fn put_entry(&mut self, key: String, value: Option<Bytes>) {
        self.entry_bytes += entry::memory_bytes(&key, value.as_ref());
        self.entries.insert(key, value);
    }

    /// The estimated memory of the entries that the batch has changed.
    pub(crate) fn entry_bytes(&self) -> u64 {
        self.entry_bytes
    }

    pub(crate) fn next_id(&self) -> Result<u64, StorageError> {
        self.next_id.map_or_else(|| self.view.next_id(), Ok)
    }

    pub(crate) fn allocate_id(&mut self) -> Result<u64, StorageError> {
        let id = self.next_id()?;
        let exhausted = || StorageError::Failed("all stream ids are used up".to_owned());
        self.next_id = Some(id.checked_add(1).ok_or_else(exhausted)?);
        Ok(id)
    }

    /// Adds an event for the stream's subscribers.
    pub(crate) fn notify(&mut self, name: &StreamName, event: TailEvent) {
        self.changes.push(Change {
            name: name.clone(),
            event,
        });
    }

    /// The changes to commit, and the events to publish after that.
    pub(crate) fn finish(self) -> Result<(Mutations, Vec<Change>), Violation> {
        if let Some(violation) = self.violation {
            return Err(violation);
        }
        let mut streams = Vec::with_capacity(self.streams.len());
        let changed = self.streams.into_iter().filter(|(_, cached)| cached.changed);
        streams.extend(changed.map(|(name, cached)| (name, cached.record)));
        let mut packer = Packer::default();
        let mutations = Mutations {
            streams,
            rows: self
                .appended
                .into_iter()
                .map(|(id, parts)| (id, pack(&mut packer, &parts)))
                .collect(),
            producers: self.producers,
            forks: self.forks,
            outbox: self.outbox,
            deadlines: self.deadlines,
            entries: self.entries,
            discarded: self.discarded.into_iter().collect(),
            freed: self.freed,
            recalled: self.recalled,
            next_id: self.next_id,
            rules: self.is_upgraded.then_some(self.rules),
            ownership: self.changed_ownership,
            applied: None,
        };
        Ok((mutations, self.changes))
    }
}

fn pack(packer: &mut Packer, parts: &[(u64, Payload)]) -> Vec<Row> {
    for (start, payload) in parts {
        packer.add(*start, false, payload.lengths().iter(), payload.bytes());
    }
    packer.finish()
}

impl Overlay<'_> {
    pub(crate) fn producer(&self, id: u64, producer: &Arc<str>) -> Result<Option<ProducerState>, StorageError> {
        match self.producers.get(&(id, Arc::clone(producer))) {
            Some(state) => Ok(*state),
            None => self.view.producer(id, producer),
        }
    }

    /// Up to `limit` producers after this one, in order.
    pub(crate) fn producers(
        &self,
        id: u64,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(Arc<str>, ProducerState)>, StorageError> {
        let range = (Bound::Excluded((id, Arc::from(after))), Bound::Unbounded);
        let changes = self
            .producers
            .range(range)
            .take_while(|((stream_id, _), _)| *stream_id == id);
        let changes = changes.map(|((_, producer), state)| (Arc::clone(producer), *state));
        let mut producers = Vec::with_capacity(limit);
        visit_merged(
            changes,
            |visit| self.view.producers(id, after, visit),
            &mut |producer, state| {
                producers.push((producer, state));
                continue_if(producers.len() < limit)
            },
        )?;
        Ok(producers)
    }

    pub(crate) fn has_forks(&self, id: u64) -> Result<bool, StorageError> {
        Ok(!self.forks(id, 1)?.is_empty())
    }

    /// Whether a stream has this fork. It may visit all of them.
    pub(crate) fn has_fork(&self, id: u64, fork: &ForkKey) -> Result<bool, StorageError> {
        if let Some(is_fork) = self.forks.get(&id).and_then(|cached| cached.get(fork)) {
            return Ok(*is_fork);
        }
        let mut is_found = false;
        self.view.forks(id, &mut |other| {
            is_found = other == *fork;
            continue_if(!is_found)
        })?;
        Ok(is_found)
    }

    /// The first `limit` forks of a stream.
    pub(crate) fn forks(&self, id: u64, limit: usize) -> Result<Vec<ForkKey>, StorageError> {
        let cached = self.forks.get(&id);
        let added = cached.into_iter().flatten().filter(|(_, is_fork)| **is_fork);
        let mut forks: Vec<ForkKey> = added.map(|(fork, _)| fork.clone()).take(limit).collect();
        if forks.len() < limit {
            self.view.forks(id, &mut |fork| {
                if cached.is_none_or(|cached| !cached.contains_key(&fork)) {
                    forks.push(fork);
                }
                continue_if(forks.len() < limit)
            })?;
        }
        Ok(forks)
    }

    /// Up to `limit` streams, as [`View::streams`] shows them.
    pub(crate) fn streams(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(StreamName, StreamRecord)>, StorageError> {
        let changes = self
            .streams
            .iter()
            .filter(|(name, _)| name.as_str().starts_with(prefix) && Some(name.as_str()) > after);
        let mut streams = Vec::new();
        visit_merged(
            changes.map(|(name, cached)| (name.clone(), cached.record.as_deref().cloned())),
            |visit| self.view.streams(prefix, after, visit),
            &mut |name, record| {
                streams.push((name, record));
                continue_if(streams.len() < limit)
            },
        )?;
        Ok(streams)
    }

    /// The decoded value of one entry.
    pub(crate) fn entry<M: prost::Message + Default>(&self, key: &str) -> Result<Option<M>, StorageError> {
        match self.entries.get(key) {
            Some(changed) => changed.as_ref().map(entry::decode).transpose(),
            None => Ok(entry::decode_all(&self.view.entries(key, &entry::successor(key), 1)?)?.pop()),
        }
    }

    /// Entries, as [`View::entries`] shows them.
    pub(crate) fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        let changed = self
            .entries
            .range::<str, _>((Bound::Included(from), Bound::Excluded(until)));
        entry::merge(from, limit, changed, |from, limit| {
            self.view.entries(from, until, limit)
        })
    }

    /// Up to `limit` entries of the expiry index that are due at `cutoff`, in order.
    pub(crate) fn due(&self, cutoff: Moment, limit: usize) -> Result<Vec<(Timestamp, StreamName)>, StorageError> {
        let mut due = Vec::new();
        for (first, last) in due_ranges(cutoff) {
            let read_limit = limit.saturating_add(self.deadlines.len());
            due.extend(self.view.due((first, last), read_limit)?);
            let added = self.deadlines.iter().filter(|(_, is_indexed)| **is_indexed);
            let added = added.filter(|((at, _), _)| (first..=last).contains(at));
            due.extend(added.map(|(entry, _)| entry.clone()));
        }
        due.retain(|entry| self.deadlines.get(entry) != Some(&false));
        due.sort();
        due.dedup();
        due.truncate(limit);
        Ok(due)
    }
}

impl Lookup for Overlay<'_> {
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        match self.streams.get(name) {
            Some(cached) => Ok(cached.record.as_deref().cloned()),
            None => self.view.stream(name),
        }
    }

    fn rows(&self, id: u64, from: u64, visit: VisitRow<'_>) -> Result<(), StorageError> {
        let Some(from) = self.recalled.visit(id, from, visit) else {
            return Ok(());
        };
        let mut ended = false;
        self.view.rows(id, from, &mut |row| {
            let flow = visit(row);
            ended = flow.is_break();
            flow
        })?;
        if ended {
            return Ok(());
        }
        let Some(parts) = self.appended.get(&id) else {
            return Ok(());
        };
        let appended = pack(&mut Packer::default(), parts);
        for row in appended.iter().filter(|row| row.end() > from) {
            if visit(row.as_ref()).is_break() {
                break;
            }
        }
        Ok(())
    }
}
