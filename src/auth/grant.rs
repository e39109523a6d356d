//! Grants: rights below a path.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::advice;
use crate::right::{Right, Rights};

/// Rights on the stream at a path, and on all streams below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    rights: Rights,
    /// Without slashes at its ends. Empty for all streams.
    path: String,
    /// Whether the grant excludes the streams below the path. Links have such grants.
    exact: bool,
}

/// All grants of a login.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grants(Vec<Grant>);

/// A contiguous range of stream names, in sort order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Range {
    /// One name.
    Name(String),
    /// All names with this prefix.
    Prefix(String),
}

/// Why a text is not a valid grant.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum GrantError {
    /// It has no colon.
    #[error("'{0}' is not a grant such as 'read+append:orders'")]
    NoPath(String),
    /// A word that does not name a right.
    #[error(
        "'{0}' is not a permission: use read, append, create, delete, subscribe, administer, or all for the \
         first five"
    )]
    UnknownRight(String),
    /// The path is not a valid stream path.
    #[error("'{0}' is not a valid stream path")]
    Path(String),
    /// `administer` below a path.
    #[error("the administer permission applies to the whole server: grant it as 'administer:/'")]
    Administer,
}

/// Whether a stream's name can have this segment.
pub(crate) fn is_segment(text: &str) -> bool {
    !matches!(text, "" | "." | "..") && !text.contains(|char: char| char == '/' || char.is_control())
}

/// Whether a stream can have this name, apart from its length.
pub(crate) fn is_stream_name(text: &str) -> bool {
    text.split('/').all(is_segment)
}

impl Grant {
    /// `path` is taken literally.
    pub(crate) fn new(rights: Rights, path: String) -> Self {
        Self {
            rights,
            path,
            exact: false,
        }
    }

    pub(crate) fn into_parts(self) -> (Rights, String) {
        (self.rights, self.path)
    }

    /// Rights on everything.
    #[must_use]
    pub fn everywhere(rights: Rights) -> Self {
        Self::new(rights, String::new())
    }

    /// What the author probably meant, if the grant is written like a pattern, a template, a URL or a list. Such a grant
    /// is valid, as streams may have odd names.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        advice::for_grant(self.rights, &self.path)
    }

    fn covers(&self, name: &str) -> bool {
        match name.strip_prefix(self.path.as_str()) {
            Some("") => true,
            Some(rest) => !self.exact && (self.path.is_empty() || rest.starts_with('/')),
            None => false,
        }
    }
}

impl FromStr for Grant {
    type Err = GrantError;

    /// Parses `read+append:orders`. `all` stands for all rights on streams, and `/` for all streams.
    fn from_str(text: &str) -> Result<Self, GrantError> {
        let text = text.trim();
        let (words, path) = text
            .split_once(':')
            .ok_or_else(|| GrantError::NoPath(text.to_owned()))?;
        let mut rights = Rights::default();
        for word in words.split('+').map(str::trim) {
            rights = match Right::ALL.into_iter().find(|right| right.word() == word) {
                Some(right) => rights.with(right),
                None if word == "all" => Rights::STREAMS.iter().fold(rights, Rights::with),
                None => return Err(GrantError::UnknownRight(word.to_owned())),
            };
        }
        let bare = path.trim().trim_matches('/');
        // An unset variable turns `/$TENANT/` into `//`, which must not stand for all streams.
        let has_empty_segment = path.trim().is_empty() || path.contains("//");
        if has_empty_segment || (!bare.is_empty() && !is_stream_name(bare)) {
            return Err(GrantError::Path(path.to_owned()));
        }
        if rights.has(Right::Administer) && !bare.is_empty() {
            return Err(GrantError::Administer);
        }
        Ok(Self {
            rights,
            path: bare.to_owned(),
            exact: false,
        })
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = if self.path.is_empty() { "/" } else { &self.path };
        write!(f, "{}:{path}", self.rights)
    }
}

impl FromIterator<Grant> for Grants {
    fn from_iter<T: IntoIterator<Item = Grant>>(grants: T) -> Self {
        Self(grants.into_iter().collect())
    }
}

impl Grants {
    /// Rights on everything.
    #[must_use]
    pub fn everywhere(rights: Rights) -> Self {
        Self(vec![Grant::everywhere(rights)])
    }

