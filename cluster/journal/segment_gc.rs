//! Segment garbage collection. Segments are freed oldest first, so that recovery always sees an unbroken sequence. Live
//! records of the oldest segment are first written again at the end of the journal.

use std::sync::Arc;

use crate::{
    context::SUBMISSION_OVERHEAD,
    limits::{MOVE_BYTES, SEGMENT_HEADER_BYTES},
    read::read_stored,
    replica_log::{ReplicaLog, record_bytes},
    writer::{Move, Writer},
};

/// Totals over all replicas.
struct LiveEntries {
    /// The oldest segment with live entries.
    oldest_entries: u32,
    /// Bytes of live entries.
    live_bytes: u64,
    /// Bytes of live entries in the oldest segment.
    oldest_bytes: u64,
}

impl Writer {
    /// Checks the old segments, and plans the next step towards freeing the oldest one.
    pub(crate) fn make_plan(&mut self) {
        self.needs_gc_check = false;
        if self.oldest == self.current.number {
            return;
        }
        let logs = self.context.all_logs();
        let live_entries = self.live_entries(&logs);
        if live_entries.oldest_entries > self.oldest {
            let has_older_state = |log: &&Arc<ReplicaLog>| {
                log.lock()
                    .disk
                    .meta_segment
                    .is_some_and(|segment| segment < live_entries.oldest_entries)
            };
            self.plan.states = logs.iter().filter(has_older_state).cloned().collect();
            if self.plan.states.is_empty() {
                self.oldest = live_entries.oldest_entries;
                self.plan.forces_frame = true;
            }
            // Once the states are written, the segments can be freed. Then the next one may be worth moving.
            self.needs_gc_check = true;
        } else if self.should_move(&live_entries) {
            self.plan.moves = self.choose_moves(&logs);
            self.needs_gc_check = !self.plan.moves.is_empty();
        }
    }

    fn live_entries(&self, logs: &[Arc<ReplicaLog>]) -> LiveEntries {
        let mut live_entries = LiveEntries {
            oldest_entries: self.current.number,
            live_bytes: 0,
            oldest_bytes: 0,
        };
        for log in logs {
            let inner = log.lock();
            if let Some(oldest) = inner.disk.oldest_entries() {
                live_entries.oldest_entries = live_entries.oldest_entries.min(oldest);
            }
            for (segment, usage) in &inner.disk.usage {
                live_entries.live_bytes += usage.bytes;
                if *segment == self.oldest {
                    live_entries.oldest_bytes += usage.bytes;
                }
            }
        }
        live_entries
    }

    /// Whether moving the live entries of the oldest segment forward is worth the writes.
    fn should_move(&self, live_entries: &LiveEntries) -> bool {
        let count = u64::from(self.current.number - self.oldest) + 1;
        let segments = self.context.segments.read();
        let mut closed_sizes = segments
            .range(self.oldest..self.current.number)
            .map(|(_, segment)| segment.usable());
        let oldest_size = closed_sizes.next().unwrap_or_default();
        let later_size: u64 = closed_sizes.sum();
        drop(segments);
        // At most half of the journal is live, not counting the current segment and one for rounding. So moving all
        // live entries, oldest first, frees more than it writes, and afterwards this condition is false: moving always
        // ends.
        let mostly_dead = live_entries.live_bytes * 2 <= later_size;
        let queue = self.context.queue();
        let lacks_space = queue.lacks_space();
        let room = queue.free_bytes();
        let is_resting = queue.load.is_resting();
        let erased = queue.erased();
        drop(queue);
        if lacks_space {
            // A quarter more covers the overhead of frames and of segment ends.
            let needed = live_entries.oldest_bytes + live_entries.oldest_bytes / 4 + self.reserve();
            let gains = mostly_dead || live_entries.oldest_bytes * 2 <= oldest_size;
            return gains && needed <= room;
        }
        if self.oldest <= erased {
            return self.current.number > erased;
        }
        let is_cheap = live_entries.oldest_bytes * 4 <= oldest_size;
        if is_resting {
            // More live entries than this are likely to be purged in a moment.
            return is_cheap || live_entries.live_bytes * 8 <= later_size;
        }
        count > self.context.options.max_segments as u64 && (mostly_dead || is_cheap)
    }

    /// Size of the reserve at the end of the last segment, which only the journal's own records may use.
    pub(crate) fn reserve(&self) -> u64 {
        self.current.usable() / 8
    }

    /// Reads back and checks a batch of live entries of the oldest segment.
    fn choose_moves(&self, logs: &[Arc<ReplicaLog>]) -> Vec<Move> {
        let Some(segment) = self.context.segment(self.oldest) else {
            return Vec::new();
        };
        let limit = MOVE_BYTES.min(self.current.usable() / 8);
        // An entry that is too large for small segments stays until it is purged.
        let largest = self.context.queue().smallest_segment_bytes() - SEGMENT_HEADER_BYTES - SUBMISSION_OVERHEAD;
        let mut moves = Vec::new();
        let mut bytes = 0;
        for log in logs {
            let chosen = {
                let inner = log.lock();
                let Some(usage) = inner.disk.usage.get(&self.oldest) else {
                    continue;
                };
                let mut left = usage.entries;
                let mut chosen = Vec::new();
                for (index, location, leader) in inner.disk.index.iter_from(0) {
                    let has_chosen_any = !moves.is_empty() || !chosen.is_empty();
                    if left == 0 || (bytes >= limit && has_chosen_any) {
                        break;
                    }
                    if location.segment == self.oldest && record_bytes(location.length as usize) <= largest {
                        left -= 1;
                        bytes += record_bytes(location.length as usize);
                        chosen.push((crate::types::LogId { leader, index }, location));
                    }
                }
                chosen
            };
            for (id, from) in chosen {
                // A damaged entry stays until its replica purges it.
                let Ok(payload) = read_stored(&self.context, log.key, id, from, segment.clone()) else {
                    continue;
                };
                moves.push(Move {
                    log: log.clone(),
                    id,
                    from,
                    payload,
                });
            }
            if bytes >= limit {
                break;
            }
        }
        moves
    }

    /// Frees the segments that the synced frame recorded as not needed.
    pub(crate) fn free_segments(&mut self) {
        if self.oldest_unfreed == self.oldest {
            return;
        }
        let mut segments = self.context.segments.write();
        let mut freed = Vec::new();
        while self.oldest_unfreed < self.oldest {
            if let Some(segment) = segments.remove(&self.oldest_unfreed) {
                freed.push(segment);
            }
            self.oldest_unfreed += 1;
        }
        drop(segments);
        self.context.queue().add_free(freed);
        self.context.prepare.notify_all();
    }
}
