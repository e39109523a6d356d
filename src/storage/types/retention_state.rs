//! What a stream's record keeps for retention and the cold tier. It is empty before version 5 of the rules.

use std::ops::Range;

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};
use weir_protocol::{Offset, Retention, Window};

use super::ranges;
use crate::types::limits::{MARKS_PER_PERIOD, MAX_MARKS, MIN_MARK_SPACING_MS};

const MINUTE_MS: u64 = 60_000;

/// A [`Retention`], as it is stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Limits {
    /// See [`Retention::bytes`].
    #[prost(uint64, optional, tag = "1")]
    pub bytes: Option<u64>,
    /// See [`Retention::seconds`].
    #[prost(uint64, optional, tag = "2")]
    pub seconds: Option<u64>,
}

impl Limits {
    pub(crate) fn period_ms(self) -> Option<u64> {
        self.seconds.map(|seconds| seconds.saturating_mul(1000))
    }

    /// The position up to which the size limit allows a trim. It may lie inside a message.
    #[must_use]
    pub fn size_target(self, tail: Offset) -> u64 {
        self.bytes.map_or(0, |bytes| tail.position().saturating_sub(bytes))
    }
}

impl From<Retention> for Limits {
    fn from(Retention { bytes, seconds }: Retention) -> Self {
        Self { bytes, seconds }
    }
}

/// Times are milliseconds of the steady clock. Lists are packed, because every append copies the record.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RetentionState {
    /// The first position that clients can read.
    #[prost(uint64, tag = "1")]
    pub(crate) earliest: u64,
    /// The ranges of the stream's own bytes that are no longer stored, and their total size.
    #[prost(bytes = "bytes", tag = "2")]
    freed: Bytes,
    #[prost(uint64, tag = "3")]
    pub(crate) freed_bytes: u64,
    /// Pairs of a time and a message boundary: all bytes before the boundary were written by that time.
    #[prost(bytes = "bytes", tag = "4")]
    marks: Bytes,
    /// The time by which all bytes up to the tail were written. Unknown for a stream of an earlier version.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) written_at: Option<u64>,
    /// Bytes written in the minute of `written_at`, and in the one before.
    #[prost(uint64, tag = "6")]
    minute_bytes: u64,
    #[prost(uint64, tag = "7")]
    previous_minute_bytes: u64,
    /// The limits that the stream was created with.
    #[prost(message, optional, tag = "8")]
    pub(crate) own_limits: Option<Limits>,
    /// The revision of the policies that the next two fields reflect.
    #[prost(uint64, tag = "9")]
    pub(crate) revision: u64,
    #[prost(message, optional, tag = "10")]
    pub(crate) policy_limits: Option<Limits>,
    /// The lengths of the name's prefixes whose quotas count this stream.
    #[prost(uint32, repeated, tag = "11")]
    pub(crate) quotas: Vec<u32>,
    /// The time under which the stream is in the queue of sweeps.
    #[prost(uint64, optional, tag = "12")]
    pub(crate) sweep_at: Option<u64>,
    /// No fork with a pin has inherited anything from this position on.
    #[prost(uint64, tag = "13")]
    pub(crate) pinned_until: u64,
    /// No fork of an earlier version, which has no pin, has inherited anything from this position on. Set by the first trim
    /// or pin.
    #[prost(uint64, optional, tag = "14")]
    pub(crate) unpinned_until: Option<u64>,
    /// The stream's own bytes before this position are in the cold tier, unless they are freed.
    #[prost(uint64, tag = "15")]
    pub(crate) tiered_until: u64,
    /// Where the last append that was marked as a snapshot begins. Never before `earliest`.
    #[prost(uint64, optional, tag = "16")]
    pub(crate) snapshot: Option<u64>,
    /// The lengths of the name's prefixes that have totals of their own, as children of a policy's prefix.
    #[prost(uint32, repeated, tag = "17")]
    pub(crate) children: Vec<u32>,
    /// Whether the policy of `policy_limits` deletes the stream once its last message is too old.
    #[prost(bool, tag = "18")]
    pub(crate) deletes_when_empty: bool,
    /// The size of the append at `snapshot`. 0 if it is not known.
    #[prost(uint64, tag = "19")]
    pub(crate) snapshot_bytes: u64,
    /// Whether `policy_limits` hold beside the stream's own. Before version 11 of the rules they did not, and such a stream comes
    /// under its policy only when that changes, so that an upgrade drops nothing.
    #[prost(bool, tag = "20")]
    pub(crate) is_bound: bool,
}

