//! openraft's log storage: a replica's log, in the node's journal.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::{Stream, TryStreamExt as _, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::vote::RaftLeaderId as _;
use openraft::{EntryPayload, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::oneshot;
use weir_budget::{Governor, MemoryRoom};
use weir_journal::{Callback, Journal, ReadError, ReplicaKey, SpaceStatus, SubmitError};
use weir_mutant::{Breach, Mutant};
use weir_proto::raft as pb;

use super::backlog::Backlog;
use super::copy_notice::CopyNotices;
use super::encode;
use super::history::{self, History};
use super::invariants::Invariants;
use super::large_entries::LargeEntries;
use super::log_damage::LogDamage;
use super::needs::Needs;
use super::replicated_state::ReplicatedState;
use super::types::{Entry, LeaderId, LogId, Member, Membership, TypeConfig, Vote};
use super::vote_and_commit::VoteAndCommit;
use crate::blocking::blocking;

/// Most payload bytes read from the log at once.
pub(super) const MAX_READ_BYTES: u64 = 4 * 1024 * 1024;

/// Applying an entry takes up to this many times its size: the lengths of tiny messages and the names of links are unpacked.
const COPIES_TO_APPLY: u64 = 3;

/// See [`LogStore::bytes_after`].
const MAX_COUNTED_ENTRIES: usize = 256;

/// Pause before a refused append is retried on a full disk.
const DISK_FULL_PAUSE: Duration = Duration::from_millis(100);

/// Pause before entries are submitted again to a journal whose queue is full. The disk is then busy with 32 MiB.
const QUEUE_FULL_PAUSE: Duration = Duration::from_millis(2);

/// One replica's log in the journal.
#[derive(Clone)]
pub(super) struct LogStore {
    journal: Arc<Journal>,
    key: ReplicaKey,
    /// See [`LogStore::omit_commands`].
    omits_commands: Arc<AtomicBool>,
    /// Set once its replica is closed.
    pub(super) is_closed: Arc<AtomicBool>,
    pub(super) invariants: Arc<Invariants>,
    vote_and_commit: Arc<VoteAndCommit>,
    backlog: Arc<Backlog>,
    damage: Arc<LogDamage>,
    history: Arc<History>,
    large_entries: Arc<LargeEntries>,
    pub(super) needs: Arc<Needs>,
    pub(super) copy_notices: Arc<CopyNotices>,
    /// The state to which the entries will be applied.
    state: Arc<OnceLock<Weak<dyn ReplicatedState>>>,
}

impl LogStore {
    pub(super) fn new(journal: Arc<Journal>, key: ReplicaKey) -> Self {
        let begin = journal.state(key).last_purged.map_or(0, |id| id.index);
        Self {
            history: Arc::new(History::open(Arc::clone(&journal), key)),
            needs: Arc::new(Needs::new(begin)),
            copy_notices: Arc::default(),
            state: Arc::default(),
            journal,
            key,
            omits_commands: Arc::default(),
            is_closed: Arc::default(),
            invariants: Arc::new(Invariants::of_group(key.group)),
            vote_and_commit: Arc::default(),
            backlog: Arc::default(),
            damage: Arc::default(),
            large_entries: Arc::default(),
        }
    }

    /// Has this state prepare for the entries that are appended from now on.
    pub(super) fn prefetch_for(&self, state: &Arc<dyn ReplicatedState>) {
        // A log has one state.
        let _ = self.state.set(Arc::downgrade(state));
    }

    /// See [`ReplicatedState::prefetch`].
    pub(super) fn prefetch(&self, entries: &[Entry]) {
        if let Some(state) = self.state.get().and_then(Weak::upgrade) {
            state.prefetch(&mut entries.iter().filter_map(|entry| match &entry.payload {
                EntryPayload::Normal(command) => encode::body_of(command),
                _ => None,
            }));
        }
    }

    pub(super) fn vote_and_commit(&self) -> &VoteAndCommit {
        &self.vote_and_commit
    }

    pub(super) fn backlog(&self) -> &Arc<Backlog> {
        &self.backlog
    }

    pub(super) fn damage(&self) -> &LogDamage {
        &self.damage
    }

    pub(super) fn history(&self) -> &Arc<History> {
        &self.history
    }

    pub(super) fn last_entry(&self) -> Option<pb::LogId> {
        history::last_entry(&self.journal, self.key)
    }

    /// While this is set, `try_get_log_entries` returns uncommitted commands as blank entries. On opening, openraft searches
    /// the log for memberships 64 entries at a time, however large they are.
    pub(super) fn omit_commands(&self, omits: bool) {
        self.omits_commands.store(omits, Ordering::Relaxed);
    }

    /// The size of the first entries after `index`. Later ones are not counted, so that a long replay costs nothing.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        let indexes = (index + 1..).take(MAX_COUNTED_ENTRIES);
        indexes
            .map_while(|index| self.journal.payload_bytes(self.key, index))
            .sum()
    }

    /// Waits for memory if the entry at `index` is too large to be read with others.
    async fn room_to_read(&self, index: u64, copies: u64) -> Option<MemoryRoom<'static>> {
        let bytes = self.journal.payload_bytes(self.key, index)?;
        if bytes <= MAX_READ_BYTES {
            return None;
        }
        Box::pin(Governor::of_process().room_for(bytes * copies)).await
    }

    /// The entries of `range`, read a few MiB at a time. The room for a large one lasts until the next one is asked for.
    fn entries(&self, range: Range<u64>) -> impl Stream<Item = io::Result<Entry>> + Send + use<> {
        let batches = stream::try_unfold((self.clone(), range, None), |(log, range, last_room)| async move {
            drop(last_room);
            if range.is_empty() {
                return Ok(None);
            }
            let room = log.room_to_read(range.start, COPIES_TO_APPLY).await;
            let entries = log.read(range.clone(), MAX_READ_BYTES).await?;
            let Some(last) = entries.last() else {
                return Ok(None);
            };
            let rest = last.log_id.index + 1..range.end;
            let batch = stream::iter(entries.into_iter().map(Ok));
            io::Result::Ok(Some((batch, (log, rest, room))))
        });
        batches.try_flatten()
    }

    /// Fits the log to a state that was copied from another replica and has applied the log up to `applied`. As with a
    /// snapshot (Raft, section 7), the log stays if it has that entry. Otherwise none of its later entries is committed.
    pub(super) async fn fit_to_copied_state(&self, applied: LogId) -> Result<(), io::Error> {
        let mut store = self.clone();
        let voted_term = store.read_vote().await?.map_or(0, |vote| vote.leader_id.term());
        if voted_term < applied.leader_id.term() {
            // A leader of an earlier term must not append to this state.
            let leader_id = applied.leader_id;
            let committed = false;
            store.save_vote(&Vote { leader_id, committed }).await?;
        }
        let (begin, end) = self.bounds();
        if end == 0 || applied.index <= begin {
            return Ok(());
        }
        if self.journal.leader_at(self.key, applied.index) != Some(journal_id(&applied).leader) {
            let truncated = self
                .journal
                .truncate_after(self.key, Some(applied.index - 1), ignore_result());
            truncated.map_err(submit_error)?;
            store.purge(applied).await?;
            self.barrier().await?;
        }
        Ok(())
    }

    /// Purges the entries that a durable state has applied, if the journal is damaged. openraft reads some of them when it opens
    /// the log.
    pub(super) async fn purge_if_damaged(&self, applied: LogId) -> Result<(), io::Error> {
        let (begin, end) = self.bounds();
        if self.journal.is_damaged() && (begin + 1..=end).contains(&applied.index) {
            self.clone().purge(applied).await?;
        }
        Ok(())
    }

    /// Whether the journal lacks disk space.
    pub(super) fn is_short_of_space(&self) -> bool {
        self.journal.space() != SpaceStatus::Ok
    }

    /// Whether a segment of the journal is damaged. It is freed only once its entries are purged.
    pub(super) fn is_damaged(&self) -> bool {
        self.journal.is_damaged()
    }

    /// See [`Journal::over_budget_until`].
    pub(super) fn over_budget(&self, budget_bytes: u64, replicated: Option<u64>, last: u64) -> Option<u64> {
        self.journal.over_budget_until(self.key, budget_bytes, replicated, last)
    }

    /// See [`Journal::log_bytes`].
    pub(super) fn bytes(&self) -> u64 {
        self.journal.log_bytes(self.key)
    }

    /// Whether the log has this entry, or begins right after it.
    pub(super) fn continues(&self, entry: &LogId) -> bool {
        let id = journal_id(entry);
        self.journal.leader_at(self.key, id.index) == Some(id.leader)
            || self.journal.state(self.key).last_purged == Some(id)
    }

    fn log_id(&self, id: weir_journal::LogId) -> LogId {
        LogId::new(LeaderId::decode(id.leader.term, id.leader.node), id.index)
    }

    /// Reads entries that the replica needs to keep running. Records the damage if that fails.
    pub(super) async fn read(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>, io::Error> {
        let stored = self.read_stored(range, max_bytes).await?;
        self.decode(stored.map_err(|error| self.damage.record(error))?)
    }

    /// Returns at least the first entry, unless that one is damaged.
    async fn read_stored(
        &self,
        range: Range<u64>,
        max_bytes: u64,
    ) -> io::Result<Result<Vec<weir_journal::Entry>, ReadError>> {
        if let Some(cached) = self.journal.read_cached(self.key, range.clone(), max_bytes).transpose() {
            return Ok(cached);
        }
        let is_large = self.journal.payload_bytes(self.key, range.start) > Some(MAX_READ_BYTES);
        if range.is_empty() || !is_large {
            return self.read_from_disk(range, max_bytes).await;
        }
        let _reading = self.large_entries.reading.lock().await;
        let index = range.start;
        if let Some(leader) = self.journal.leader_at(self.key, index)
            && let Some(entry) = self.large_entries.get(weir_journal::LogId { leader, index })
        {
            return Ok(Ok(vec![entry]));
        }
        let mut read = self.read_from_disk(index..index + 1, 0).await?;
        for entry in read.iter_mut().flatten() {
            self.large_entries.share(entry);
        }
        Ok(read)
    }

    async fn read_from_disk(
        &self,
        range: Range<u64>,
        max_bytes: u64,
    ) -> io::Result<Result<Vec<weir_journal::Entry>, ReadError>> {
        let journal = Arc::clone(&self.journal);
        let key = self.key;
        let read = move |max_bytes| journal.read(key, range.clone(), max_bytes);
        blocking(move || read(max_bytes).or_else(|_| read(0))).await
    }

    fn decode(&self, entries: Vec<weir_journal::Entry>) -> Result<Vec<Entry>, io::Error> {
        let entry = |entry: weir_journal::Entry| {
            Ok(Entry {
                log_id: self.log_id(entry.id),
                payload: encode::payload_from_bytes(entry.payload)?,
            })
        };
        entries.into_iter().map(entry).collect()
    }

    /// The log's bounds: the index after which it begins, and its last index.
    pub(super) fn bounds(&self) -> (u64, u64) {
        let state = self.journal.state(self.key);
        let index = |id: Option<weir_journal::LogId>| id.map_or(0, |id| id.index);
        let begin = index(state.last_purged);
        (begin, begin.max(index(state.last)))
    }

    /// Writes the first entry to an empty log: the group's first members. Each of them writes the same entry to its own
    /// log. So none depends on another one to learn whom to ask for votes.
    pub(super) async fn write_first_entry(&self, members: &BTreeMap<u64, u64>) -> Result<(), io::Error> {
        let is_empty = self.journal.state(self.key).last.is_none();
        if !is_empty {
            return Ok(());
        }
        let Some(first) = members.keys().next() else {
            return Ok(());
        };
        let nodes: BTreeMap<u64, Member> = members.iter().map(|(id, node)| (*id, Member { node: *node })).collect();
        let membership = Membership::new(vec![members.keys().copied().collect()], nodes);
        let membership = membership.map_err(io::Error::other)?;
        let entry = weir_journal::Entry {
            // Term 0, as every elected leader has a later one.
            id: weir_journal::LogId::new(0, *first, 0),
            payload: encode::payload_to_bytes(EntryPayload::Membership(membership)),
        };
        self.submit(vec![entry], &Flushed::default()).await?;
        self.barrier().await
    }

    /// Checks that a state which has applied the log up to this index may become durable.
    pub(super) fn may_checkpoint(&self, applied: u64) -> io::Result<()> {
        let synced = self.journal.last_synced(self.key).unwrap_or_default();
        // The journal may have forgotten a closed replica.
        if self.is_closed.load(Ordering::Acquire) {
            return self.invariants.may_continue();
        }
        self.invariants.may_checkpoint(applied, synced)
    }

    /// Waits until everything submitted so far is durable.
    pub(super) async fn barrier(&self) -> Result<(), io::Error> {
        let (done, durable) = callback();
        self.journal.barrier(self.key, done).map_err(submit_error)?;
        durable.await
    }
}

