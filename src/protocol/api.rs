//! The trait between the front end and the cluster.

use std::ops::Range;
use std::pin::Pin;

use async_trait::async_trait;
use weir_budget::{Client, Held};

use crate::import::{Imported, Part};

use crate::usage::PrefixUsage;
use crate::{
    Append, AppendError, Appended, Consistency, Create, CreateError, Created, DeleteError, Described, Fault, HeadError,
    Incarnation, ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadError, ReadFrom, ReadResult,
    StreamMetadata, StreamName, TailWatch, TrimError, WriteOptions, WriteResult,
};

/// The result of a read. It holds memory if its first message is larger than the read's limit.
pub type HeldRead = Held<Described<ReadResult>>;

/// An append in progress.
pub type Appending<'a> = Pin<Box<dyn Future<Output = WriteResult<Appended, AppendError>> + Send + 'a>>;

/// All operations on streams. A write is durable when its call returns.
///
/// The memory and the places in queues that an operation takes count for its `client`.
#[async_trait]
pub trait StreamApi: Send + Sync {
    /// Creates a stream or a fork, or confirms that it exists with this configuration.
    async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateError>;

    /// Appends, closes, or does both atomically. It changes nothing before its future is polled.
    ///
    /// As an `async fn`, each layer would keep the large arguments beside the inner future, and copy both several times.
    fn append<'a>(
        &'a self,
        client: &'a Client,
        name: &'a StreamName,
        append: Append,
        options: WriteOptions,
    ) -> Appending<'a>;

    /// Deletes a stream. A stream with forks is kept for them, and operations on it fail with `Gone` from then on.
    async fn delete(
        &self,
        client: &Client,
        name: &StreamName,
        precondition: Precondition,
    ) -> WriteResult<(), DeleteError>;

    /// Drops the messages before an offset. Returns the earliest offset, which never goes back.
    async fn trim(
        &self,
        client: &Client,
        name: &StreamName,
        before: ReadFrom,
        precondition: Precondition,
    ) -> WriteResult<Offset, TrimError>;

    /// Adds a part to an import. Nobody sees any part before the last, and no other write comes between them.
    async fn import(&self, client: &Client, name: &StreamName, part: Part) -> WriteResult<Imported, CreateError>;

    /// Discards the unfinished import with this id, if there is one.
    async fn cancel_import(&self, client: &Client, name: &StreamName, id: &str) -> Result<(), CreateError>;

    /// Returns a stream's metadata. Does not renew its TTL.
    async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError>;

    /// Reads stored messages without waiting for new ones.
    async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError>;

    /// The first message boundary in `range` from which the rest of `range` can be read without object storage.
    ///
    /// `None` if there is none, or it is not known. The caller then finds one by reading: see [`Read::TO_BOUNDARY`].
    async fn local_boundary(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset>;

    /// Lists one page of streams.
    async fn list(
        &self,
        client: &Client,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, Fault>;

    /// Adds up the streams at and below a path, which has no slash at either end.
    async fn usage(&self, client: &Client, path: &str) -> Result<Held<PrefixUsage>, Fault>;

    /// Watches a stream's tail, starting with this call. To miss no append, watch first and then read.
    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError>;

    /// Whether this server may be missing changes to a stream, as it has lost contact with its leader.
    fn is_cut_off(&self, name: &StreamName) -> bool;
}
