//! A stream's record: everything but its payload, producers and forks.

use std::ops::Range;

use weir_mutant::Mutant;
use weir_protocol::{
    ContentType, Described, Feature, History, Incarnation, Lifetime, Offset, StreamName, Timestamp, slot,
};

use crate::types::error::StorageError;
use crate::types::limits::MAX_LIFE_ERROR_MS;
use crate::types::moment::Moment;
use crate::types::ranges;
use crate::types::reference::Reference;
use crate::types::retention_state::RetentionState;
use crate::types::version::RulesVersion;

/// Marks steady-clock deadlines in the expiry index. They sort after all wall-clock deadlines.
const STEADY: u64 = 1 << 63;

/// A stream's record. It is encoded as protobuf, so that fields can be added; the messages are private to this file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamRecord {
    pub(crate) id: u64,
    pub(crate) state: State,
    pub(crate) content_type: ContentType,
    pub(crate) lifetime: Lifetime,
    pub(crate) created_at: Timestamp,
    /// When it was last written to.
    pub(crate) updated_at: Timestamp,
    /// When it was last read or written, on the steady clock. Its TTL counts from here.
    pub(crate) touched_at: Timestamp,
    /// Where its own bytes begin: 0, or a fork's boundary.
    pub(crate) base: Offset,
    /// Where its stored bytes end. Clients see [`Self::visible_tail`].
    pub(crate) tail: Offset,
    /// How many messages it has of its own.
    pub(crate) message_count: u64,
    pub(crate) closed: bool,
    /// The producer's write that closed the stream.
    pub(crate) closed_by: Option<ClosedBy>,
    pub(crate) last_stream_seq: Option<String>,
    /// Its deadline in the expiry index. A renewal leaves the index as it is; the expiry sweep corrects it.
    pub(crate) indexed_deadline: Option<Timestamp>,
    pub(crate) fork: Option<ForkRecord>,
    /// Whether subscriptions must be notified of the next change.
    pub(crate) is_watched: bool,
    /// How many producers are stored for it. Producers from before version 4 of the rules do not count.
    pub(crate) producers: u32,
    /// The last producer that the eviction cursor passed. Empty before the first.
    pub(crate) producer_cursor: String,
    pub(crate) retention: RetentionState,
    pub(crate) writer: Option<WriterTimeout>,
    pub(crate) import: Option<Box<PendingImport>>,
    pub(crate) history: History,
    /// See [`crate::command::Append::epoch`]. That of the last append with messages.
    pub(crate) epoch: u32,
    /// The checksum of the messages with which it was created. `None` if it is from before version 11 of the rules.
    pub(crate) created_with: Option<u32>,
}

/// An unfinished import. Its parts are the stream's bytes from `start` to the tail.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PendingImport {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(uint64, tag = "2")]
    pub(crate) start: u64,
    /// The messages of its parts.
    #[prost(uint64, tag = "3")]
    pub(crate) message_count: u64,
    /// Where the last part begins that was marked as a snapshot.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) snapshot: Option<u64>,
    /// When it is given up, in milliseconds of the steady clock. `None` if version 8 of the rules could not discard it.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) discard_at: Option<u64>,
}

/// Closes a stream whose writer is gone.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WriterTimeout {
    #[prost(uint64, tag = "1")]
    pub(crate) seconds: u64,
    /// The time of the last append or keep-alive, in milliseconds of the steady clock.
    #[prost(uint64, tag = "2")]
    pub(crate) renewed_at: u64,
    /// Whether it has closed the stream.
    #[prost(bool, tag = "3")]
    pub(crate) has_fired: bool,
    /// The start timeout, until the first append or keep-alive. Otherwise it is 0, which is not encoded.
    #[prost(uint64, tag = "4")]
    pub(crate) start_seconds: u64,
}

impl WriterTimeout {
    pub(crate) fn new(seconds: u64, at: Moment) -> Self {
        Self {
            seconds,
            renewed_at: at.steady.as_millis(),
            has_fired: false,
            start_seconds: 0,
        }
    }
}

