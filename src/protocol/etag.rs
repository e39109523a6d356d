//! Entity tags (protocol section 10.1).

use std::fmt;

use crate::digits;
use crate::offset::Offset;
use crate::time::Timestamp;

/// An incarnation, two positions, and the punctuation.
const MAX_ETAG_BYTES: usize = 33 + 2 * 20 + 6;

/// Identifies one life of a stream, from its creation to its deletion. The creation time distinguishes it even from a
/// stream with the same name and id on a disk that was since wiped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation {
    /// Unique within a group, and increasing.
    pub id: u64,
    /// When the stream was created.
    pub created_at: Timestamp,
}

impl Incarnation {
    /// Parses the value of `Stream-Incarnation`. `None` unless `Display` produces exactly this text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (id, created_at) = text.split_once('.')?;
        let parsed = Self {
            id: u64::from_str_radix(id, 16).ok()?,
            created_at: Timestamp::from_millis(u64::from_str_radix(created_at, 16).ok()?),
        };
        (parsed.to_string() == text).then_some(parsed)
    }

    /// Calls `use_text` with the same text as `Display` writes, at a fraction of the cost.
    pub fn with_ascii<T>(self, use_text: impl FnOnce(&[u8]) -> T) -> T {
        let mut text = [b'.'; 33];
        let dot = digits::prepend::<16>(&mut text, self.created_at.as_millis()).len() - 1;
        let start = digits::prepend::<16>(&mut text[..dot], self.id).len();
        use_text(&text[start..])
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_ascii(|text| digits::write(text, f))
    }
}

/// What a response says about the data after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// More data follows.
    Partial,
    /// The stream had no more data at the time of the read.
    Tail,
    /// The stream is closed there, so no data will follow.
    End,
}

/// The entity tag of one read: incarnation, range and reach. The reach makes a full page at the tail differ from the
/// same page once the stream has grown. Otherwise a cache would keep reporting to its clients that they are up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ETag {
    /// The stream's incarnation.
    pub incarnation: Incarnation,
    /// Where the response starts.
    pub start: Offset,
    /// Where the response ends.
    pub end: Offset,
    /// What the response says about the data after it.
    pub reach: Reach,
}

impl ETag {
    /// Whether an `If-None-Match` header's value matches this tag: `*`, or a list that contains it, weak or strong (RFC
    /// 9110 section 13.1.2 compares weakly). Splitting at commas is safe, as these tags contain none.
    #[must_use]
    pub fn matches(&self, if_none_match: &str) -> bool {
        let expected = self.to_string();
        if_none_match.trim() == "*"
            || if_none_match
                .split(',')
                .map(str::trim)
                .any(|tag| tag.strip_prefix("W/").unwrap_or(tag) == expected)
    }

    /// Calls `use_text` with the same text as `Display` writes, at a fraction of the cost.
    pub fn with_ascii<T>(self, use_text: impl FnOnce(&[u8]) -> T) -> T {
        let reach: &[u8] = match self.reach {
            Reach::Partial => b":p\"",
            Reach::Tail => b"\"",
            Reach::End => b":c\"",
        };
        let mut text = [0; MAX_ETAG_BYTES];
        let rest = prepend(&mut text, reach);
        let rest = digits::prepend::<10>(rest, self.end.position());
        let rest = prepend(rest, b":");
        let rest = digits::prepend::<10>(rest, self.start.position());
        let rest = prepend(rest, b":");
        let rest = self.incarnation.with_ascii(|incarnation| prepend(rest, incarnation));
        let start = prepend(rest, b"\"").len();
        use_text(&text[start..])
    }
}

/// Writes `part` at the end of `text`. Returns what is left before it.
fn prepend<'a>(text: &'a mut [u8], part: &[u8]) -> &'a mut [u8] {
    let (rest, end) = text.split_at_mut(text.len() - part.len());
    end.copy_from_slice(part);
    rest
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_ascii(|text| digits::write(text, f))
    }
}
