//! Forks whose source is in another group, and the state that both groups keep for them.
//!
//! The source's group stores a [`Reference`] for each such fork, among the source's forks. The source's bytes stay as long
//! as it has any. The fork's record holds the same reference. When the fork is removed, the same transaction puts a release
//! of the reference into the outbox of the fork's group.

use std::ops::Range;

use bytes::{Buf, BufMut};
use weir_protocol::{ContentType, History, Incarnation, Lifetime, Offset, Run, StreamName, Timestamp};

use crate::types::error::StorageError;

/// How long after a retain its fork may be created, by the clock of the fork's group. Later creates are refused, so a
/// reference whose fork does not exist by then can safely be released.
pub const RETAINED_FOR_MS: u64 = 30_000;

/// Keeps a source for a fork in another group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reference {
    /// Identifies this attempt to create the fork. Unique.
    pub fork_id: u64,
    /// When the source was retained, by the clock of the fork's group. Up to version 5 of the rules, all groups share one.
    pub retained_at: Timestamp,
    /// The source.
    pub source: StreamName,
    /// The source's id in its group, which identifies the incarnation.
    pub source_id: u64,
    /// The fork.
    pub fork: StreamName,
}

/// The source id of a fork whose source a recovery has lost. No stream has it.
pub(crate) const LOST_SOURCE: u64 = 0;

impl Reference {
    /// Whether a recovery has lost the source. The fork then has only its own bytes.
    #[must_use]
    pub fn is_detached(&self) -> bool {
        self.source_id == LOST_SOURCE
    }

    /// Whether the fork can no longer be created at `at`, by the clock of the fork's group.
    pub(crate) fn is_decided(&self, at: Timestamp) -> bool {
        at.as_millis() > self.retained_at.as_millis().saturating_add(RETAINED_FOR_MS)
    }
}

/// What a fork needs of its source in another group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inheritance {
    /// The reference that keeps the source.
    pub reference: Reference,
    /// The positions that the fork can read there.
    pub range: Range<u64>,
    /// Whether the source must have the reference already. Otherwise it may have other bytes at these positions.
    pub must_be_known: bool,
}

impl Inheritance {
    /// An inheritance from its parts.
    #[must_use]
    pub fn new(reference: Reference, range: Range<u64>) -> Self {
        Self {
            reference,
            range,
            must_be_known: false,
        }
    }
}

/// A page of the forks whose sources are in other groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InheritancePage {
    /// In the order of the forks' names.
    pub forks: Vec<Inheritance>,
    /// The name after which the next page begins; `None` after the last.
    pub next: Option<StreamName>,
}

/// A stream that is a fork, whether or not clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkOf {
    /// The fork.
    pub name: StreamName,
    /// The id of the fork's incarnation, in the fork's group.
    pub id: u64,
    /// Its source.
    pub source: StreamName,
    /// The id of the source's incarnation, in the source's group.
    pub source_id: u64,
    /// The reference that keeps its source, if that is in another group.
    pub reference: Option<Reference>,
}

/// The result of a retain: all that the fork needs to know about its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retained {
    /// The reference that keeps the source.
    pub reference: Reference,
    /// Where the fork's own bytes begin.
    pub base: Offset,
    /// The fork's content type.
    pub content_type: ContentType,
    /// The fork's lifetime.
    pub lifetime: Lifetime,
    /// Whether the source passed its lifetime on.
    pub inherited_lifetime: bool,
    /// How many forks the chain has, this one included. 0 before version 4 of the rules.
    pub depth: u32,
    /// The source's history.
    pub history: History,
    /// The size of the snapshot that the fork inherits, or 0.
    pub snapshot_bytes: u64,
}

/// A fork's boundary in its source, found by reading, because the bytes before it are in another group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Boundary {
    /// The id of the source that was read.
    pub source_id: u64,
    /// Where the fork's own bytes begin.
    pub base: Offset,
}

/// The part of a fork's origin that was resolved before its create is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResolvedOrigin {
    /// The source is in the fork's group. Only finding the boundary took reads from another group.
    Boundary(Boundary),
    /// The source is in another group, which keeps it for this fork.
    Retained(Retained),
    /// The source is in another group. The command only confirms a fork that exists, and creates none.
    Existing,
}

/// The state of a reference in the fork's group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probed {
    /// The fork exists. Its group releases the reference when it is removed.
    pub exists: bool,
    /// No later command can create the fork.
    pub decided: bool,
}

/// Where a stream's inherited beginning is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteRange {
    /// A stream in another group.
    pub source: StreamName,
    /// Its id there, which identifies the incarnation.
    pub source_id: u64,
    /// Where the inherited part ends.
    pub until: Offset,
}

impl RemoteRange {
    /// Whether a recovery has lost these bytes. The fork that inherited them is trimmed then, but not its own forks.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.source_id == LOST_SOURCE
    }
}

/// A chunk of a stream's inherited beginning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fetched {
    /// Whole messages.
    Messages {
        /// The messages, in order.
        runs: Vec<Run>,
        /// Where they end.
        next_offset: Offset,
    },
    /// The source inherited this part itself, from yet another stream.
    RemoteRange(RemoteRange),
    /// This replica has not yet applied the commands that wrote the requested part.
    Behind,
}