/// Whether clients see the stream. One that is deleted or expired but has forks is a tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// Visible.
    Live,
    /// A tombstone after a delete; clients get 410.
    Deleted,
    /// A tombstone after expiry; clients get 404.
    Expired,
    /// An unfinished import has created it; clients get 404.
    Importing,
}

/// The write that closed a stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ClosedBy {
    #[prost(string, tag = "1")]
    pub(crate) producer: String,
    #[prost(uint64, tag = "2")]
    pub(crate) epoch: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) seq: u64,
}

/// A fork's origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ForkRecord {
    pub(crate) source: StreamName,
    pub(crate) source_id: u64,
    /// The offset in the request, against which a repeated request is compared.
    pub(crate) requested_offset: Option<Offset>,
    pub(crate) sub_offset: u64,
    /// Whether it has its source's lifetime.
    pub(crate) inherited_lifetime: bool,
    /// Set when the source is in another group; `source_id` is then an id of that group.
    pub(crate) remote: Option<RemoteFork>,
    /// How many forks the chain has, this one included. Forks from before version 4 of the rules count as none.
    pub(crate) depth: u32,
}

/// Identifies the reference that keeps a source in another group.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RemoteFork {
    #[prost(uint64, tag = "1")]
    pub(crate) fork_id: u64,
    /// Milliseconds since 1970, by the clock of the source's group.
    #[prost(uint64, tag = "2")]
    pub(crate) retained_at: u64,
}

/// The ranges of the expiry index that are due at `cutoff`: first and last deadline on each clock.
pub(crate) fn due_ranges(cutoff: Moment) -> [(Timestamp, Timestamp); 2] {
    let steady = cutoff.steady.as_millis().min(!STEADY) | STEADY;
    [
        (Timestamp::default(), cutoff.wall),
        (Timestamp::from_millis(STEADY), Timestamp::from_millis(steady)),
    ]
}

impl StreamRecord {
    /// The record of an empty, open stream.
    pub(crate) fn new(id: u64, content_type: ContentType, lifetime: Lifetime, at: Moment) -> Self {
        Self {
            id,
            state: State::Live,
            content_type,
            lifetime,
            created_at: at.wall,
            updated_at: at.wall,
            touched_at: at.steady,
            base: Offset::ZERO,
            tail: Offset::ZERO,
            message_count: 0,
            closed: false,
            closed_by: None,
            last_stream_seq: None,
            indexed_deadline: None,
            fork: None,
            is_watched: false,
            producers: 0,
            producer_cursor: String::new(),
            retention: RetentionState::default(),
            writer: None,
            import: None,
            history: History::default(),
            epoch: 0,
            created_with: None,
        }
    }

    /// Gives the bytes from `end` on a new tag.
    pub(crate) fn branch(&mut self, name: &StreamName, end: Offset, rules: RulesVersion, at: Moment) {
        if rules.has(Feature::Histories) {
            // Streams of one name that are created at the same moment have different ids.
            let suffix = (u64::from(slot::of_name(name.as_str())) * 7 + self.id) % 1000;
            let seed = at.wall.as_millis().wrapping_mul(1000).wrapping_add(suffix);
            self.history = self.history.branch(end, seed);
        }
    }

    /// The tail as clients see it.
    pub(crate) fn next_offset(&self) -> Offset {
        self.history.label(self.visible_tail())
    }

    /// Whether a command's offset stands for this stream's bytes. Earlier rules know no tags.
    pub(crate) fn admits(&self, offset: Offset, rules: RulesVersion) -> bool {
        !rules.has(Feature::Histories) || self.history.admits(offset)
    }