fn journal_id(log_id: &LogId) -> weir_journal::LogId {
    weir_journal::LogId::new(log_id.leader_id.term(), log_id.leader_id.tagged_replica(), log_id.index)
}

fn submit_error(error: SubmitError) -> io::Error {
    match error {
        SubmitError::StorageFull => io::Error::new(io::ErrorKind::StorageFull, error),
        error => io::Error::other(error),
    }
}

/// A callback for the journal, and a future that waits for it.
fn callback() -> (Callback, impl Future<Output = Result<(), io::Error>>) {
    let (sender, receiver) = oneshot::channel();
    let done: Callback = Box::new(move |result| {
        let _ = sender.send(result);
    });
    let wait = async move {
        match receiver.await {
            Ok(result) => result.map_err(io::Error::other),
            Err(_) => Err(io::Error::other("the journal stopped")),
        }
    };
    (done, wait)
}

/// A callback for a submission whose result is not awaited. A later submission will report the failure.
fn ignore_result() -> Callback {
    Box::new(|_| {})
}

fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let omits = self.omits_commands.load(Ordering::Relaxed);
        let committed = self.journal.state(self.key).committed.map(|id| id.index);
        let entries = self.entries(indexes(&range)).map_ok(move |mut entry| {
            if omits && Some(entry.log_id.index) > committed && matches!(entry.payload, EntryPayload::Normal(_)) {
                entry.payload = EntryPayload::Blank;
            }
            entry
        });
        entries.try_collect().await
    }

    /// The default reads everything that is to be applied at once.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend {
        self.entries(indexes(&range))
    }

    /// openraft calls this to replicate, and stops on an error. See [`LogDamage`].
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let is_committed = || {
            self.journal
                .state(self.key)
                .committed
                .is_some_and(|id| id.index >= start)
        };
        let _room = self.room_to_read(start, 1).await;
        match self.read_stored(start..end, MAX_READ_BYTES).await? {
            Ok(entries) => self.decode(entries),
            Err(ReadError::Damaged(_) | ReadError::Io { .. }) if is_committed() => {
                self.damage.skip(start).await;
                Ok(Vec::new())
            }
            Err(error) => Err(self.damage.record(error)),
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let Some(bytes) = self.journal.state(self.key).vote else {
            return Ok(None);
        };
        let vote = pb::Vote::decode(bytes).map_err(encode::Malformed::from)?;
        let vote = encode::vote_from_pb(Some(&vote))?;
        self.vote_and_commit.note_vote(vote.leader_id);
        Ok(Some(vote))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.journal.state(self.key);
        Ok(LogState {
            last_purged_log_id: state.last_purged.map(|id| self.log_id(id)),
            last_log_id: state.last.map(|id| self.log_id(id)),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let mut encoded = encode::vote_to_pb(vote);
        if Breach::ForgetTerm.is_active() && vote.committed {
            encoded.leader = None;
        }
        let (voted_in, _) = self.history.voted_for();
        self.invariants
            .may_vote(encoded.leader.unwrap_or_default().term, voted_in)?;
        self.vote_and_commit.note_vote(vote.leader_id);
        let (done, durable) = callback();
        self.history.save_vote(encoded, done).map_err(submit_error)?;
        durable.await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.invariants.may_continue()?;
        self.vote_and_commit.note_committed(committed);
        self.history
            .note_committed(committed.as_ref().map(encode::log_id_to_pb));
        let committed = committed.as_ref().map(journal_id);
        self.journal.save_committed(self.key, committed).map_err(submit_error)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.journal.state(self.key).committed.map(|id| self.log_id(id)))
    }

    /// Waits for space while the disk is full. Writes are refused before they are proposed when space runs low, so this
    /// happens only with much in flight. The replica must not drop the entries, and need not stop.
    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.invariants.may_continue()?;
        let entries = Vec::from_iter(entries);
        self.prefetch(&entries);
        let entry = |entry: Entry| weir_journal::Entry {
            id: journal_id(&entry.log_id),
            payload: encode::payload_to_bytes(entry.payload),
        };
        let mut remaining: Vec<weir_journal::Entry> = entries.into_iter().map(entry).collect();
        if let Some(last) = remaining.last_mut()
            && weir_mutant::take(Mutant::DropLastOnTruncate, self.key.group)
        {
            last.payload = encode::payload_to_bytes(EntryPayload::Blank);
        }
        for entry in &mut remaining {
            if entry.payload.len() as u64 > MAX_READ_BYTES {
                self.large_entries.share(entry);
            }
        }
        let last = remaining.last().map(|entry| entry.id.index);
        while let Some(rest) = self.split_off_excess(&mut remaining) {
            self.submit(remaining, &Flushed::default()).await?;
            remaining = rest;
        }
        self.submit(remaining, &Arc::new(Mutex::new(Some(done)))).await?;
        self.backlog.note_appended(last);
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let keep = Breach::TruncateTooMuch.instead(last_log_id.map(|log_id| log_id.index), || None);
        let committed = self.history.committed().map(|id| id.index);
        self.invariants.may_truncate(keep, committed)?;
        weir_mutant::mark(Mutant::DropLastOnTruncate, self.key.group);
        self.journal
            .truncate_after(self.key, keep, ignore_result())
            .map_err(submit_error)
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mut upto = journal_id(&log_id);
        upto.index = Breach::PurgeTooMuch.instead(upto.index, || self.bounds().1);
        self.invariants.may_purge(upto.index)?;
        self.history.note_purge(upto);
        self.needs.note_purge(upto.index);
        self.journal
            .purge(self.key, upto, ignore_result())
            .map_err(submit_error)
    }
}

