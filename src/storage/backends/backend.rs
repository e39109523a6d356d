//! What a backend supplies, and how the whole contract follows from that.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::broadcast;
use weir_protocol::error::Lack;
use weir_protocol::{
    AsFault, Described, Fault, HeadError, ListPage, ListRequest, ReadError, ReadFrom, ReadResult, StreamMetadata,
    StreamName,
};

use crate::contract::{Maintenance, Queries, Replication, Storage};
use crate::features::retention::usage::usage;
use crate::features::tier::read::WithBlocks;
use crate::rules;
use crate::types::command::{Applied, Batch};
use crate::types::entry::{Entry, KeyRange};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::split::Ownership;
use crate::types::tier::Blocks;
use crate::types::usage::{Usage, UsageQuery};
use crate::types::version::RulesVersion;
use crate::types::view::{Mutations, View};

/// A place for streams. It decides nothing: it shows a view, and commits what the rules make of a batch. That makes it a
/// [`Storage`]. `tests/example_backend.rs` has a small one.
pub trait Backend: Maintenance + Send + Sync + 'static {
    /// Calls `read` with a coherent view of all that was committed.
    fn view<T>(&self, read: impl FnOnce(&dyn View) -> Result<T, StorageError>) -> Result<T, StorageError>;

    /// Excludes other commits, [runs](run) the batch over the latest view, and stores all of its mutations or none. If the
    /// batch is durable, it and all earlier ones must survive a power loss when this returns.
    fn commit(&self, batch: Batch) -> Result<Applied, StorageError>;

    /// The last committed [`Mutations::applied`].
    fn committed_position(&self) -> Result<Option<Bytes>, StorageError>;

    /// The last committed [`Mutations::rules`]; the default in a new store.
    fn committed_rules(&self) -> Result<RulesVersion, StorageError>;

    /// As [`Self::view`], for a client's read. A replica also checks that it owns the stream, and records damage.
    #[doc(hidden)]
    fn serve<T, E: AsFault>(
        &self,
        _stream: Option<&StreamName>,
        read: impl FnOnce(&dyn View) -> Result<T, E>,
    ) -> Result<T, E> {
        self.view(|view| Ok(read(view))).map_err(Fault::from)?
    }

    /// See [`Storage::subscribe`].
    #[doc(hidden)]
    fn subscribe_to(&self, _name: &StreamName, _now: Moment) -> Result<Option<broadcast::Receiver<()>>, Fault> {
        Err(Fault::Unsupported(Lack::Notifications))
    }

    /// See [`Queries::streams_in_memory_bytes`].
    #[doc(hidden)]
    fn resident_bytes(&self) -> u64 {
        0
    }

    /// See [`Queries::replica`].
    #[doc(hidden)]
    fn as_replica(&self) -> Option<&dyn Replication> {
        None
    }

    /// See [`Queries::ownership`].
    #[doc(hidden)]
    fn committed_ownership(&self) -> Arc<Ownership> {
        Arc::default()
    }
}

/// Runs a batch by this version of the rules. Returns its replies, and the mutations to store before anyone may see those.
pub fn run(view: &dyn View, version: RulesVersion, batch: Batch) -> Result<(Applied, Mutations), StorageError> {
    rules::run(view, version, &Ownership::default(), batch)
}

impl<B: Backend> Storage for B {
    fn apply(&self, batch: Batch) -> Result<Applied, StorageError> {
        self.commit(batch)
    }

    fn head(&self, name: &StreamName, now: Moment) -> Result<Described<StreamMetadata>, HeadError> {
        self.serve(Some(name), |view| rules::head(view, name, now))
    }

    fn list_streams(&self, request: &ListRequest, now: Moment) -> Result<ListPage, Fault> {
        let ownership = self.ownership();
        self.serve(None, |view| rules::list(view, &ownership, request, now))
    }

    fn subscribe(&self, name: &StreamName, now: Moment) -> Result<Option<broadcast::Receiver<()>>, Fault> {
        self.subscribe_to(name, now)
    }
}

impl<B: Backend> Queries for B {
    fn read_tiered(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        blocks: &Blocks,
    ) -> Result<Described<ReadResult>, ReadError> {
        self.serve(Some(name), |view| {
            blocks.separate_loss(rules::read(&WithBlocks { view, blocks }, name, from, max_bytes, now))
        })?
    }

    fn usage(&self, query: &UsageQuery, now: Moment) -> Result<Usage, StorageError> {
        let ownership = self.ownership();
        self.view(|view| usage(view, &ownership, query, now))
    }

    fn fork_names(&self, source: &StreamName, request: &ListRequest) -> Result<Vec<StreamName>, StorageError> {
        self.view(|view| rules::fork_names(view, source, request))
    }

    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.view(|view| rules::entries_of(view, first, second, limit))
    }

    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError> {
        self.view(|view| view.has_due(cutoff))
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.view(|view| view.entries(from, until, limit))
    }

    fn applied(&self) -> Result<Option<Bytes>, StorageError> {
        self.committed_position()
    }

    fn rules(&self) -> Result<RulesVersion, StorageError> {
        self.committed_rules()
    }

    fn streams_in_memory_bytes(&self) -> u64 {
        self.resident_bytes()
    }

    fn replica(&self) -> Option<&dyn Replication> {
        self.as_replica()
    }

    fn ownership(&self) -> Arc<Ownership> {
        self.committed_ownership()
    }
}