    /// Whether none of its positions lies beyond the tail. No other record is stored or decoded.
    pub(crate) fn is_within_tail(&self) -> bool {
        let tail = self.tail.position();
        self.base <= self.tail
            && self.retention.earliest.max(self.retention.tiered_until) <= tail
            && self.import.as_ref().is_none_or(|import| import.start <= tail)
            && self.retention.freed_bytes <= tail - self.base.position()
    }

    /// Whether clients see the stream.
    pub(crate) fn is_visible(&self, now: Moment) -> bool {
        self.state == State::Live && !self.is_expired(now)
    }

    /// The tail without the parts of an unfinished import.
    pub(crate) fn visible_tail(&self) -> Offset {
        match &self.import {
            // Decoding a record checks that the start is at most the tail.
            Some(import) if !weir_mutant::is(Mutant::PublishEachPart) => Offset::new(import.start).unwrap_or(self.tail),
            _ => self.tail,
        }
    }

    /// The record as readers see it, which must not be stored.
    pub(crate) fn for_readers(mut self) -> Self {
        self.tail = self.visible_tail();
        self
    }

    /// The reference by which another group keeps this stream's source. `name` is this stream's name.
    pub(crate) fn reference(&self, name: &StreamName) -> Option<Reference> {
        let fork = self.fork.as_ref()?;
        let remote = fork.remote?;
        Some(Reference {
            fork_id: remote.fork_id,
            retained_at: Timestamp::from_millis(remote.retained_at),
            source: fork.source.clone(),
            source_id: fork.source_id,
            fork: name.clone(),
        })
    }

    /// The first offset that clients can read.
    pub(crate) fn earliest(&self) -> Offset {
        self.history.label(self.retention.window().earliest)
    }

    /// The positions of its own bytes that the store must have rows for.
    pub(crate) fn local(&self) -> Vec<Range<u64>> {
        self.local_before(self.tail.position())
    }

    /// The part of [`Self::local`] before a position.
    pub(crate) fn local_before(&self, until: u64) -> Vec<Range<u64>> {
        // After a recovery, a position from an earlier scan may lie beyond the tail.
        let until = until.min(self.tail.position());
        ranges::without(self.base.position()..until, &self.retention.holes())
    }

    /// The positions of its own bytes that the store must have extents for.
    pub(crate) fn tiered(&self) -> Vec<Range<u64>> {
        ranges::without(
            self.base.position()..self.retention.tiered_until,
            &self.retention.freed(),
        )
    }

