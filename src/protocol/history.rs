//! Which bytes a stream's offsets stand for.
//!
//! One position can stand for different bytes: in a stream that was created again, in a fork and its source, and before and after a
//! restore. So an offset has a tag, and a stream takes a new tag wherever its bytes may begin to differ from those that another stream,
//! or an earlier state of itself, has had there. Tags only grow along a stream, so its offsets still sort as text.

use std::fmt;
use std::sync::Arc;

use crate::offset::{MAX_NUMBER, Offset, OffsetError};

/// The most tags that a stream remembers. A fork has those of all its ancestors, so the oldest are dropped.
pub const MAX_TAGS: usize = 128;

/// The range of a new tag's distance from the last one, if that is not below its seed.
const SPREAD: u64 = 1_000_000;

/// The bytes from a position on, up to the next such part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Part {
    from: u64,
    tag: u64,
}

/// The tags of a stream's offsets. The default is that of streams from before cluster version 11, whose only tag is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    first: u64,
    /// Ascending. Most streams have none, and need no allocation.
    later: Option<Arc<[Part]>>,
}

impl History {
    fn parts(&self) -> impl DoubleEndedIterator<Item = Part> {
        let first = Part {
            from: 0,
            tag: self.first,
        };
        std::iter::once(first).chain(self.later.as_deref().unwrap_or_default().iter().copied())
    }

    /// The first part covers all before it too. That is sound, as a tag stands for all bytes up to the end of its part.
    fn of(parts: &[Part]) -> Self {
        match &parts[parts.len().saturating_sub(MAX_TAGS)..] {
            [] => Self::default(),
            [first, later @ ..] => Self {
                first: first.tag,
                later: (!later.is_empty()).then(|| later.into()),
            },
        }
    }

    /// The offset as clients see it. The beginning is the same in all histories.
    #[must_use]
    pub fn label(&self, offset: Offset) -> Offset {
        let part = self.parts().rfind(|part| part.from < offset.position());
        offset.with_tag(Some(part.map_or(0, |part| part.tag)))
    }

    /// Whether an offset stands for the same bytes here as where it came from. It may lie beyond the tail.
    #[must_use]
    pub fn admits(&self, offset: Offset) -> bool {
        let Some(tag) = offset.tag() else { return true };
        let last = self.parts().rev().take_while(|part| part.from >= offset.position());
        offset == Offset::ZERO
            || last
                .map(|part| part.tag)
                .chain(self.label(offset).tag())
                .any(|own| own == tag)
    }

    /// The history of a stream that has this one's bytes up to `end`, and others from there on. The new tag follows from `seed`, which
    /// must differ for each such stream.
    #[must_use]
    pub fn branch(&self, end: Offset, seed: u64) -> Self {
        let from = end.position();
        let mut parts = Vec::from_iter(self.parts().filter(|part| part.from < from));
        let seed = seed % MAX_NUMBER;
        let tag = match parts.last() {
            // A clock was wrong, or the last tag is from the same moment.
            Some(last) if last.tag >= seed => MAX_NUMBER.min(last.tag + 1 + seed % SPREAD),
            _ => seed,
        };
        parts.push(Part { from, tag });
        Self::of(&parts)
    }

    /// The part of it that labels the offsets from `start` on.
    #[must_use]
    pub fn since(&self, start: u64) -> Self {
        let earlier = self.parts().filter(|part| part.from < start).count();
        Self::of(&Vec::from_iter(self.parts().skip(earlier.saturating_sub(1))))
    }

    /// The stored form: the first tag, and then each part's position and tag as the differences to the part before. The default is empty.
    #[must_use]
    pub fn encode(&self) -> Vec<u64> {
        if *self == Self::default() {
            return Vec::new();
        }
        let pairs = self.parts().zip(self.parts().skip(1));
        let steps = pairs.flat_map(|(before, part)| [part.from - before.from, part.tag - before.tag]);
        std::iter::once(self.first).chain(steps).collect()
    }