/// openraft's callback for a durable append. The first journal callback that runs takes it.
type Flushed = Arc<Mutex<Option<IOFlushed<TypeConfig>>>>;

impl LogStore {
    /// Splits off the entries that do not fit into one submission. Returns them, if there are any.
    fn split_off_excess(&self, entries: &mut Vec<weir_journal::Entry>) -> Option<Vec<weir_journal::Entry>> {
        let max = self.journal.max_append_bytes();
        let mut count = 0;
        let sizes: Vec<usize> = entries.iter().map(|entry| entry.payload.len()).collect();
        while count < sizes.len() && weir_journal::append_bytes(sizes[..=count].iter().copied()) <= max {
            count += 1;
        }
        if count < entries.len() && count > 0 {
            Some(entries.split_off(count))
        } else {
            None
        }
    }

    /// Submits entries. Retries while the disk or the queue is full.
    async fn submit(&self, entries: Vec<weir_journal::Entry>, flushed: &Flushed) -> Result<(), io::Error> {
        loop {
            let flushed = Arc::clone(flushed);
            let done: Callback = Box::new(move |result| {
                let flushed = flushed.lock().take();
                if let Some(flushed) = flushed {
                    flushed.io_completed(result.map_err(io::Error::other));
                }
            });
            match self.journal.append(self.key, entries.clone(), done) {
                Err(SubmitError::StorageFull) => tokio::time::sleep(DISK_FULL_PAUSE).await,
                Err(SubmitError::Busy) => tokio::time::sleep(QUEUE_FULL_PAUSE).await,
                result => return result.map_err(submit_error),
            }
        }
    }
}
