//! The operations of any store.

use weir_protocol::import::Part;
use weir_protocol::{Offset, Precondition, StreamName, Window};

use crate::types::moment::Moment;
use crate::types::reference::ResolvedOrigin;
use crate::types::version::RulesVersion;

/// Creates a stream or a fork, or confirms that it exists.
#[derive(Debug, Clone)]
pub struct Create {
    /// The stream.
    pub name: StreamName,
    /// Its configuration and first messages.
    pub request: weir_protocol::Create,
    /// What must hold. With any, the result has the stream's incarnation.
    pub precondition: Option<Precondition>,
    /// The stream's limits. The earliest offset counts only for a fork whose source is in another group.
    pub window: Window,
    /// The stream closes itself after this many seconds without an append.
    pub writer_timeout: Option<u64>,
    /// Extends the writer timeout to this many seconds until the first append or keep-alive. Alone, it has no effect.
    pub start_timeout: Option<u64>,
    /// What the cluster has resolved of a fork, because its source or the source's bytes are in another group.
    pub origin: Option<ResolvedOrigin>,
    /// The snapshot of a source in another group.
    pub inherited_snapshot: Option<Offset>,
}

impl Create {
    /// A create without options.
    #[must_use]
    pub fn new(name: StreamName, request: weir_protocol::Create) -> Self {
        Self {
            name,
            request,
            precondition: None,
            window: Window::default(),
            writer_timeout: None,
            start_timeout: None,
            origin: None,
            inherited_snapshot: None,
        }
    }
}

/// Appends, closes, or both.
#[derive(Debug, Clone)]
pub struct Append {
    /// The stream.
    pub name: StreamName,
    /// The messages, and their producer.
    pub request: weir_protocol::Append,
    /// What must hold. With any, the result has the stream's incarnation.
    pub precondition: Option<Precondition>,
    /// Whether its beginning becomes the stream's snapshot.
    pub is_snapshot: bool,
    /// Changes whenever the store may have lost writes, as by a restore. The messages then begin a new history.
    pub epoch: u32,
}

impl Append {
    /// An append without options.
    #[must_use]
    #[inline]
    pub fn new(name: StreamName, request: weir_protocol::Append) -> Self {
        Self {
            name,
            request,
            precondition: None,
            is_snapshot: false,
            epoch: 0,
        }
    }
}

/// Deletes a stream.
#[derive(Debug, Clone)]
pub struct Delete {
    /// The stream.
    pub name: StreamName,
    /// What must hold. With any, the result has the stream's incarnation.
    pub precondition: Option<Precondition>,
}

impl Delete {
    /// A delete without a precondition.
    #[must_use]
    pub fn new(name: StreamName) -> Self {
        Self {
            name,
            precondition: None,
        }
    }
}

/// Drops the beginning of a stream, and returns its earliest offset.
#[derive(Debug, Clone)]
pub struct Trim {
    /// The stream.
    pub name: StreamName,
    /// The first offset that stays. In a JSON stream, the caller must have verified that a message begins there.
    pub before: Offset,
    /// What must hold. With any, the result has the stream's incarnation.
    pub precondition: Option<Precondition>,
}

impl Trim {
    /// A trim without a precondition.
    #[must_use]
    pub fn new(name: StreamName, before: Offset) -> Self {
        Self {
            name,
            before,
            precondition: None,
        }
    }
}

/// Adds a part to an import.
#[derive(Debug, Clone)]
pub struct Import {
    /// The stream.
    pub name: StreamName,
    /// The part.
    pub part: Part,
}

impl Import {
    /// The import of this part.
    #[must_use]
    pub fn new(name: StreamName, part: Part) -> Self {
        Self { name, part }
    }
}

/// Discards an unfinished import.
#[derive(Debug, Clone)]
pub struct CancelImport {
    /// The stream.
    pub name: StreamName,
    /// See [`Part::id`].
    pub id: String,
}

impl CancelImport {
    /// Discards the import with this id.
    #[must_use]
    pub fn new(name: StreamName, id: String) -> Self {
        Self { name, id }
    }
}

/// Renews a stream's TTL after a read.
#[derive(Debug, Clone)]
pub struct Touch {
    /// The stream.
    pub name: StreamName,
}

impl Touch {
    /// The renewal of this stream.
    #[must_use]
    pub fn new(name: StreamName) -> Self {
        Self { name }
    }
}

/// Removes streams whose deadline has passed.
#[derive(Debug, Clone)]
pub struct Expire {
    /// Streams with a later deadline stay.
    pub cutoff: Moment,
    /// How many index entries are examined at most.
    pub limit: usize,
}

impl Expire {
    /// A sweep up to `cutoff`.
    #[must_use]
    pub fn new(cutoff: Moment, limit: usize) -> Self {
        Self { cutoff, limit }
    }
}

/// The reply to [`Expire`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expired {
    /// How many streams were removed.
    pub removed: usize,
    /// Whether the limit stopped the search.
    pub more: bool,
}

/// Applies all later commands by newer rules. It never goes back to earlier ones.
#[derive(Debug, Clone)]
pub struct Upgrade {
    /// Their version.
    pub rules: RulesVersion,
}

impl Upgrade {
    /// The upgrade to these rules.
    #[must_use]
    pub fn new(rules: RulesVersion) -> Self {
        Self { rules }
    }
}