/// A position in the order of all references of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReferenceCursor(pub(crate) u64, pub(crate) String);

/// A page of a store's references.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReferencePage {
    /// The references.
    pub references: Vec<Reference>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<ReferenceCursor>,
}

/// A stream whose inherited beginning is stored in another group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inherited {
    /// The stream's incarnation.
    pub incarnation: Incarnation,
    /// Its history.
    pub history: History,
    /// Its content type.
    pub content_type: ContentType,
    /// Its tail.
    pub tail: Offset,
    /// Whether it is closed.
    pub closed: bool,
    /// For a stream with a TTL: when it expires unless it is renewed.
    pub ttl_deadline: Option<Timestamp>,
    /// Which stream has the inherited part, and where that part ends.
    pub place: RemoteRange,
}

/// One of a stream's forks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForkKey {
    /// A fork in the same store.
    Local(StreamName),
    /// A fork in another group.
    Remote(Reference),
}

/// Begins the text of a remote fork, and separates the names in it. No stream name contains it.
const MARK: char = '\u{1}';

impl ForkKey {
    /// Encodes the fork as text. A local fork is its name. A remote one is the mark, fork id and time (16 hexadecimal
    /// digits each), source, mark, fork.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Local(name) => name.as_str().to_owned(),
            Self::Remote(reference) => format!(
                "{MARK}{:016x}{:016x}{}{MARK}{}",
                reference.fork_id,
                reference.retained_at.as_millis(),
                reference.source,
                reference.fork
            ),
        }
    }

    /// # Errors
    /// [`StorageError::Damaged`] unless the text is one of a fork of `source_id`.
    pub(crate) fn parse(source_id: u64, text: &str) -> Result<Self, StorageError> {
        let damaged = || StorageError::Damaged("a fork's key".to_owned());
        let Some(rest) = text.strip_prefix(MARK) else {
            return Ok(Self::Local(StreamName::new(text).map_err(|_| damaged())?));
        };
        let number = |digits: Option<&str>| {
            let digits = digits.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
            digits.and_then(|digits| u64::from_str_radix(digits, 16).ok())
        };
        let fork_id = number(rest.get(..16));
        let retained_at = number(rest.get(16..32));
        let names = rest.get(32..).and_then(|names| names.split_once(MARK));
        let (source, fork) = names.ok_or_else(damaged)?;
        Ok(Self::Remote(Reference {
            fork_id: fork_id.ok_or_else(damaged)?,
            retained_at: Timestamp::from_millis(retained_at.ok_or_else(damaged)?),
            source: StreamName::new(source).map_err(|_| damaged())?,
            source_id,
            fork: StreamName::new(fork).map_err(|_| damaged())?,
        }))
    }

    pub(crate) fn is_remote_text(text: &str) -> bool {
        text.starts_with(MARK)
    }
}

impl Reference {
    /// Encodes an outbox entry: the source's id (8 bytes, big-endian), and the text of its [`ForkKey`].
    pub(crate) fn encode(&self) -> Vec<u8> {
        let text = ForkKey::Remote(self.clone()).text();
        let mut bytes = Vec::with_capacity(8 + text.len());
        bytes.put_u64(self.source_id);
        bytes.put_slice(text.as_bytes());
        bytes
    }

    /// # Errors
    /// [`StorageError::Damaged`] unless the bytes are an encoded reference.
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, StorageError> {
        let damaged = || StorageError::Damaged("an entry of the outbox".to_owned());
        let source_id = bytes.try_get_u64().map_err(|_| damaged())?;
        let text = std::str::from_utf8(bytes).map_err(|_| damaged())?;
        match ForkKey::parse(source_id, text)? {
            ForkKey::Remote(reference) => Ok(reference),
            ForkKey::Local(_) => Err(damaged()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name() -> impl Strategy<Value = StreamName> {
        "[a-zé0-9]{1,9}(/[a-z ]{1,9})?".prop_map(|name| StreamName::new(&name).unwrap())
    }

    fn reference() -> impl Strategy<Value = Reference> {
        (any::<[u64; 3]>(), name(), name()).prop_map(|([fork_id, retained_at, source_id], source, fork)| Reference {
            fork_id,
            retained_at: Timestamp::from_millis(retained_at),
            source,
            source_id,
            fork,
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn fork_key_round_trips(reference in reference(), local in name()) {
            let id = reference.source_id;
            prop_assert_eq!(Reference::decode(&reference.encode()), Ok(reference.clone()));
            let (remote, local) = (ForkKey::Remote(reference), ForkKey::Local(local));
            prop_assert_eq!(ForkKey::parse(id, &remote.text()), Ok(remote.clone()));
            prop_assert_eq!(ForkKey::parse(id, &local.text()), Ok(local.clone()));
            prop_assert!(ForkKey::is_remote_text(&remote.text()) && !ForkKey::is_remote_text(&local.text()));
            prop_assert!(remote.text() < local.text());
        }

        #[test]
        fn parse_of_random_text_fails_or_round_trips(text in "\u{1}?[0-9a-f+]{0,40}[a-z/\u{1}]{0,9}") {
            if let Ok(key) = ForkKey::parse(1, &text) {
                prop_assert_eq!(ForkKey::parse(1, &key.text()), Ok(key));
            }
        }
    }
}
