//! What a backup needs to know of a stream's record.

use std::ops::Range;

use weir_protocol::{ContentType, History, Incarnation, Lifetime, Retention, StreamName, Timestamp};

use crate::types::moment::Moment;
use crate::types::ranges;
use crate::types::record::StreamRecord;

/// A stream or a tombstone.
#[derive(Debug, Clone)]
pub struct Stream {
    pub(super) name: StreamName,
    pub(super) record: StreamRecord,
}

impl Stream {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &StreamName {
        &self.name
    }

    /// Its incarnation in the store, without the cluster's epoch.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.record.incarnation()
    }

    /// The tags of its offsets.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.record.history
    }

    /// Whether clients see it at this moment.
    #[must_use]
    pub fn is_visible(&self, now: Moment) -> bool {
        self.record.is_visible(now)
    }

    /// Whether its policy deletes it by this moment, unless it is written to before.
    #[must_use]
    pub fn is_due_for_deletion(&self, now: Moment) -> bool {
        let deletion_time = self.record.retention.deletion_time(self.record.tail);
        deletion_time.is_some_and(|time| time < now.steady.as_millis())
    }

    /// The positions of its own bytes that are kept, in rows or in the cold tier.
    #[must_use]
    pub fn stored(&self) -> Vec<Range<u64>> {
        ranges::without(self.base()..self.record.tail.position(), &self.record.retention.freed())
    }

    /// Its own bytes before this position are in the cold tier.
    #[must_use]
    pub fn tiered_until(&self) -> u64 {
        self.record.retention.tiered_until
    }

    /// The positions that clients can read, with inherited ones.
    #[must_use]
    pub fn readable(&self) -> Range<u64> {
        self.record.earliest().position()..self.record.visible_tail().position()
    }

    /// Where its own bytes begin.
    #[must_use]
    pub fn base(&self) -> u64 {
        self.record.base.position()
    }

    /// The name and the id of a fork's source.
    #[must_use]
    pub fn source(&self) -> Option<(&StreamName, u64)> {
        self.record.fork.as_ref().map(|fork| (&fork.source, fork.source_id))
    }

    /// Its content type.
    #[must_use]
    pub fn content_type(&self) -> &ContentType {
        &self.record.content_type
    }

    /// Its TTL or expiry time, unless a policy has kept it beyond that until the time `wall`.
    #[must_use]
    pub fn lifetime_at(&self, wall: Timestamp) -> Lifetime {
        self.record.lifetime_at(wall)
    }

    /// The limits that it was created with, without those of a policy.
    #[must_use]
    pub fn own_retention(&self) -> Retention {
        self.record.retention.own_retention()
    }

    /// The limits in effect: its own, or those of its policy.
    #[must_use]
    pub fn retention(&self) -> Retention {
        self.record.retention.window().retention
    }

    /// The position before which all bytes were written by a time of the steady clock, as far as the record tells.
    #[must_use]
    pub fn written_by(&self, steady: Timestamp) -> u64 {
        let position = self.record.retention.written_by(self.record.tail, steady.as_millis());
        position.unwrap_or(0)
    }

    /// Whether a writer has used producer headers or `Stream-Seq`. Producers from before version 4 of the rules do not count.
    #[must_use]
    pub fn has_sequence_numbers(&self) -> bool {
        self.record.producers > 0 || self.record.last_stream_seq.is_some()
    }

    /// Its writer timeout in seconds.
    #[must_use]
    pub fn writer_timeout(&self) -> Option<u64> {
        self.record.writer.map(|writer| writer.seconds)
    }

    /// The position of its snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Option<u64> {
        self.record.retention.snapshot
    }

    /// Whether it is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.record.closed
    }
}
