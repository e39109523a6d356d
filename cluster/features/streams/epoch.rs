//! Gives every stream a new incarnation after a restore or a recovery, and refuses clients while the node may not serve.
//!
//! Both can lose acknowledged writes, so that an offset later refers to other bytes. Both choose a random epoch, and
//! clients see each incarnation's id with the epoch added. Stores are not rewritten: forks and subscriptions keep
//! referring to the stored ids. The initial epoch is 0, so an upgrade changes no entity tag.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use tokio::sync::watch;
use weir_budget::{Client, Held};
use weir_meta::{Command, EPOCH_OF_COPY, MetaState};
use weir_protocol::api::{Appending, HeldRead, StreamApi};
use weir_protocol::import::{Imported, Part};
use weir_protocol::usage::PrefixUsage;
use weir_protocol::{
    Append, Consistency, Create, CreateError, Created, DeleteError, Described, Fault, HeadError, Incarnation,
    ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadError, ReadFrom, StreamMetadata, StreamName,
    TailWatch, TrimError, Unmet, WriteError, WriteOptions, WriteResult,
};

use super::ClusterStreams;

/// A new epoch. A counter would repeat when one backup is restored twice.
pub(crate) fn random_epoch() -> u64 {
    let (_, epoch) = uuid::Uuid::new_v4().as_u64_pair();
    epoch
}

/// The command that begins the epoch of a restored cluster.
pub(crate) fn new_epoch() -> Command {
    Command::SetEpoch(random_epoch() | EPOCH_OF_COPY)
}

/// The cluster's streams, with the incarnations that clients see.
pub(crate) struct EpochStreams {
    streams: Arc<ClusterStreams>,
    states: watch::Receiver<Arc<MetaState>>,
}

impl EpochStreams {
    pub(crate) fn new(streams: Arc<ClusterStreams>, states: watch::Receiver<Arc<MetaState>>) -> Self {
        Self { streams, states }
    }

    /// Reads check this at their end too, as a recovery may have changed the epoch meanwhile.
    fn require_serving(&self) -> Result<(), Fault> {
        self.streams.router.context().require_serving()
    }

    fn add_epoch(&self, incarnation: &mut Incarnation) {
        incarnation.id = incarnation.id.wrapping_add(self.states.borrow().epoch());
    }

    fn remove_epoch(&self, precondition: &mut Precondition) {
        precondition.incarnation = precondition.incarnation.map(|public| self.stored_incarnation(public));
    }

    fn stored_incarnation(&self, mut incarnation: Incarnation) -> Incarnation {
        incarnation.id = incarnation.id.wrapping_sub(self.states.borrow().epoch());
        incarnation
    }

    fn with_public_incarnation<T, E>(&self, mut result: WriteResult<T, E>) -> WriteResult<T, E> {
        let incarnation = match &mut result {
            Ok(written) => written.incarnation.as_mut(),
            Err(WriteError::Unmet(Unmet::Incarnation(current))) => current.as_mut(),
            Err(_) => None,
        };
        if let Some(incarnation) = incarnation {
            self.add_epoch(incarnation);
        }
        result
    }
}

fn refused<E: From<Fault>>(fault: Fault) -> WriteError<E> {
    E::from(fault).into()
}

#[async_trait]
impl StreamApi for EpochStreams {
    async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        mut options: WriteOptions,
    ) -> WriteResult<Created, CreateError> {
        self.require_serving().map_err(refused)?;
        self.remove_epoch(&mut options.precondition);
        let result = self.streams.create(client, name, create, options).await;
        self.with_public_incarnation(result)
    }

    fn append<'a>(
        &'a self,
        client: &'a Client,
        name: &'a StreamName,
        append: Append,
        mut options: WriteOptions,
    ) -> Appending<'a> {
        self.remove_epoch(&mut options.precondition);
        if let Err(fault) = self.require_serving() {
            return Box::pin(std::future::ready(Err(refused(fault))));
        }
        let appended = self.streams.append(client, name, append, options);
        Box::pin(appended.map(|result| self.with_public_incarnation(result)))
    }

    async fn delete(
        &self,
        client: &Client,
        name: &StreamName,
        mut precondition: Precondition,
    ) -> WriteResult<(), DeleteError> {
        self.require_serving().map_err(refused)?;
        self.remove_epoch(&mut precondition);
        let result = self.streams.delete(client, name, precondition).await;
        self.with_public_incarnation(result)
    }

    async fn trim(
        &self,
        client: &Client,
        name: &StreamName,
        before: ReadFrom,
        mut precondition: Precondition,
    ) -> WriteResult<Offset, TrimError> {
        self.require_serving().map_err(refused)?;
        self.remove_epoch(&mut precondition);
        let result = self.streams.trim(client, name, before, precondition).await;
        self.with_public_incarnation(result)
    }

    async fn import(&self, client: &Client, name: &StreamName, mut part: Part) -> WriteResult<Imported, CreateError> {
        self.require_serving().map_err(refused)?;
        part.incarnation = part.incarnation.map(|incarnation| self.stored_incarnation(incarnation));
        let result = self.streams.import(client, name, part).await;
        self.with_public_incarnation(result)
    }

    async fn cancel_import(&self, client: &Client, name: &StreamName, id: &str) -> Result<(), CreateError> {
        self.require_serving()?;
        self.streams.cancel_import(client, name, id).await
    }

    async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        self.require_serving()?;
        let mut metadata = self.streams.head(client, name, consistency).await?;
        self.require_serving()?;
        self.add_epoch(&mut metadata.incarnation);
        Ok(metadata)
    }

    async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
        self.require_serving()?;
        let mut result = self.streams.read(client, name, read).await?;
        self.require_serving()?;
        self.add_epoch(&mut result.incarnation);
        Ok(result)
    }

    async fn local_boundary(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset> {
        let incarnation = self.stored_incarnation(incarnation);
        self.streams.local_boundary(client, name, incarnation, range).await
    }

    async fn usage(&self, client: &Client, path: &str) -> Result<Held<PrefixUsage>, Fault> {
        self.require_serving()?;
        self.streams.usage(client, path).await
    }

    fn is_cut_off(&self, name: &StreamName) -> bool {
        self.require_serving().is_err() || self.streams.is_cut_off(name)
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError> {
        self.require_serving()?;
        self.streams.watch(name).await
    }

    async fn list(
        &self,
        client: &Client,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, Fault> {
        self.require_serving()?;
        let mut page = self.streams.list(client, request, filter, consistency).await?;
        self.require_serving()?;
        for stream in &mut page.streams {
            self.add_epoch(&mut stream.metadata.incarnation);
        }
        Ok(page)
    }
}