    /// Parses grants, one per item.
    ///
    /// # Errors
    /// The first item that is not a valid grant.
    pub fn parse<'a>(items: impl IntoIterator<Item = &'a str>) -> Result<Self, GrantError> {
        items.into_iter().map(str::parse).collect::<Result<_, _>>().map(Self)
    }

    /// Parses stored grants. A grant that this version cannot parse allows nothing.
    pub fn of_stored<'a>(items: impl IntoIterator<Item = &'a str>) -> Self {
        Self(items.into_iter().filter_map(|item| item.parse().ok()).collect())
    }

    /// Whether the grants allow nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|grant| grant.rights.is_empty())
    }

    /// Whether the grants allow `right` on the stream `name`.
    #[must_use]
    pub fn allow(&self, right: Right, name: &str) -> bool {
        self.0.iter().any(|grant| grant.rights.has(right) && grant.covers(name))
    }

    /// Whether the grants allow `right` on all streams at and below `path`, which is empty for all streams.
    #[must_use]
    pub fn allow_below(&self, right: Right, path: &str) -> bool {
        let covers = |grant: &Grant| !grant.exact && grant.covers(path);
        self.0.iter().any(|grant| grant.rights.has(right) && covers(grant))
    }

    /// Whether the grants allow administering the cluster.
    #[must_use]
    pub fn allow_administration(&self) -> bool {
        self.0.iter().any(|grant| grant.rights.has(Right::Administer))
    }

    /// Restricts the grants to those of a link: reading one stream.
    #[must_use]
    pub fn only_read(&self, name: &str) -> Self {
        // The empty path would stand for all streams.
        if !is_stream_name(name) || !self.allow(Right::Read, name) {
            return Self::default();
        }
        Self(vec![Grant {
            rights: Rights::default().with(Right::Read),
            path: name.to_owned(),
            exact: true,
        }])
    }

    /// The names on which the grants allow `right`, as sorted ranges that do not overlap.
    #[must_use]
    pub fn ranges(&self, right: Right) -> Vec<Range> {
        let grants = || self.0.iter().filter(|grant| grant.rights.has(right));
        if grants().any(|grant| grant.path.is_empty()) {
            return vec![Range::Prefix(String::new())];
        }
        let mut ranges: Vec<Range> = Vec::new();
        for grant in grants() {
            ranges.push(Range::Name(grant.path.clone()));
            if !grant.exact {
                ranges.push(Range::Prefix(format!("{}/", grant.path)));
            }
        }
        let all = ranges.clone();
        ranges.retain(|range| !all.iter().any(|other| other != range && other.contains(range)));
        ranges.sort_by(|left, right| left.start().cmp(right.start()));
        ranges.dedup();
        ranges
    }

    /// The first [`Grant::advice`].
    pub(crate) fn advice(&self) -> Option<String> {
        self.0.iter().find_map(Grant::advice)
    }

    /// The grants as text, one per item.
    pub fn to_texts(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }
}

impl Range {
    /// The common prefix of all names in the range.
    #[must_use]
    pub fn start(&self) -> &str {
        match self {
            Self::Name(name) => name,
            Self::Prefix(prefix) => prefix,
        }
    }

    fn contains(&self, other: &Self) -> bool {
        match self {
            Self::Name(_) => self == other,
            Self::Prefix(prefix) => other.start().starts_with(prefix.as_str()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grants(text: &str) -> Grants {
        Grants::parse(text.split(',')).unwrap()
    }

    #[test]
    fn allow_covers_path_and_descendants() {
        for (grant, right, name, allowed) in [
            ("read:chat", Right::Read, "chat", true),
            ("read:chat", Right::Read, "chat/room", true),
            ("read:chat", Right::Read, "chatter", false),
            ("read:chat", Right::Read, "cha", false),
            ("read:chat", Right::Read, "a/chat", false),
            ("read:chat", Right::Append, "chat", false),
            ("read:/chat/", Right::Read, "chat/room", true),
            ("read+append:chat", Right::Append, "chat/room", true),
            ("read:chat,append:/", Right::Append, "elsewhere", true),
            ("read:chat,append:/", Right::Read, "elsewhere", false),
            ("all:/", Right::Subscribe, "x", true),
            ("all:/", Right::Administer, "x", false),
            ("administer:/", Right::Read, "x", false),
        ] {
            assert_eq!(grants(grant).allow(right, name), allowed, "{grant} {right:?} {name}");
        }
        assert!(!grants("all:/").allow_administration());
        assert!(grants("administer:/").allow_administration());
    }

    #[test]
    fn allow_below_needs_entire_subtree() {
        for (grant, path, allowed) in [
            ("read:chat", "chat", true),
            ("read:chat", "chat/room", true),
            ("read:chat/room", "chat", false),
            ("read:chat", "", false),
            ("read:/", "", true),
            ("append:/", "", false),
        ] {
            assert_eq!(grants(grant).allow_below(Right::Read, path), allowed, "{grant} {path}");
        }
        assert!(!grants("read:/").only_read("chat").allow_below(Right::Read, "chat"));
    }

    #[test]
    fn parse_round_trips_and_rejects_invalid_grants() {
        for text in [
            "read:a",
            "read+append:a/b",
            "all:/",
            "administer:/",
            "create+delete:a:b",
        ] {
            assert_eq!(grants(text).to_texts(), [text]);
        }
        for text in [
            "read",
            "read:",
            "write:a",
            ":a",
            "read:a//b",
            "all://",
            "read:users//",
            "read://chats",
            "read:..",
            "administer:a",
            "Read:a",
        ] {
            assert!(text.parse::<Grant>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_read_allows_one_stream() {
        let link = grants("all:chat").only_read("chat/room");
        assert!(link.allow(Right::Read, "chat/room"));
        assert!(!link.allow(Right::Read, "chat/room/more"));
        assert!(!link.allow(Right::Append, "chat/room"));
        assert!(grants("append:chat").only_read("chat/room").is_empty());
        assert_eq!(link.ranges(Right::Read), [Range::Name("chat/room".to_owned())]);
        assert_eq!(grants("read:/").only_read("").ranges(Right::Read), []);
    }

    #[test]
    fn ranges_are_sorted_and_disjoint() {
        let ranges = grants("read:chat,read:chat-old,read:chat/room,append:x").ranges(Right::Read);
        let name = |text: &str| Range::Name(text.into());
        let prefix = |text: &str| Range::Prefix(text.into());
        assert_eq!(
            ranges,
            [name("chat"), name("chat-old"), prefix("chat-old/"), prefix("chat/")]
        );
        assert_eq!(grants("read:a,read:/").ranges(Right::Read), [prefix("")]);
        assert_eq!(grants("append:a").ranges(Right::Read), []);
    }
}
