//! Patterns of stream names (protocol section 6): `*` stands for one segment, `**` for none or more.

use weir_protocol::StreamName;

use crate::error::Refusal;
use crate::limits::{MAX_PATTERN_BYTES, MAX_PATTERN_SEGMENTS};

/// A pattern. It is written as a path is in a URL, so `%2A` is a literal star.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob(Vec<Segment>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Segment {
    One,
    Any,
    Literal(String),
}

impl Glob {
    /// Parses a pattern without slashes at its ends.
    ///
    /// # Errors
    /// If it is too long, or could never match a stream's name.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        if text.len() > MAX_PATTERN_BYTES || text.split('/').count() > MAX_PATTERN_SEGMENTS {
            return Err(Refusal::invalid(format!(
                "pattern may have at most {MAX_PATTERN_BYTES} bytes and {MAX_PATTERN_SEGMENTS} segments"
            )));
        }
        let segments = text.split('/').map(|segment| match segment {
            "*" => Ok(Segment::One),
            "**" => Ok(Segment::Any),
            literal => match StreamName::from_url_path(literal) {
                Ok(name) => Ok(Segment::Literal(name.as_str().to_owned())),
                Err(error) => Err(Refusal::invalid(format!("pattern: in segment {literal:?}, {error}"))),
            },
        });
        Ok(Self(segments.collect::<Result<_, _>>()?))
    }

    /// Whether a stream's name matches. Takes time in proportion to both lengths, whatever the pattern.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        // `reached[n]`: the first n segments of the pattern match what was read of the name.
        let mut reached = vec![false; self.0.len() + 1];
        reached[0] = true;
        self.skip_any(&mut reached);
        for segment in name.split('/') {
            let mut next = vec![false; reached.len()];
            for (at, wanted) in self.0.iter().enumerate().filter(|(at, _)| reached[*at]) {
                match wanted {
                    Segment::Any => next[at] = true,
                    Segment::One => next[at + 1] = true,
                    Segment::Literal(literal) => next[at + 1] |= literal == segment,
                }
            }
            self.skip_any(&mut next);
            reached = next;
        }
        reached.last().copied().unwrap_or_default()
    }

    /// Lets `**` match zero segments.
    fn skip_any(&self, reached: &mut [bool]) {
        for (at, segment) in self.0.iter().enumerate() {
            reached[at + 1] |= reached[at] && *segment == Segment::Any;
        }
    }

    /// The leading literal segments, joined. Every matching name equals this, or starts with it and a slash.
    #[must_use]
    pub fn prefix(&self) -> String {
        let literals = self.0.iter().map_while(|segment| match segment {
            Segment::Literal(literal) => Some(literal.as_str()),
            Segment::One | Segment::Any => None,
        });
        literals.collect::<Vec<_>>().join("/")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_match_segments() {
        let cases = [
            ("events/*", "events/a", true),
            ("events/*", "events", false),
            ("events/*", "events/a/b", false),
            ("events/**", "events", true),
            ("events/**", "events/a/b", true),
            ("**/x", "x", true),
            ("**/x", "a/b/x", true),
            ("**/x/**", "a/x/b/x", true),
            ("order-*", "order-1", false),
            ("a%2Fb", "a/b", false),
            ("%2A", "*", true),
            ("%2A", "a", false),
            ("caf%C3%A9/*", "café/1", true),
            ("a b", "a b", true),
        ];
        for (pattern, name, expected) in cases {
            let found = Glob::parse(pattern).is_ok_and(|glob| glob.matches(name));
            assert_eq!(found, expected, "{pattern} {name}");
        }
    }

    #[test]
    fn match_does_not_backtrack_on_many_stars() {
        let pattern = Glob::parse(&["**/a"; 32].join("/")).unwrap();
        assert!(!pattern.matches(&["a"; 500].join("/").replace("a/a/a", "a/a/b")[..900]));
    }

    #[test]
    fn prefix_ends_before_first_star() {
        let prefix = |text| Glob::parse(text).unwrap().prefix();
        assert_eq!(["a/b/*/c", "**", "a"].map(prefix), ["a/b", "", "a"]);
    }
}
