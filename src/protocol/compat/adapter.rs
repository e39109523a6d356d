//! Serves the front end from another program's [`Streams`], which may be a wrapper around a node.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use weir_budget::compat::{serve, serve_held};
use weir_budget::{Client, Held};

use super::streams::Streams;
use crate::api::{Appending, HeldRead, StreamApi};
use crate::import::{Imported, Part};
use crate::service::WriteOptions;
use crate::usage::PrefixUsage;
use crate::{
    Append, Consistency, Create, CreateFailure, Created, DeleteFailure, Described, HeadFailure, Incarnation,
    ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadFailure, ReadFrom, StreamFault, StreamMetadata,
    StreamName, TailWatch, TrimFailure, WriteError, WriteResult,
};

pub(super) struct Adapter<S: ?Sized>(pub(super) Arc<S>);

#[async_trait]
impl<S: Streams + ?Sized> StreamApi for Adapter<S> {
    async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateFailure> {
        serve(client, self.0.create_with(name, create, options))
            .await
            .map_err(WriteError::convert)
    }

    fn append<'a>(
        &'a self,
        client: &'a Client,
        name: &'a StreamName,
        append: Append,
        options: WriteOptions,
    ) -> Appending<'a> {
        let appending = serve(client, self.0.append_with(name, append, options));
        Box::pin(async { appending.await.map_err(WriteError::convert) })
    }

    async fn delete(
        &self,
        client: &Client,
        name: &StreamName,
        precondition: Precondition,
    ) -> WriteResult<(), DeleteFailure> {
        serve(client, self.0.delete_if(name, precondition))
            .await
            .map_err(WriteError::convert)
    }

    async fn trim(
        &self,
        client: &Client,
        name: &StreamName,
        before: ReadFrom,
        precondition: Precondition,
    ) -> WriteResult<Offset, TrimFailure> {
        serve(client, self.0.trim(name, before, precondition))
            .await
            .map_err(WriteError::convert)
    }

    async fn import(&self, client: &Client, name: &StreamName, part: Part) -> WriteResult<Imported, CreateFailure> {
        serve(client, self.0.import(name, part))
            .await
            .map_err(WriteError::convert)
    }

    async fn cancel_import(&self, client: &Client, name: &StreamName, id: &str) -> Result<(), CreateFailure> {
        Ok(serve(client, self.0.cancel_import(name, id)).await?)
    }

    async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadFailure> {
        Ok(serve(client, self.0.head_described(name, consistency)).await?)
    }

    async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadFailure> {
        Ok(serve_held(client, self.0.read_described(name, read)).await?)
    }

    async fn local_boundary(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset> {
        serve(client, self.0.local_boundary(name, incarnation, range)).await
    }

    async fn list(
        &self,
        client: &Client,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, StreamFault> {
        Ok(serve_held(client, self.0.list_filtered(request, filter, consistency)).await?)
    }

    async fn usage(&self, client: &Client, path: &str) -> Result<Held<PrefixUsage>, StreamFault> {
        Ok(serve_held(client, self.0.usage(path)).await?)
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadFailure> {
        Ok(self.0.watch(name).await?)
    }

    fn is_cut_off(&self, name: &StreamName) -> bool {
        self.0.is_cut_off(name)
    }
}
