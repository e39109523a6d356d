//! Forks between groups. A fork belongs to the group that its own name hashes to, which may differ from its source's group.
//!
//! | file | contents |
//! |---|---|
//! | `create` | creating a fork in steps: retain the source, create the fork, release the source if that failed |
//! | `boundary` | finding the offset where a fork leaves its source, by reading |
//! | `read` | reading data that a fork inherited from another group |
//! | `ancestry` | the way of such a read through a chain of forks, and its memory |
//! | `ops` | reads in one group: inherited data |
//! | `orphans` | releases references without a fork now, for an erasure |
//! | `outbox_relay` | background work: releases the sources of deleted forks, and references without a fork |
//! | `relink` | joins forks and their sources again after a recovery |
//! | `mutant` | a planted bug, in builds for fault tests only |
//! | `tests/` | crashes between any two steps, reads across groups, random histories |
//!
//! Invariants:
//! - A source is retained from before its fork is created until after the fork is gone. The node that drives this may fail
//!   between any two steps.
//! - An existing fork holds a reference, and the two name each other. Deleting the fork puts a release into its group's
//!   outbox, in the same transaction.
//! - A reference is released only after the fork's group has confirmed that the fork does not exist and can no longer be
//!   created.
//! - Every step is idempotent.

mod ancestry;
mod boundary;
mod create;
#[cfg(any(test, feature = "mutants"))]
mod mutant;
mod ops;
mod orphans;
mod outbox_relay;
mod read;
mod relink;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use weir_budget::{Kind, Pool};

use self::outbox_relay::OutboxRelay;
use crate::base::limits::BOUNDARY_PAGE_MEMORY_BYTES;
use crate::replication::replicas::Router;

pub(crate) use ops::serve_fetch;
pub(crate) use outbox_relay::spawn;

/// Handles forks whose source, or whose source's data, is in another group.
pub(crate) struct Forks {
    router: Arc<Router>,
    relay: OutboxRelay,
    /// A search for a boundary holds this while it walks an ancestry, and that holds its memory while it waits for working
    /// memory. With one budget, they could block each other.
    boundary_pages: Arc<Pool>,
    ancestries: Arc<Pool>,
}

impl Forks {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        let share_bytes = router.context().working_memory.limit() / 4;
        Self {
            router,
            boundary_pages: Pool::new(Kind::ForkOffsets, share_bytes, BOUNDARY_PAGE_MEMORY_BYTES),
            ancestries: Pool::new(Kind::ForkChains, share_bytes, 0),
            relay: OutboxRelay::default(),
        }
    }
}
