//! The operations that only a cluster needs. Only the redb backend persists references.

use weir_protocol::{ContentType, ForkRequest, Lifetime, StreamName, Timestamp};

use crate::types::reference::{Boundary, Inheritance, Reference};
use crate::types::retention::GroupPolicies;

/// What the group of a source must know of a fork in another group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retain {
    /// The source, and where the fork leaves it.
    pub request: ForkRequest,
    /// The requested type, as in [`weir_protocol::Create`].
    pub content_type: Option<ContentType>,
    /// The requested lifetime, as in [`weir_protocol::Create`].
    pub lifetime: Lifetime,
    /// The fork's name.
    pub fork: StreamName,
    /// Identifies this attempt to create the fork. Unique.
    pub fork_id: u64,
    /// The fork's boundary, if finding it took reads from other groups.
    pub boundary: Option<Boundary>,
}

/// Keeps a source for a fork in another group, or fails where the create would. Also returns the earliest offset that the fork
/// inherits.
#[derive(Debug, Clone)]
pub struct RetainSource {
    /// The fork.
    pub retain: Retain,
    /// The steady clock of the fork's group, which dates the reference. Rules with one clock for all groups use the command's time.
    pub fork_time: Option<Timestamp>,
}

/// Drops a reference, as its fork was removed or never created. The source is no longer kept for it.
#[derive(Debug, Clone)]
pub struct Release(pub Reference);

/// Removes an entry from this group's outbox, as the other group has applied the release.
#[derive(Debug, Clone)]
pub struct Acknowledge {
    /// The reference's fork id.
    pub fork_id: u64,
}

/// Checks whether a reference's fork exists, or can still be created. Changes nothing. It is a command so that its time lies after
/// every earlier create and before every later one.
#[derive(Debug, Clone)]
pub struct Probe(pub Reference);

/// After a recovery, in the source's group: keeps the source for a fork that exists. Returns whether the source has what the fork
/// inherits.
#[derive(Debug, Clone)]
pub struct Attach(pub Inheritance);

/// After a recovery, in the fork's group: the fork begins at its boundary, as its source is lost.
#[derive(Debug, Clone)]
pub struct Detach(pub Reference);

/// Installs policies that have options. Returns whether they have replaced the store's.
#[derive(Debug, Clone)]
pub struct Install {
    /// The policies. Their totals are ignored.
    pub policies: GroupPolicies,
    /// Applies them to up to this many existing streams.
    pub scan: u32,
}