impl RetentionState {
    pub(crate) fn limits(&self) -> Limits {
        match (self.own_limits, self.policy_limits) {
            (Some(_), Some(Limits { bytes, seconds })) if self.is_bound => {
                self.own_retention().under(Retention { bytes, seconds }).into()
            }
            (own, policy) => own.or(policy).unwrap_or_default(),
        }
    }

    /// Whether a policy keeps all of the stream, whatever its own limits and its lifetime say.
    pub(crate) fn retains_all(&self) -> bool {
        self.is_bound && self.policy_limits == Some(Limits::default())
    }

    /// The limits that the stream was created with, without those of a policy.
    pub(crate) fn own_retention(&self) -> Retention {
        let Limits { bytes, seconds } = self.own_limits.unwrap_or_default();
        Retention { bytes, seconds }
    }

    pub(crate) fn window(&self) -> Window {
        let Limits { bytes, seconds } = self.limits();
        Window {
            // Decoding a record checks that this is at most the tail.
            earliest: Offset::new(self.earliest).unwrap_or(Offset::MAX),
            retention: Retention { bytes, seconds },
        }
    }

    /// When its policy deletes the stream. A stream that never had a message is not deleted.
    pub(crate) fn deletion_time(&self, tail: Offset) -> Option<u64> {
        let applies = self.deletes_when_empty && (self.is_bound || self.own_limits.is_none()) && tail > Offset::ZERO;
        if !applies {
            return None;
        }
        let written_at = self.written_at?;
        let period_ms = self.policy_limits?.period_ms()?;
        Some(written_at.saturating_add(period_ms))
    }

    pub(crate) fn freed(&self) -> Vec<Range<u64>> {
        unpack(&self.freed).map(|(start, end)| start..end).collect()
    }

    /// The positions that have no rows, because they are freed or tiered.
    pub(crate) fn holes(&self) -> Vec<Range<u64>> {
        let mut holes = self.freed();
        holes.push(0..self.tiered_until);
        ranges::normalized(holes)
    }

    pub(crate) fn free(&mut self, more: &[Range<u64>]) {
        let freed = ranges::normalized([&self.freed(), more].concat());
        self.freed_bytes = ranges::size(&freed);
        self.freed = pack(freed.into_iter().map(|range| (range.start, range.end)));
    }

    /// Lets a new stream begin at a position, as if all before it had been trimmed.
    pub(crate) fn skip(&mut self, before: u64) {
        self.trim(before);
        self.free(std::slice::from_ref(&(0..before)));
    }

    /// Hides the bytes before a position.
    pub(crate) fn trim(&mut self, before: u64) {
        self.earliest = self.earliest.max(before);
        if self.snapshot.is_some_and(|snapshot| snapshot < self.earliest) {
            self.snapshot = None;
        }
        self.marks = pack(unpack(&self.marks).filter(|(_, end)| *end > self.earliest));
    }

    /// Records the time and size of a write. The previous write gets a mark if it belongs to an earlier interval.
    pub(crate) fn record_write(&mut self, positions: Range<u64>, now: u64) {
        let last = self.written_at.unwrap_or(now);
        let now = now.max(last);
        let spacing = MIN_MARK_SPACING_MS.max(self.limits().period_ms().unwrap_or(0) / MARKS_PER_PERIOD);
        if now / spacing > last / spacing && positions.start > self.earliest {
            self.add_mark((last, positions.start), now);
        }
        (self.previous_minute_bytes, self.minute_bytes) = self.recent_bytes(now);
        self.minute_bytes += positions.end - positions.start;
        self.written_at = Some(now);
    }

