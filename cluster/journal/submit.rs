//! Submissions. Each one is a change to a replica: it is checked, applied to the submitted log, and queued for the
//! writer.

use bytes::Bytes;

use crate::{
    context::SUBMISSION_OVERHEAD,
    error::{Failure, SubmitError},
    journal::Journal,
    limits::MAX_VOTE_BYTES,
    queue::{Change, WrittenBy},
    replica_log::{LogState, record_bytes},
    types::{Callback, Entry, LogId, ReplicaKey},
};

/// Bytes that entries with these payload sizes take in the queue. One submission may have at most
/// [`Journal::max_append_bytes`].
pub fn append_bytes(payloads: impl IntoIterator<Item = usize>) -> u64 {
    payloads.into_iter().map(record_bytes).sum::<u64>() + SUBMISSION_OVERHEAD
}

impl Journal {
    /// Appends entries to a replica's log. They must continue the log; the first entry of an empty log may have any
    /// index. The entries can be read at once, and are durable when `done` is called. While the queue is full, the call
    /// blocks or is refused, as [`Options::waits_for_room`](crate::Options::waits_for_room) says.
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn append(&self, key: ReplicaKey, entries: Vec<Entry>, done: Callback) -> Result<(), SubmitError> {
        let bytes = append_bytes(entries.iter().map(|entry| entry.payload.len()));
        self.context.reserve_entries(bytes)?;
        let written_by = self.context.writer_for(bytes);
        let appended = self.append_reserved(key, entries, bytes, written_by, done);
        match appended {
            Ok(()) => self.context.wake_inline(written_by),
            Err(_) => self.context.unreserve(bytes),
        }
        appended
    }

    fn append_reserved(
        &self,
        key: ReplicaKey,
        entries: Vec<Entry>,
        bytes: u64,
        written_by: WrittenBy,
        done: Callback,
    ) -> Result<(), SubmitError> {
        let log = self.context.log_or_new(key);
        let mut inner = log.lock();
        if inner.submitted.removed {
            return Err(SubmitError::Removed);
        }
        let mut expected = inner.submitted.next_index();
        for entry in &entries {
            let found = entry.id.index;
            match expected {
                Some(expected) if expected != found => return Err(SubmitError::NotContiguous { expected, found }),
                _ => expected = Some(found + 1),
            }
        }
        // Cloned before the writer can see them. This clones handles, not payloads.
        let kept = entries.clone();
        let stamp = self
            .context
            .push(&log, Change::Append(entries), bytes, written_by, Some(done))?;
        let added = inner.submitted.append(&kept, stamp);
        self.context.cache.add(&log, stamp, added);
        Ok(())
    }

    /// Saves a vote of at most [`MAX_VOTE_BYTES`].
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn save_vote(&self, key: ReplicaKey, vote: Bytes, done: Callback) -> Result<(), SubmitError> {
        if vote.len() > MAX_VOTE_BYTES {
            return Err(SubmitError::TooLarge {
                bytes: vote.len() as u64,
                max: MAX_VOTE_BYTES as u64,
            });
        }
        self.control(key, done, |inner| {
            let mut meta = inner.submitted.meta.clone();
            meta.vote = Some(vote);
            Ok((
                Change::State(meta.clone()),
                Box::new(move |inner| {
                    inner.submitted.meta.vote = meta.vote;
                    0
                }),
            ))
        })
    }

    /// Drops the entries after `keep`, or all entries. Does nothing if `keep` is at or past the last entry.
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn truncate_after(&self, key: ReplicaKey, keep: Option<u64>, done: Callback) -> Result<(), SubmitError> {
        self.control(key, done, |_| {
            Ok((
                Change::Truncate(keep),
                Box::new(move |inner| inner.truncate_submitted(keep)),
            ))
        })
    }

    /// Drops the entries up to and including `upto`, which may lie past the last entry. Does nothing if `upto` is not
    /// past the last purge point.
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn purge(&self, key: ReplicaKey, upto: LogId, done: Callback) -> Result<(), SubmitError> {
        self.control(key, done, |inner| {
            if let Some(purged) = inner.submitted.meta.purged
                && purged.index >= upto.index
            {
                return Ok((Change::Append(Vec::new()), Box::new(|_| 0)));
            }
            if inner.submitted.last.is_some() && upto.index + 1 < inner.submitted.first {
                return Err(SubmitError::NotContiguous {
                    expected: inner.submitted.first - 1,
                    found: upto.index,
                });
            }
            let mut meta = inner.submitted.meta.clone();
            meta.purged = Some(upto);
            Ok((Change::State(meta), Box::new(move |inner| inner.submitted.purge(upto))))
        })
    }

