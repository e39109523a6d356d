//! Lets the features' queries read any implementation of the released trait.

use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::{
    Described, HeadFailure, ListPage, ListRequest, ReadFailure, ReadFrom, ReadResult, StreamFault, StreamMetadata,
    StreamName,
};

use super::storage;
use crate::contract::{Maintenance, Queries, Replication, Storage};
use crate::types::command::{Applied, Batch};
use crate::types::entry::{Entry, KeyRange};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::split::Ownership;
use crate::types::tier::Blocks;
use crate::types::usage::{Usage, UsageQuery};
use crate::types::version::RulesVersion;

pub(super) struct Released<'a>(pub(super) &'a dyn storage::Storage);

impl Storage for Released<'_> {
    fn apply(&self, _batch: Batch) -> Result<Applied, StorageError> {
        Err(StorageError::Failed("a query must not write".to_owned()))
    }
}

impl Maintenance for Released<'_> {}

impl Queries for Released<'_> {
    fn read_tiered(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        blocks: &Blocks,
    ) -> Result<Described<ReadResult>, ReadFailure> {
        Ok(self.0.read_limited(name, from, max_bytes, now, blocks)?)
    }

    fn describe(&self, name: &StreamName, now: Moment) -> Result<Described<StreamMetadata>, HeadFailure> {
        Ok(self.0.head_described(name, now)?)
    }

    fn list(&self, request: &ListRequest, now: Moment) -> Result<ListPage, StreamFault> {
        Ok(self.0.list_streams(request, now)?)
    }

    fn usage(&self, query: &UsageQuery, now: Moment) -> Result<Usage, StorageError> {
        self.0.usage(query, now)
    }

    fn fork_names(&self, source: &StreamName, request: &ListRequest) -> Result<Vec<StreamName>, StorageError> {
        self.0.fork_names(source, request)
    }

    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError> {
        self.0.has_due(cutoff)
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.0.entries(from, until, limit)
    }

    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.0.entries_of(first, second, limit)
    }

    fn applied(&self) -> Result<Option<Bytes>, StorageError> {
        self.0.applied()
    }

    fn rules(&self) -> Result<RulesVersion, StorageError> {
        self.0.rules()
    }

    fn replica(&self) -> Option<&dyn Replication> {
        None
    }

    fn ownership(&self) -> Arc<Ownership> {
        self.0.replica().map(|store| store.ownership()).unwrap_or_default()
    }
}