    /// `None` unless the numbers are an encoded history.
    #[must_use]
    pub fn decode(numbers: &[u64]) -> Option<Self> {
        let (first, steps) = match numbers {
            [] => return Some(Self::default()),
            [first] => {
                return (*first <= MAX_NUMBER).then_some(Self {
                    first: *first,
                    later: None,
                });
            }
            [first, steps @ ..] => (*first, steps),
        };
        let (steps, []) = steps.as_chunks() else { return None };
        let mut last = Part { from: 0, tag: first };
        let mut parts = vec![last];
        for [bytes, distance] in steps {
            last = Part {
                from: last.from.checked_add(*bytes)?,
                tag: last.tag.checked_add(*distance)?,
            };
            parts.push(last);
        }
        (last.from.max(last.tag) <= MAX_NUMBER).then(|| Self::of(&parts))
    }

    /// Parses the text form: the offsets at which the parts begin, with commas between them.
    ///
    /// # Errors
    /// [`OffsetError`] for any other text.
    pub fn parse(text: &str) -> Result<Self, OffsetError> {
        let mut parts: Vec<Part> = Vec::new();
        for item in text.split(',') {
            let offset = Offset::parse(item.trim())?;
            let part = Part {
                from: offset.position(),
                tag: offset.tag().ok_or(OffsetError)?,
            };
            if !parts
                .last()
                .map_or(part.from == 0, |last| last.from < part.from && last.tag <= part.tag)
            {
                return Err(OffsetError);
            }
            parts.push(part);
        }
        Ok(Self::of(&parts))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self.parts().map(|Part { from, tag }| format!("{tag:016}_{from:016}"));
        f.write_str(&Vec::from_iter(texts).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(position: u64) -> Offset {
        Offset::new(position).unwrap()
    }

    #[test]
    fn branch_shares_the_offsets_up_to_its_end() {
        let source = History::default().branch(at(0), 500);
        let fork = source.branch(at(10), 700);
        for position in 0..20 {
            let is_shared = position <= 10;
            assert_eq!(fork.admits(source.label(at(position))), is_shared, "{position}");
            assert_eq!(source.admits(fork.label(at(position))), is_shared, "{position}");
            assert!(fork.admits(fork.label(at(20)).checked_sub(position).unwrap()));
        }
        let again = History::default().branch(at(0), 501);
        assert!(!again.admits(source.label(at(1))));
        assert!(!again.admits(History::default().label(at(1))));
        assert_eq!(again.label(at(0)).to_string(), Offset::ZERO.to_string());
    }

    #[test]
    fn offsets_sort_and_branches_differ_although_the_clock_went_back() {
        let source = History::default().branch(at(0), 900_000_000);
        let [one, other] = [5, 6].map(|seed| source.branch(at(10), seed));
        assert!(one.label(at(10)).to_string() < one.label(at(11)).to_string());
        assert!(!one.admits(other.label(at(11))));
    }

    #[test]
    fn long_chain_refuses_only_its_oldest_tags_and_keeps_its_forms() {
        let mut chain = vec![History::default().branch(at(0), 1000)];
        for depth in 1..=MAX_TAGS as u64 {
            chain.push(chain[chain.len() - 1].branch(at(depth * 10), 1000 + depth));
        }
        let last = &chain[MAX_TAGS];
        assert!(!last.admits(chain[0].label(at(5))));
        assert!(last.admits(chain[1].label(at(15))));
        assert!(chain[1].admits(last.label(at(5))));
        for history in [&History::default(), &chain[0], &chain[2], last] {
            assert_eq!(History::decode(&history.encode()).as_ref(), Some(history));
            assert_eq!(History::parse(&history.to_string()).as_ref(), Ok(history));
        }
        for position in [20, 21, 500] {
            assert_eq!(last.since(20).label(at(position)).tag(), last.label(at(position)).tag());
        }
        assert_eq!(History::decode(&[1, 2]), None);
        assert!(History::parse(&format!("{},{}", chain[1], chain[0])).is_err());
    }
}