    /// How many of its own bytes are kept, in rows or in the cold tier: the readable ones, and those that forks need.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.tail.position() - self.base.position() - self.retention.freed_bytes
    }

    /// When its lifetime ends, on that lifetime's clock.
    fn end_of_life(&self) -> Option<Timestamp> {
        if self.retention.retains_all() {
            return None;
        }
        self.lifetime.deadline(self.touched_at)
    }

    /// The lifetime that clients see, and that forks and copies get. One that a policy has outlasted would end them at once.
    pub(crate) fn lifetime_at(&self, wall: Timestamp) -> Lifetime {
        match self.lifetime {
            Lifetime::ExpiresAt(end) if end <= wall && self.retention.retains_all() => Lifetime::Forever,
            lifetime => lifetime,
        }
    }

    /// When it expires, on the wall clock.
    pub(crate) fn expires_at(&self, now: Moment) -> Option<Timestamp> {
        let deadline = self.end_of_life()?;
        Some(match self.lifetime {
            Lifetime::Ttl(_) => now.wall_at(deadline),
            Lifetime::Forever | Lifetime::ExpiresAt(_) => deadline,
        })
    }

    pub(crate) fn is_expired(&self, now: Moment) -> bool {
        let has_passed = |deadline| match self.lifetime {
            Lifetime::Ttl(_) => now.steady >= deadline,
            Lifetime::Forever | Lifetime::ExpiresAt(_) => now.wall >= deadline,
        };
        match self.state {
            State::Live => self.end_of_life().is_some_and(has_passed),
            State::Deleted => false,
            State::Expired | State::Importing => true,
        }
    }

    /// Whether an expired stream has certainly expired. The wall clock alone could be wrong, so either the deadline is not
    /// after [`Moment::settled`], or the stream's lifetime has also elapsed on the steady clock.
    pub(crate) fn has_surely_expired(&self, now: Moment) -> bool {
        let (State::Live, Lifetime::ExpiresAt(end)) = (self.state, self.lifetime) else {
            return true;
        };
        let age_ms = now.steady.as_millis().saturating_sub(self.touched_at.as_millis());
        let lifetime_ms = end.as_millis().checked_sub(self.created_at.as_millis());
        let has_elapsed =
            lifetime_ms.is_some_and(|lifetime_ms| lifetime_ms > 0 && age_ms + MAX_LIFE_ERROR_MS >= lifetime_ms);
        now.settled >= end || has_elapsed
    }

    /// When the writer timeout closes the stream, on the steady clock.
    pub(crate) fn writer_deadline(&self) -> Option<Timestamp> {
        match self.writer {
            Some(writer) if !self.closed && self.state == State::Live && self.import.is_none() => {
                let seconds = writer.seconds.max(writer.start_seconds);
                Some(Timestamp::from_millis(writer.renewed_at).plus_seconds(seconds))
            }
            _ => None,
        }
    }

    /// The stream's next deadline, as the expiry index stores it.
    pub(crate) fn deadline(&self, rules: RulesVersion, now: Moment) -> Option<Timestamp> {
        let discard_at = self.import.as_ref().and_then(|import| import.discard_at);
        let Some(timeout) = discard_at.map(Timestamp::from_millis).or(self.writer_deadline()) else {
            return self.expiry_deadline(rules);
        };
        let expiry = match self.lifetime {
            // Its life begins when it is published.
            _ if self.state == State::Importing => None,
            Lifetime::Forever | Lifetime::Ttl(_) => self.end_of_life(),
            // A stream has one entry in the index, and so one clock. If this estimate is early, the sweep makes another.
            Lifetime::ExpiresAt(_) => self.end_of_life().map(|end| now.steady_at(end)),
        };
        let first = expiry.map_or(timeout, |expiry| expiry.min(timeout));
        Some(Timestamp::from_millis(first.as_millis().min(!STEADY) | STEADY))
    }

    fn expiry_deadline(&self, rules: RulesVersion) -> Option<Timestamp> {
        let deadline = self.end_of_life()?;
        let is_steady = rules.has(Feature::SteadyClock) && matches!(self.lifetime, Lifetime::Ttl(_));
        // Without this cap, a TTL of millions of years is due in every sweep.
        let last = if rules.has(Feature::EndlessTtls) {
            !STEADY
        } else {
            u64::MAX
        };
        Some(if is_steady {
            Timestamp::from_millis(deadline.as_millis().min(last) | STEADY)
        } else {
            deadline
        })
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        Incarnation {
            id: self.id,
            created_at: self.created_at,
        }
    }

    /// Renews a TTL. Returns whether that changed anything.
    pub(crate) fn touch(&mut self, at: Moment) -> bool {
        let renewed = matches!(self.lifetime, Lifetime::Ttl(_)) && at.steady > self.touched_at;
        if renewed {
            self.touched_at = at.steady;
        }
        renewed
    }

    /// Renews a TTL and a writer timeout, and ends a start timeout. Returns whether that changed anything.
    pub(crate) fn touch_by_writer(&mut self, at: Moment) -> bool {
        let mut is_renewed = self.touch(at);
        if let Some(writer) = &mut self.writer
            && !self.closed
            && (at.steady.as_millis() > writer.renewed_at || writer.start_seconds > 0)
        {
            writer.renewed_at = writer.renewed_at.max(at.steady.as_millis());
            writer.start_seconds = 0;
            is_renewed = true;
        }
        is_renewed
    }

    /// What Weir's extensions know about the stream.
    pub(crate) fn describe(&self) -> Described<()> {
        let mut described = Described::new(
            (),
            self.retention.window(),
            self.retention.snapshot.and_then(Offset::new),
        );
        described.own_retention = self.retention.own_retention();
        described.writer_timeout = self.writer.map(|writer| writer.seconds);
        described.is_abandoned = self.writer.is_some_and(|writer| writer.has_fired);
        described.labelled(&self.history)
    }

    /// The stored form, which every later release can decode.
    pub fn encode(&self) -> Vec<u8> {
        prost::Message::encode_to_vec(&Encoded::from(self))
    }

    /// # Errors
    /// [`StorageError::Damaged`] unless the bytes are an encoded record.
    pub fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        let encoded: Encoded = prost::Message::decode(bytes)
            .map_err(|error| StorageError::Damaged(format!("a stream's record: {error}")))?;
        encoded
            .into_record()
            .filter(Self::is_within_tail)
            .ok_or_else(|| StorageError::Damaged("a stream's record has an invalid value".to_owned()))
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct Encoded {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint32, tag = "2")]
    state: u32,
    #[prost(string, tag = "3")]
    content_type: String,
    #[prost(uint64, optional, tag = "4")]
    ttl_seconds: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    expires_at: Option<u64>,
    #[prost(uint64, tag = "6")]
    created_at: u64,
    #[prost(uint64, tag = "7")]
    updated_at: u64,
    #[prost(uint64, tag = "8")]
    touched_at: u64,
    #[prost(uint64, tag = "9")]
    base: u64,
    #[prost(uint64, tag = "10")]
    tail: u64,
    #[prost(uint64, tag = "11")]
    message_count: u64,
    #[prost(bool, tag = "12")]
    closed: bool,
    #[prost(message, optional, tag = "13")]
    closed_by: Option<ClosedBy>,
    #[prost(string, optional, tag = "14")]
    last_stream_seq: Option<String>,
    #[prost(uint64, optional, tag = "15")]
    indexed_deadline: Option<u64>,
    #[prost(message, optional, tag = "16")]
    fork: Option<EncodedFork>,
    #[prost(bool, tag = "17")]
    is_watched: bool,
    #[prost(uint32, tag = "18")]
    producers: u32,
    #[prost(string, tag = "19")]
    producer_cursor: String,
    #[prost(message, optional, tag = "20")]
    retention: Option<RetentionState>,
    #[prost(message, optional, tag = "21")]
    writer: Option<WriterTimeout>,
    #[prost(message, optional, boxed, tag = "22")]
    import: Option<Box<PendingImport>>,
    #[prost(uint64, repeated, tag = "23")]
    history: Vec<u64>,
    #[prost(uint32, tag = "24")]
    epoch: u32,
    #[prost(uint32, optional, tag = "25")]
    created_with: Option<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EncodedFork {
    #[prost(string, tag = "1")]
    source: String,
    #[prost(uint64, tag = "2")]
    source_id: u64,
    #[prost(uint64, optional, tag = "3")]
    requested_offset: Option<u64>,
    #[prost(uint64, tag = "4")]
    sub_offset: u64,
    #[prost(bool, tag = "5")]
    inherited_lifetime: bool,
    #[prost(message, optional, tag = "6")]
    remote: Option<RemoteFork>,
    #[prost(uint32, tag = "7")]
    depth: u32,
}

