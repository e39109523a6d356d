//! Offsets (protocol section 8).

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use thiserror::Error;

use crate::error::ReadError;
use crate::history::History;

/// A position in a stream: the number of stored bytes before it. A JSON message counts its own bytes and its framing comma.
///
/// An offset that clients see also has a tag, which names the [history](crate::History) of those bytes. Offsets compare by their
/// positions alone, and one that is made from a position has no tag.
///
/// As text an offset is the tag, `_`, and the position, each in 16 decimal digits. With this fixed width the order of a
/// stream's offsets is that of their texts, and no offset equals a sentinel (`-1`, `now`).
#[derive(Clone, Copy)]
pub struct Offset {
    position: u64,
    /// [`NO_TAG`] if it has none. An `Option` would make every offset half as large again.
    tag: u64,
}

/// The text is not an offset that Weir returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the offset is not one that this server returned")]
pub struct OffsetError;

const DIGITS: usize = 16;
const NO_TAG: u64 = u64::MAX;

/// The largest number that fits the fixed width.
pub(crate) const MAX_NUMBER: u64 = 9_999_999_999_999_999;

impl Offset {
    /// The beginning of every stream.
    pub const ZERO: Self = Self::untagged(0);

    /// The largest position: about 9 petabytes.
    pub const MAX: Self = Self::untagged(MAX_NUMBER);

    const fn untagged(position: u64) -> Self {
        Self { position, tag: NO_TAG }
    }

    /// The offset at `position`, in bytes. `None` past [`Offset::MAX`].
    #[must_use]
    pub const fn new(position: u64) -> Option<Self> {
        if position <= MAX_NUMBER {
            Some(Self::untagged(position))
        } else {
            None
        }
    }

    /// The number of stored bytes before this offset.
    #[must_use]
    pub const fn position(self) -> u64 {
        self.position
    }

    /// The tag of its history, if it has one.
    #[must_use]
    pub const fn tag(self) -> Option<u64> {
        if self.tag == NO_TAG { None } else { Some(self.tag) }
    }

    /// This position with another tag, or with none. A stream accepts its tail's tag at every earlier position.
    #[must_use]
    pub fn with_tag(self, tag: Option<u64>) -> Self {
        let tag = tag.map_or(NO_TAG, |tag| tag.min(MAX_NUMBER));
        Self { tag, ..self }
    }

    /// The offset `bytes` earlier, with the same tag. `None` before the beginning.
    #[must_use]
    pub fn checked_sub(self, bytes: u64) -> Option<Self> {
        let position = self.position.checked_sub(bytes)?;
        Some(Self { position, ..self })
    }

    /// The position `bytes` further on. It has no tag, as those bytes may have another history. `None` past [`Offset::MAX`].
    #[must_use]
    pub const fn checked_add(self, bytes: u64) -> Option<Self> {
        match self.position.checked_add(bytes) {
            Some(position) => Self::new(position),
            None => None,
        }
    }

    /// Parses the text form. For the sentinels, see [`ReadFrom::parse`].
    ///
    /// # Errors
    /// [`OffsetError`] for any other text.
    pub fn parse(text: &str) -> Result<Self, OffsetError> {
        let number = |digits: &str| {
            if digits.len() != DIGITS || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
                return Err(OffsetError);
            }
            digits.parse().map_err(|_| OffsetError)
        };
        let (tag, position) = text.split_once('_').ok_or(OffsetError)?;
        Ok(Self {
            position: number(position)?,
            tag: number(tag)?,
        })
    }

    /// Calls `use_text` with the same text as `Display` writes, at a fraction of the cost.
    pub fn with_ascii<T>(self, use_text: impl FnOnce(&[u8]) -> T) -> T {
        let mut text = [b'0'; DIGITS + 1 + DIGITS];
        text[DIGITS] = b'_';
        crate::digits::prepend::<10>(&mut text[..DIGITS], self.tag().unwrap_or(0));
        crate::digits::prepend::<10>(&mut text, self.position);
        use_text(&text)
    }
}

impl Default for Offset {
    fn default() -> Self {
        Self::ZERO
    }
}

impl PartialEq for Offset {
    fn eq(&self, other: &Self) -> bool {
        self.position == other.position
    }
}

impl Eq for Offset {}

impl PartialOrd for Offset {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Offset {
    fn cmp(&self, other: &Self) -> Ordering {
        self.position.cmp(&other.position)
    }
}

impl Hash for Offset {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.position.hash(state);
    }
}

impl fmt::Debug for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.tag() {
            None | Some(0) => write!(f, "Offset({})", self.position),
            Some(tag) => write!(f, "Offset({tag}_{})", self.position),
        }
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
    /// The offset in a stream with this history that can be read from `earliest` to `tail`.
    pub fn offset_in(self, history: &History, earliest: Offset, tail: Offset) -> Result<Offset, ReadError> {
        match self {
            Self::Start => Ok(earliest),
            Self::Now => Ok(tail),
            Self::At(offset) if !history.admits(offset) => Err(ReadError::OtherHistory),
            Self::At(offset) if offset < earliest => Err(ReadError::OffsetTrimmed(earliest)),
            Self::At(offset) if offset > tail => Err(ReadError::OffsetBeyondTail),
            Self::At(offset) => Ok(offset),
        }
        .map(|offset| history.label(offset))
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