    fn add_mark(&mut self, mark: (u64, u64), now: u64) {
        let numbered = (1..).zip(unpack(&self.marks));
        let (count, last) = numbered.last().unwrap_or_default();
        if count < MAX_MARKS {
            self.marks = push(&self.marks, last, mark);
            return;
        }
        let mut marks = Vec::with_capacity(count + 1);
        marks.extend(unpack(&self.marks).chain([mark]));
        downsample(&mut marks, now);
        self.marks = pack(marks.into_iter());
    }

    /// All marks of readable bytes, oldest first.
    pub(crate) fn marks(&self, tail: Offset) -> impl Iterator<Item = (u64, u64)> {
        let last = self.written_at.map(|at| (at, tail.position()));
        unpack(&self.marks).chain(last.filter(|(_, end)| *end > self.earliest))
    }

    /// The position before which all bytes were written by `time`; `None` for a stream of an earlier version.
    pub(crate) fn written_by(&self, tail: Offset, time: u64) -> Option<u64> {
        let marks = unpack(&self.marks).chain([(self.written_at?, tail.position())]);
        Some(marks.take_while(|(at, _)| *at <= time).last().map_or(0, |(_, end)| end))
    }

    /// The message boundary up to which the age limit allows a trim.
    pub(crate) fn age_target(&self, limits: Limits, tail: Offset, now: u64) -> u64 {
        let Some(period_ms) = limits.period_ms() else {
            return 0;
        };
        let expired = self
            .marks(tail)
            .take_while(|(at, _)| at.saturating_add(period_ms) < now);
        expired.last().map_or(0, |(_, end)| end)
    }

    /// Bytes written in the previous minute and in the current one.
    fn recent_bytes(&self, now: u64) -> (u64, u64) {
        match (now / MINUTE_MS).saturating_sub(self.written_at.unwrap_or(0) / MINUTE_MS) {
            0 => (self.previous_minute_bytes, self.minute_bytes),
            1 => (self.minute_bytes, 0),
            _ => (0, 0),
        }
    }

    /// An estimate of the bytes written in the last 60 seconds.
    pub(crate) fn bytes_per_minute(&self, now: u64) -> u64 {
        let (previous, current) = self.recent_bytes(now);
        current + previous.saturating_mul(MINUTE_MS - now % MINUTE_MS) / MINUTE_MS
    }
}

/// Removes a mark if there are too many: the one that leaves the smallest gap for its age. Its bytes count as younger then.
fn downsample(marks: &mut Vec<(u64, u64)>, now: u64) {
    if marks.len() <= MAX_MARKS {
        return;
    }
    let gap = |index: &usize| {
        let before = marks[index - 1].0;
        let after = marks[index + 1].0;
        (u128::from(after - before) << 32) / (u128::from(now - after) + 1)
    };
    if let Some(index) = (1..marks.len() - 1).min_by_key(gap) {
        marks.remove(index);
    }
}

/// Encodes ascending pairs as varints of the differences to the pair before.
fn pack(pairs: impl Iterator<Item = (u64, u64)>) -> Bytes {
    let mut packed = Vec::with_capacity(pairs.size_hint().0 * 6);
    let mut last = (0, 0);
    for pair in pairs {
        encode_varint(pair.0 - last.0, &mut packed);
        encode_varint(pair.1 - last.1, &mut packed);
        last = pair;
    }
    // Copied to drop the spare capacity, as records are long-lived.
    Bytes::copy_from_slice(&packed)
}

/// Adds a pair to packed ones that end with `last`.
fn push(packed: &[u8], last: (u64, u64), pair: (u64, u64)) -> Bytes {
    let first = pair.0 - last.0;
    let second = pair.1 - last.1;
    let mut longer = Vec::with_capacity(packed.len() + encoded_len_varint(first) + encoded_len_varint(second));
    longer.extend_from_slice(packed);
    encode_varint(first, &mut longer);
    encode_varint(second, &mut longer);
    longer.into()
}

fn unpack(mut packed: &[u8]) -> impl Iterator<Item = (u64, u64)> {
    let mut last = (0, 0);
    std::iter::from_fn(move || {
        // At the end, prost would allocate an error.
        if packed.is_empty() {
            return None;
        }
        let mut next = |after: u64| after.checked_add(decode_varint(&mut packed).ok()?);
        last = (next(last.0)?, next(last.1)?);
        Some(last)
    })
}