impl From<&StreamRecord> for Encoded {
    fn from(record: &StreamRecord) -> Self {
        let (ttl_seconds, expires_at) = match record.lifetime {
            Lifetime::Forever => (None, None),
            Lifetime::Ttl(seconds) => (Some(seconds), None),
            Lifetime::ExpiresAt(at) => (None, Some(at.as_millis())),
        };
        Self {
            id: record.id,
            state: match record.state {
                State::Live => 0,
                State::Deleted => 1,
                State::Expired => 2,
                State::Importing => 3,
            },
            content_type: record.content_type.as_str().to_owned(),
            ttl_seconds,
            expires_at,
            created_at: record.created_at.as_millis(),
            updated_at: record.updated_at.as_millis(),
            touched_at: record.touched_at.as_millis(),
            base: record.base.position(),
            tail: record.tail.position(),
            message_count: record.message_count,
            closed: record.closed,
            closed_by: record.closed_by.clone(),
            last_stream_seq: record.last_stream_seq.clone(),
            indexed_deadline: record.indexed_deadline.map(Timestamp::as_millis),
            fork: record.fork.as_ref().map(|fork| EncodedFork {
                source: fork.source.as_str().to_owned(),
                source_id: fork.source_id,
                requested_offset: fork.requested_offset.map(Offset::position),
                sub_offset: fork.sub_offset,
                inherited_lifetime: fork.inherited_lifetime,
                remote: fork.remote,
                depth: fork.depth,
            }),
            is_watched: record.is_watched,
            producers: record.producers,
            producer_cursor: record.producer_cursor.clone(),
            retention: (record.retention != RetentionState::default()).then(|| record.retention.clone()),
            writer: record.writer,
            import: record.import.clone(),
            history: record.history.encode(),
            epoch: record.epoch,
            created_with: record.created_with,
        }
    }
}

