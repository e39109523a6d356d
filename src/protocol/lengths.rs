//! How long the messages of a write are.

use std::fmt;

use bytes::Bytes;

/// The bits of a length that each of its bytes has.
const BITS: u32 = 7;

/// Set in all bytes of a length but the last.
const GOES_ON: u8 = 1 << BITS;

/// Room for fewer bytes than these costs less than giving it back.
const WORTH_SHRINKING: usize = 4096;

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
    /// Takes lengths that are packed already. `None` where they are cut off or one has more than 32 bits.
    #[must_use]
    pub fn from_packed(packed: Bytes) -> Option<Self> {
        let mut rest = &packed[..];
        let mut count = 0;
        while !rest.is_empty() {
            take(&mut rest)?;
            count += 1;
        }
        Some(Self { packed, count })
    }

    /// As they are stored in the log.
    #[must_use]
    pub fn packed(&self) -> &Bytes {
        &self.packed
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

    /// One after the other.
    pub fn iter(&self) -> impl Iterator<Item = u32> + Clone + '_ {
        let mut rest = &self.packed[..];
        std::iter::from_fn(move || take(&mut rest))
    }

    /// All of them, four bytes each.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u32> {
        let mut lengths = Vec::with_capacity(self.count);
        lengths.extend(self.iter());
        lengths
    }
}

impl FromIterator<u32> for Lengths {
    fn from_iter<I: IntoIterator<Item = u32>>(lengths: I) -> Self {
        let mut packer = Packer::default();
        lengths.into_iter().for_each(|length| packer.push(length));
        packer.finish()
    }
}

/// Lengths in the making.
#[derive(Default)]
pub(crate) struct Packer {
    packed: Vec<u8>,
    count: usize,
}

impl Packer {
    pub(crate) fn push(&mut self, length: u32) {
        let mut rest = length;
        while rest >= u32::from(GOES_ON) {
            self.packed.push(rest.to_le_bytes()[0] | GOES_ON);
            rest >>= BITS;
        }
        self.packed.push(rest.to_le_bytes()[0]);
        self.count += 1;
    }

    pub(crate) fn finish(mut self) -> Lengths {
        if self.packed.len() > WORTH_SHRINKING {
            self.packed.shrink_to_fit();
        }
        Lengths {
            packed: self.packed.into(),
            count: self.count,
        }
    }
}

/// Takes the first length off. `None` where there is none.
fn take(rest: &mut &[u8]) -> Option<u32> {
    let (first, after) = rest.split_first()?;
    if *first < GOES_ON {
        *rest = after;
        return Some(u32::from(*first));
    }
    let mut length = 0;
    for (byte, place) in rest.iter().zip(0..u32::BITS.div_ceil(BITS)) {
        length |= u64::from(byte & !GOES_ON) << (BITS * place);
        if *byte < GOES_ON {
            *rest = &rest[place as usize + 1..];
            return u32::try_from(length).ok();
        }
    }
    None
}
