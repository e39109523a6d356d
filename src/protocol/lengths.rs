//! The lengths of the messages of a write, packed as varints.

use std::fmt;

use bytes::Bytes;

/// The number of value bits in each byte of a varint.
const BITS: u32 = 7;

/// Set in all bytes of a length but the last.
const CONTINUATION_BIT: u8 = 1 << BITS;

/// Up to this size, the buffer's spare capacity costs less than shrinking it.
const SHRINK_THRESHOLD_BYTES: usize = 4096;

/// All lengths that take up to two bytes, packed. Most writes have one such message, and then allocate nothing for its length.
static SHORT_LENGTHS: [[u8; 2]; 1 << (2 * BITS)] = {
    let mut all = [[0; 2]; 1 << (2 * BITS)];
    let mut length = 0;
    while length < all.len() {
        let high = (length >> BITS) as u8;
        let continuation = if high > 0 { CONTINUATION_BIT } else { 0 };
        all[length] = [length as u8 | continuation, high];
        length += 1;
    }
    all
};

/// The stored length of each message, packed as protobuf packs a `repeated uint32`: seven bits to a byte, the lowest first.
///
/// A write may have millions of messages. Packed once, their lengths are proposed, stored in the log and sent to other nodes
/// as they are, and take a byte each for messages of less than 128 bytes.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Lengths {
    packed: Bytes,
    count: usize,
}

impl fmt::Debug for Lengths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Lengths {
    /// Takes lengths that are packed already. `None` if they are truncated or one has more than 32 bits.
    #[must_use]
    pub fn from_packed(packed: Bytes) -> Option<Self> {
        let mut rest = &packed[..];
        let mut count = 0;
        while !rest.is_empty() {
            decode_next(&mut rest)?;
            count += 1;
        }
        Some(Self { packed, count })
    }

    /// The packed lengths, as they are stored in the log.
    #[must_use]
    pub fn packed(&self) -> &Bytes {
        &self.packed
    }

    /// These lengths, and then those of `next`.
    #[must_use]
    pub fn followed_by(&self, next: &Self) -> Self {
        Self {
            packed: [&self.packed[..], &next.packed[..]].concat().into(),
            count: self.count + next.count,
        }
    }

    /// How many messages there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there is no message.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over the lengths.
    pub fn iter(&self) -> impl Iterator<Item = u32> + Clone + '_ {
        let mut rest = &self.packed[..];
        std::iter::from_fn(move || decode_next(&mut rest))
    }

    /// Unpacks all lengths, to four bytes each.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u32> {
        let mut lengths = Vec::with_capacity(self.count);
        lengths.extend(self.iter());
        lengths
    }
}

impl FromIterator<u32> for Lengths {
    fn from_iter<I: IntoIterator<Item = u32>>(lengths: I) -> Self {
        let mut lengths = lengths.into_iter().peekable();
        let Some(first) = lengths.next() else {
            return Self::default();
        };
        if lengths.peek().is_none()
            && let Some(packed) = SHORT_LENGTHS.get(first as usize)
        {
            let bytes = 1 + usize::from(first >= u32::from(CONTINUATION_BIT));
            return Self {
                packed: Bytes::from_static(&packed[..bytes]),
                count: 1,
            };
        }
        let mut packer = Packer::default();
        packer.push(first);
        for length in lengths {
            packer.push(length);
        }
        packer.finish()
    }
}

/// Builds [`Lengths`].
#[derive(Default)]
pub(crate) struct Packer {
    packed: Vec<u8>,
    count: usize,
}

impl Packer {
    pub(crate) fn push(&mut self, length: u32) {
        let mut rest = length;
        while rest >= u32::from(CONTINUATION_BIT) {
            self.packed.push(rest.to_le_bytes()[0] | CONTINUATION_BIT);
            rest >>= BITS;
        }
        self.packed.push(rest.to_le_bytes()[0]);
        self.count += 1;
    }

    pub(crate) fn finish(mut self) -> Lengths {
        if self.packed.len() > SHRINK_THRESHOLD_BYTES {
            self.packed.shrink_to_fit();
        }
        Lengths {
            packed: self.packed.into(),
            count: self.count,
        }
    }
}

/// Decodes the first length and advances `rest` past it. `None` if there is no valid one.
fn decode_next(rest: &mut &[u8]) -> Option<u32> {
    let (first, after) = rest.split_first()?;
    if *first < CONTINUATION_BIT {
        *rest = after;
        return Some(u32::from(*first));
    }
    let mut length = 0;
    for (byte, index) in rest.iter().zip(0..u32::BITS.div_ceil(BITS)) {
        length |= u64::from(byte & !CONTINUATION_BIT) << (BITS * index);
        if *byte < CONTINUATION_BIT {
            *rest = &rest[index as usize + 1..];
            return u32::try_from(length).ok();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_length_is_packed_like_any_other() {
        for length in 0..20_000 {
            let mut packer = Packer::default();
            packer.push(length);
            assert_eq!(Lengths::from_iter([length]), packer.finish());
        }
    }
}