impl Encoded {
    fn into_record(self) -> Option<StreamRecord> {
        let lifetime = match (self.ttl_seconds, self.expires_at) {
            (None, None) => Lifetime::Forever,
            (Some(seconds), None) => Lifetime::Ttl(seconds),
            (None, Some(at)) => Lifetime::ExpiresAt(Timestamp::from_millis(at)),
            (Some(_), Some(_)) => return None,
        };
        let base = Offset::new(self.base)?;
        let tail = Offset::new(self.tail)?;
        let retention = self.retention.unwrap_or_default();
        Some(StreamRecord {
            id: self.id,
            state: match self.state {
                0 => State::Live,
                1 => State::Deleted,
                2 => State::Expired,
                3 => State::Importing,
                _ => return None,
            },
            content_type: ContentType::parse(&self.content_type).ok()?,
            lifetime,
            created_at: Timestamp::from_millis(self.created_at),
            updated_at: Timestamp::from_millis(self.updated_at),
            touched_at: Timestamp::from_millis(self.touched_at),
            base,
            tail,
            message_count: self.message_count,
            closed: self.closed,
            closed_by: self.closed_by,
            last_stream_seq: self.last_stream_seq,
            indexed_deadline: self.indexed_deadline.map(Timestamp::from_millis),
            fork: match self.fork {
                Some(fork) => Some(fork.into_record()?),
                None => None,
            },
            is_watched: self.is_watched,
            producers: self.producers,
            producer_cursor: self.producer_cursor,
            retention,
            writer: self.writer,
            import: self.import,
            history: History::decode(&self.history)?,
            epoch: self.epoch,
            created_with: self.created_with,
        })
    }
}

