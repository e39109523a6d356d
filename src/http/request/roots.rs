//! The declared roots: paths below which a tenant has its own `__ds`.

use std::str::FromStr;

use thiserror::Error;
use weir_protocol::StreamName;
use weir_protocol::name::{NameError, RESERVED_SEGMENT};
use weir_subscription::Root;

/// Paths such as `acme` or `teams/*`, where a star stands for any one segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roots(Vec<StreamName>);

/// Why a list of [`Roots`] is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RootsError {
    /// A root is not a valid stream name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A root has a segment that is most likely a mistake.
    #[error("a '*' must be a whole segment, and no segment can be {RESERVED_SEGMENT} or a placeholder")]
    Segment,
    /// A stream could lie below two roots.
    #[error("a root must not be below another root")]
    Nested,
}

fn segments(path: &StreamName) -> impl Iterator<Item = &str> {
    path.as_str().split('/')
}

/// Whether a segment is reserved, or contains a placeholder or a star that is not the whole segment.
fn is_invalid_segment(segment: &str) -> bool {
    segment == RESERVED_SEGMENT || (segment != "*" && segment.contains(['*', '{']))
}

/// Whether a path that matches `inner` can lie below one that matches `outer`.
fn is_below(inner: &StreamName, outer: &StreamName) -> bool {
    let mut pairs = segments(inner).zip(segments(outer));
    let prefixes_match = pairs.all(|(left, right)| left == right || left == "*" || right == "*");
    prefixes_match && segments(inner).count() > segments(outer).count()
}

/// Parses roots that are separated by commas.
impl FromStr for Roots {
    type Err = RootsError;

    fn from_str(text: &str) -> Result<Self, RootsError> {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let roots: Vec<_> = items
            .map(|item| StreamName::new(item.trim_matches('/')))
            .collect::<Result<_, _>>()?;
        if roots.iter().flat_map(segments).any(is_invalid_segment) {
            Err(RootsError::Segment)
        } else if roots.iter().any(|one| roots.iter().any(|other| is_below(one, other))) {
            Err(RootsError::Nested)
        } else {
            Ok(Self(roots))
        }
    }
}

impl Roots {
    /// The root that a stream lies below.
    pub(crate) fn of(&self, name: &str) -> Option<Root> {
        self.0.iter().find_map(|root| {
            let (end, _) = name.match_indices('/').nth(segments(root).count() - 1)?;
            let is_match = segments(root)
                .zip(name.split('/'))
                .all(|(pattern, segment)| pattern == "*" || pattern == segment);
            if !is_match {
                return None;
            }
            StreamName::new(&name[..end]).ok().map(Root::from)
        })
    }

    /// Whether a name is a control path below a root.
    pub(crate) fn is_reserved(&self, name: &StreamName) -> bool {
        !self.0.is_empty() && self.control_path(&name.to_url_path()).is_some()
    }

    /// Splits a percent-encoded path below the stream root into a root and a control path, if it is one.
    pub(crate) fn control_path<'a>(&self, path: &'a str) -> Option<(Root, &'a str)> {
        if self.0.is_empty() {
            return None;
        }
        let (at, _) = path
            .match_indices('/')
            .find(|(at, _)| crate::response::reserved::has(&path[at + 1..]))?;
        let before = StreamName::from_url_path(&path[..at]).ok()?;
        let root = self.of(&format!("{before}/")).filter(|root| *root.path() == before)?;
        Some((root, &path[at + 1..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_lies_below_at_most_one_root() {
        let roots: Roots = "acme, /teams/*/".parse().unwrap();
        let root = |name| roots.of(name).map(|root| root.path().to_string());
        assert_eq!(root("acme/x/y").unwrap(), "acme");
        assert_eq!(root("teams/a/x").unwrap(), "teams/a");
        assert_eq!(["acme", "acmes/x", "teams/a"].map(root), [None, None, None]);
        let control = |path| {
            roots
                .control_path(path)
                .map(|(root, rest)| format!("{} {rest}", root.path()))
        };
        assert_eq!(
            control("teams/a%20b/__ds/jwks.json").unwrap(),
            "teams/a b __ds/jwks.json"
        );
        assert_eq!(
            ["teams/__ds/x", "acme/x/__ds", "acme/__dsx"].map(control),
            [None, None, None]
        );
        for text in [
            "a,a/b",
            "teams/*,teams/a/b",
            "*,a/b",
            "a*",
            "**",
            "a/{sub}",
            "a/__ds",
            "/",
            "a//b",
        ] {
            assert!(text.parse::<Roots>().is_err(), "{text}");
        }
    }
}
