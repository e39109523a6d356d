//! A node behind the trait [`Streams`]. A call counts for the client that its task serves, or else for the node.

use std::ops::Range;
use std::sync::Arc;

use weir_budget::compat::{begin_call, keep};
use weir_protocol::api::StreamApi;
use weir_protocol::import::{Imported, Part};
use weir_protocol::service::{StreamService, WriteOptions};
use weir_protocol::usage::PrefixUsage;
use weir_protocol::{
    Append, AppendError, Appended, Consistency, Create, CreateError, Created, DeleteError, Described, Fault, HeadError,
    Incarnation, ListError, ListFilter, ListPage, ListRequest, Offset, Read, ReadError, ReadFrom, ReadResult,
    StreamFault, StreamMetadata, StreamName, Streams, TailWatch, TrimError, WriteError, WriteResult,
};

use crate::admin::AdminError;
use crate::node::Node;

impl From<Fault> for AdminError {
    fn from(fault: Fault) -> Self {
        StreamFault::from(fault).into()
    }
}

impl Node {
    /// The streams, for the HTTP front end.
    #[must_use]
    pub fn streams(&self) -> Arc<dyn Streams> {
        Arc::new(NodeStreams(self.stream_api()))
    }
}

struct NodeStreams(Arc<dyn StreamApi>);

impl StreamService for NodeStreams {
    fn into_api(self: Arc<Self>) -> Arc<dyn StreamApi> {
        Arc::clone(&self.0)
    }

    async fn create(
        &self,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateError> {
        self.0
            .create(&begin_call(), name, create, options)
            .await
            .map_err(WriteError::convert)
    }

    async fn append(
        &self,
        name: &StreamName,
        append: Append,
        options: WriteOptions,
    ) -> WriteResult<Appended, AppendError> {
        self.0
            .append(&begin_call(), name, append, options)
            .await
            .map_err(WriteError::convert)
    }

    async fn delete(&self, name: &StreamName, options: WriteOptions) -> WriteResult<(), DeleteError> {
        self.0
            .delete(&begin_call(), name, options.precondition)
            .await
            .map_err(WriteError::convert)
    }

    async fn trim(&self, name: &StreamName, before: ReadFrom, options: WriteOptions) -> WriteResult<Offset, TrimError> {
        self.0
            .trim(&begin_call(), name, before, options.precondition)
            .await
            .map_err(WriteError::convert)
    }

    async fn import(&self, name: &StreamName, part: Part) -> WriteResult<Imported, CreateError> {
        self.0
            .import(&begin_call(), name, part)
            .await
            .map_err(WriteError::convert)
    }

    async fn cancel_import(&self, name: &StreamName, id: &str) -> Result<(), CreateError> {
        Ok(self.0.cancel_import(&begin_call(), name, id).await?)
    }

    async fn head(&self, name: &StreamName, consistency: Consistency) -> Result<Described<StreamMetadata>, HeadError> {
        Ok(self.0.head(&begin_call(), name, consistency).await?)
    }

    async fn read(&self, name: &StreamName, read: Read) -> Result<Described<ReadResult>, ReadError> {
        Ok(keep(self.0.read(&begin_call(), name, read).await?))
    }

    async fn local_boundary(
        &self,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset> {
        self.0.local_boundary(&begin_call(), name, incarnation, range).await
    }

    async fn list(
        &self,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<ListPage, ListError> {
        Ok(keep(self.0.list(&begin_call(), request, filter, consistency).await?))
    }

    async fn usage(&self, path: &str) -> Result<PrefixUsage, Fault> {
        Ok(keep(self.0.usage(&begin_call(), path).await?))
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError> {
        Ok(self.0.watch(name).await?)
    }

    fn is_cut_off(&self, name: &StreamName) -> bool {
        self.0.is_cut_off(name)
    }
}