    /// Saves a committed position. It is written along with the next other record, or when the writer is idle; until
    /// then, a crash may lose it.
    ///
    /// # Errors
    /// A refused submission has no effect.
    pub fn save_committed(&self, key: ReplicaKey, committed: Option<LogId>) -> Result<(), SubmitError> {
        let log = self.context.log_or_new(key);
        {
            let mut inner = log.lock();
            if inner.submitted.removed {
                return Err(SubmitError::Removed);
            }
            if inner.submitted.committed_queued {
                inner.submitted.meta.committed = committed;
                return Ok(());
            }
        }
        let bytes = record_bytes(0) + SUBMISSION_OVERHEAD;
        self.context.reserve_control(bytes)?;
        let mut inner = log.lock();
        // While this call waited for room, another one may have removed the replica.
        let pushed = if inner.submitted.removed {
            Err(SubmitError::Removed)
        } else {
            self.context
                .push(&log, Change::Committed, bytes, WrittenBy::NextFrame, None)
        };
        match pushed {
            Ok(_) => {
                inner.submitted.meta.committed = committed;
                inner.submitted.committed_queued = true;
                Ok(())
            }
            Err(refused) => {
                self.context.unreserve(bytes);
                Err(refused)
            }
        }
    }

    /// Forgets a replica. Its key must not be reused.
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn remove_replica(&self, key: ReplicaKey, done: Callback) -> Result<(), SubmitError> {
        self.control(key, done, |_| {
            Ok((
                Change::Remove,
                Box::new(|inner| {
                    inner.submitted.removed = true;
                    0
                }),
            ))
        })
    }

    /// Calls `done` when everything submitted before is durable.
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn barrier(&self, key: ReplicaKey, done: Callback) -> Result<(), SubmitError> {
        self.control(key, done, |_| Ok((Change::Append(Vec::new()), Box::new(|_| 0))))
    }

    /// Like [`Journal::barrier`], but also writes a frame if all is durable already, to show whether the disk works. The
    /// frame repeats the replica's state.
    ///
    /// # Errors
    /// A refused submission has no effect, and its `done` is not called.
    pub fn trial_sync(&self, key: ReplicaKey, done: Callback) -> Result<(), SubmitError> {
        self.control(key, done, |inner| {
            Ok((Change::State(inner.submitted.meta.clone()), Box::new(|_| 0)))
        })
    }

    /// The index at which a replica's log would end after a crash, purged entries included.
    pub fn last_synced(&self, key: ReplicaKey) -> Option<u64> {
        let log = self.context.log(key)?;
        let inner = log.lock();
        inner.disk.index.last().max(inner.disk.meta.purged.map(|id| id.index))
    }

    /// Whether any submission is not durable yet.
    pub fn has_unsynced(&self) -> bool {
        self.context.queue().queued_bytes() > 0
    }

    /// Queues a change other than entries. `change` runs under the replica's lock. It returns the change to queue, and
    /// a function that then applies it to the submitted log and returns the bytes that left the cache.
    fn control(
        &self,
        key: ReplicaKey,
        done: Callback,
        change: impl FnOnce(&LogState) -> Result<(Change, ApplyToSubmitted), SubmitError>,
    ) -> Result<(), SubmitError> {
        let bytes = record_bytes(MAX_VOTE_BYTES + 64) + SUBMISSION_OVERHEAD;
        self.context.reserve_control(bytes)?;
        let result = self.control_reserved(key, bytes, done, change);
        if result.is_err() {
            self.context.unreserve(bytes);
        }
        result
    }

    fn control_reserved(
        &self,
        key: ReplicaKey,
        bytes: u64,
        done: Callback,
        change: impl FnOnce(&LogState) -> Result<(Change, ApplyToSubmitted), SubmitError>,
    ) -> Result<(), SubmitError> {
        let log = self.context.log_or_new(key);
        let mut inner = log.lock();
        if inner.submitted.removed {
            return Err(SubmitError::Removed);
        }
        let (change, apply) = change(&inner)?;
        self.context.push(&log, change, bytes, WrittenBy::Writer, Some(done))?;
        let freed = apply(&mut inner);
        self.context.cache.release(freed);
        Ok(())
    }

    /// Why the journal stopped, if it did.
    pub fn failed(&self) -> Option<Failure> {
        self.context.queue().failure().cloned()
    }
}

type ApplyToSubmitted = Box<dyn FnOnce(&mut LogState) -> u64>;
