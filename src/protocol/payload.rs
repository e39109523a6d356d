//! The messages of one write, in their stored form.

use bytes::Bytes;

use crate::lengths::Lengths;

/// Any number of complete messages, already framed for storage.
///
/// A message of a byte stream is stored as it arrived. In JSON mode, a comma follows each message. So any range of complete
/// messages, put between brackets and without its last comma, is a JSON array, and reads need not copy anything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Payload {
    bytes: Bytes,
    lengths: Lengths,
}

impl Payload {
    /// No messages.
    #[must_use]
    pub fn empty() -> Self {
        Self::default()
    }

    /// One message of a byte stream. Empty bytes give an empty payload. `None` if the message has 4 GiB or more.
    #[must_use]
    pub fn single(bytes: Bytes) -> Option<Self> {
        let length = u32::try_from(bytes.len()).ok()?;
        let lengths = if length == 0 {
            Lengths::default()
        } else {
            Lengths::from_iter([length])
        };
        Some(Self { bytes, lengths })
    }

    /// Combines framed bytes with the stored length of each message. `None` unless every length is at least 1 and their sum
    /// is the number of bytes.
    #[must_use]
    pub fn from_parts(bytes: Bytes, lengths: Lengths) -> Option<Self> {
        let mut sum = 0_u64;
        let mut has_empty = false;
        for length in lengths.iter() {
            sum += u64::from(length);
            has_empty |= length == 0;
        }
        let is_valid = u64::try_from(bytes.len()).is_ok_and(|len| len == sum) && !has_empty;
        is_valid.then_some(Self { bytes, lengths })
    }

    /// Replaces the bytes by the result of `hold`, which must have the same content. `hold` can attach an owner that is
    /// dropped when the bytes are no longer in use.
    #[must_use]
    pub fn held(self, hold: impl FnOnce(Bytes) -> Bytes) -> Self {
        let Self { bytes, lengths } = self;
        let expected = bytes.len();
        let bytes = hold(bytes);
        assert_eq!(bytes.len(), expected, "the owner changes nothing");
        Self { bytes, lengths }
    }

    /// The memory that the payload uses, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        (self.bytes.len() + self.lengths.packed().len()) as u64
    }

    /// Whether there are no messages.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lengths.is_empty()
    }

    /// The stored bytes of all messages.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The stored length of each message, in bytes.
    #[must_use]
    pub fn lengths(&self) -> &Lengths {
        &self.lengths
    }

    /// The stored size of all messages, in bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }
}
