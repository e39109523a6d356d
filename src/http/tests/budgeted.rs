//! The fake behind the adapter for `Streams`, with reads that hold working memory.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use weir_budget::{Client, Held};
use weir_protocol::api::{Appending, HeldRead, StreamApi};
use weir_protocol::import::{Imported, Part};
use weir_protocol::service::WriteOptions;
use weir_protocol::usage::PrefixUsage;
use weir_protocol::{
    Append, Consistency, Create, CreateFailure, Created, DeleteFailure, Described, HeadFailure, Incarnation,
    ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadFailure, ReadFrom, StreamFault, StreamMetadata,
    StreamName, Streams, TailWatch, TrimFailure, WriteResult,
};

use crate::fake::Fake;

pub(crate) struct Budgeted {
    fake: Arc<Fake>,
    adapted: Arc<dyn StreamApi>,
}

impl Budgeted {
    pub(crate) fn new(fake: &Arc<Fake>) -> Self {
        Self {
            fake: Arc::clone(fake),
            adapted: Streams::into_api(Arc::clone(fake)),
        }
    }
}

#[async_trait]
impl StreamApi for Budgeted {
    async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateFailure> {
        self.adapted.create(client, name, create, options).await
    }

    fn append<'a>(
        &'a self,
        client: &'a Client,
        name: &'a StreamName,
        append: Append,
        options: WriteOptions,
    ) -> Appending<'a> {
        self.adapted.append(client, name, append, options)
    }

    async fn delete(
        &self,
        client: &Client,
        name: &StreamName,
        precondition: Precondition,
    ) -> WriteResult<(), DeleteFailure> {
        self.adapted.delete(client, name, precondition).await
    }

    async fn trim(
        &self,
        client: &Client,
        name: &StreamName,
        before: ReadFrom,
        precondition: Precondition,
    ) -> WriteResult<Offset, TrimFailure> {
        self.adapted.trim(client, name, before, precondition).await
    }

    async fn import(&self, client: &Client, name: &StreamName, part: Part) -> WriteResult<Imported, CreateFailure> {
        self.adapted.import(client, name, part).await
    }

    async fn cancel_import(&self, client: &Client, name: &StreamName, id: &str) -> Result<(), CreateFailure> {
        self.adapted.cancel_import(client, name, id).await
    }

    async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadFailure> {
        self.adapted.head(client, name, consistency).await
    }

    async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadFailure> {
        let result = self.adapted.read(client, name, read).await?;
        Ok(self.fake.load(client, result, read.max_bytes).await)
    }

    async fn local_boundary(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset> {
        self.adapted.local_boundary(client, name, incarnation, range).await
    }

    async fn list(
        &self,
        client: &Client,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, StreamFault> {
        self.adapted.list(client, request, filter, consistency).await
    }

    async fn usage(&self, client: &Client, path: &str) -> Result<Held<PrefixUsage>, StreamFault> {
        self.adapted.usage(client, path).await
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadFailure> {
        self.adapted.watch(name).await
    }

    fn is_cut_off(&self, name: &StreamName) -> bool {
        self.adapted.is_cut_off(name)
    }
}
