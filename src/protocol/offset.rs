//! Offsets (protocol section 8).

use std::fmt;

use thiserror::Error;

use crate::error::ReadError;

/// A position in a stream: the number of stored bytes before it.
///
/// A JSON message counts its own bytes and its framing comma.
///
/// As text an offset is 16 zeros, `_`, and the position in 16 decimal digits. With this fixed width the order of the
/// texts is the order of the positions, and no offset equals a sentinel (`-1`, `now`). The protocol's other servers use
/// the leading digits for a read sequence; Weir accepts only zeros there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(u64);

/// The text is not an offset that Weir returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the offset is not one that this server returned")]
pub struct OffsetError;

const PREFIX: &str = "0000000000000000_";
const DIGITS: usize = 16;

impl Offset {
    /// The beginning of every stream.
    pub const ZERO: Self = Self(0);

    /// The largest position that fits the fixed width: about 9 petabytes.
    pub const MAX: Self = Self(9_999_999_999_999_999);

    /// The offset at `position`, in bytes. `None` past [`Offset::MAX`].
    #[must_use]
    pub const fn new(position: u64) -> Option<Self> {
        if position <= Self::MAX.0 {
            Some(Self(position))
        } else {
            None
        }
    }

    /// The number of stored bytes before this offset.
    #[must_use]
    pub const fn position(self) -> u64 {
        self.0
    }

    /// The offset `bytes` further on. `None` past [`Offset::MAX`].
    #[must_use]
    pub const fn checked_add(self, bytes: u64) -> Option<Self> {
        match self.0.checked_add(bytes) {
            Some(position) => Self::new(position),
            None => None,
        }
    }

    /// Parses the text form. For the sentinels, see [`ReadFrom::parse`].
    ///
    /// # Errors
    /// [`OffsetError`] for any other text.
    pub fn parse(text: &str) -> Result<Self, OffsetError> {
        let digits = text.strip_prefix(PREFIX).ok_or(OffsetError)?;
        if digits.len() != DIGITS || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return Err(OffsetError);
        }
        digits.parse().map(Self).map_err(|_| OffsetError)
    }

    /// Calls `use_text` with the same text as `Display` writes, at a fraction of the cost.
    pub fn with_ascii<T>(self, use_text: impl FnOnce(&[u8]) -> T) -> T {
        let mut text = [b'0'; PREFIX.len() + DIGITS];
        text[..PREFIX.len()].copy_from_slice(PREFIX.as_bytes());
        crate::digits::prepend::<10>(&mut text, self.0);
        use_text(&text)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_ascii(|text| crate::digits::write(text, f))
    }
}

/// Where a read starts: an offset or a sentinel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// `-1` or no offset: the beginning of the stream, or of what a trim has left.
    Start,
    /// `now`: the tail when the read is served.
    Now,
    /// A position.
    At(Offset),
}

impl ReadFrom {
    /// The offset in a stream that can be read from `earliest` to `tail`.
    pub fn offset_in(self, earliest: Offset, tail: Offset) -> Result<Offset, ReadError> {
        match self {
            Self::Start => Ok(earliest),
            Self::Now => Ok(tail),
            Self::At(offset) if offset < earliest => Err(ReadError::OffsetTrimmed(earliest)),
            Self::At(offset) if offset > tail => Err(ReadError::OffsetBeyondTail),
            Self::At(offset) => Ok(offset),
        }
    }

    /// Parses the `offset` query parameter.
    ///
    /// # Errors
    /// [`OffsetError`] if the text is neither a sentinel nor an offset.
    pub fn parse(text: &str) -> Result<Self, OffsetError> {
        match text {
            "-1" => Ok(Self::Start),
            "now" => Ok(Self::Now),
            _ => Offset::parse(text).map(Self::At),
        }
    }
}