impl EncodedFork {
    fn into_record(self) -> Option<ForkRecord> {
        Some(ForkRecord {
            source: StreamName::new(&self.source).ok()?,
            source_id: self.source_id,
            requested_offset: match self.requested_offset {
                Some(position) => Some(Offset::new(position)?),
                None => None,
            },
            sub_offset: self.sub_offset,
            inherited_lifetime: self.inherited_lifetime,
            remote: self.remote,
            depth: self.depth,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn time() -> impl Strategy<Value = Timestamp> {
        any::<u64>().prop_map(Timestamp::from_millis)
    }

    fn offset() -> impl Strategy<Value = Offset> {
        (0..=Offset::MAX.position()).prop_map(|position| Offset::new(position).unwrap())
    }

    fn lifetime() -> impl Strategy<Value = Lifetime> {
        prop_oneof![
            Just(Lifetime::Forever),
            any::<u64>().prop_map(Lifetime::Ttl),
            time().prop_map(Lifetime::ExpiresAt),
        ]
    }

    fn fork() -> impl Strategy<Value = ForkRecord> {
        let name = "[a-zé]{1,9}(/[a-z ]{1,9})?".prop_map(|name| StreamName::new(&name).unwrap());
        let remote = option::of(any::<[u64; 2]>());
        let fields = (
            name,
            any::<u64>(),
            option::of(offset()),
            any::<u64>(),
            any::<bool>(),
            (remote, any::<u32>()),
        );
        fields.prop_map(
            |(source, source_id, requested_offset, sub_offset, inherited_lifetime, (remote, depth))| ForkRecord {
                source,
                source_id,
                requested_offset,
                sub_offset,
                inherited_lifetime,
                remote: remote.map(|[fork_id, retained_at]| RemoteFork { fork_id, retained_at }),
                depth,
            },
        )
    }

    fn closed_by() -> impl Strategy<Value = ClosedBy> {
        let fields = (".{1,20}", any::<u64>(), any::<u64>());
        fields.prop_map(|(producer, epoch, seq)| ClosedBy { producer, epoch, seq })
    }

    fn record() -> impl Strategy<Value = StreamRecord> {
        let state = prop::sample::select(vec![State::Live, State::Deleted, State::Expired, State::Importing]);
        let content_type = prop::sample::select(vec!["text/plain", "application/json; a=\"b;c\"", "x/y; q=A"]);
        let content_type = content_type.prop_map(|text| ContentType::parse(text).unwrap());
        let what = (any::<u64>(), state, content_type, lifetime(), option::of(fork()));
        let when = (time(), time(), time(), option::of(time()));
        let much = (offset(), offset(), any::<u64>(), any::<u32>());
        let writers = (
            any::<[bool; 2]>(),
            option::of(closed_by()),
            option::of(".{1,20}"),
            ".{0,20}",
        );
        (what, when, much, writers).prop_map(
            |(
                (id, state, content_type, lifetime, fork),
                (created_at, updated_at, touched_at, indexed_deadline),
                (one, other, message_count, producers),
                ([closed, is_watched], closed_by, last_stream_seq, producer_cursor),
            )| StreamRecord {
                history: History::default(),
                epoch: 0,
                created_with: None,
                id,
                state,
                content_type,
                lifetime,
                created_at,
                updated_at,
                touched_at,
                base: one.min(other),
                tail: one.max(other),
                message_count,
                closed,
                closed_by,
                last_stream_seq,
                indexed_deadline,
                fork,
                is_watched,
                producers,
                producer_cursor,
                retention: RetentionState::default(),
                writer: closed.then_some(WriterTimeout {
                    seconds: message_count,
                    renewed_at: id,
                    has_fired: is_watched,
                    start_seconds: producers.into(),
                }),
                import: is_watched.then(|| {
                    Box::new(PendingImport {
                        id: id.to_string(),
                        start: one.position(),
                        message_count,
                        snapshot: Some(other.position()),
                        discard_at: Some(id),
                    })
                }),
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn record_round_trips(record in record()) {
            prop_assert_eq!(StreamRecord::decode(&record.encode()), Ok(record));
        }

        #[test]
        fn decode_of_random_bytes_gives_record_or_damage(bytes in vec(any::<u8>(), 0..200)) {
            match StreamRecord::decode(&bytes) {
                Ok(record) => prop_assert!(record.base <= record.tail),
                Err(error) => prop_assert!(matches!(error, StorageError::Damaged(_))),
            }
        }

        #[test]
        fn decode_of_corrupted_record_fails_or_round_trips(record in record(), at: prop::sample::Index, with: u8) {
            let mut bytes = record.encode();
            let at = at.index(bytes.len());
            bytes[at] = with;
            if let Ok(record) = StreamRecord::decode(&bytes) {
                prop_assert_eq!(StreamRecord::decode(&record.encode()), Ok(record));
            }
        }
    }
}
