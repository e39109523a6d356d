//! Gives every stream a new incarnation after a restore or a forced new cluster.
//!
//! Both can lose acknowledged writes, so that an offset later refers to other bytes. Both draw a random epoch, and
//! clients see each incarnation's id with the epoch added. Stores are not rewritten: forks and subscriptions keep
//! referring to the stored ids. The initial epoch is 0, so an upgrade changes no entity tag.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::watch;
use weir_meta::{MetaCommand, MetaState};
use weir_protocol::{
    Append, AppendError, Appended, Consistency, Create, CreateError, Created, DeleteError, HeadError, Incarnation,
    ListError, ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadError, ReadFrom, ReadResult,
    Retention, StreamMetadata, StreamName, Streams, TailWatch, TrimError, Unmet, Windowed, WriteError, WriteResult,
};

use crate::streams::ClusterStreams;

/// The command that begins a new epoch. A counter would repeat when one backup is restored twice.
pub(crate) fn draw() -> MetaCommand {
    MetaCommand::SetEpoch(uuid::Uuid::new_v4().as_u64_pair().1)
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

    fn publish(&self, incarnation: &mut Incarnation) {
        incarnation.id = incarnation.id.wrapping_add(self.states.borrow().epoch());
    }

    fn stored(&self, mut precondition: Precondition) -> Precondition {
        precondition.incarnation = precondition
            .incarnation
            .map(|incarnation| self.stored_incarnation(incarnation));
        precondition
    }

    fn stored_incarnation(&self, mut incarnation: Incarnation) -> Incarnation {
        incarnation.id = incarnation.id.wrapping_sub(self.states.borrow().epoch());
        incarnation
    }

    fn published<T, E>(&self, mut result: WriteResult<T, E>) -> WriteResult<T, E> {
        let incarnation = match &mut result {
            Ok(written) => written.incarnation.as_mut(),
            Err(WriteError::Unmet(Unmet::Incarnation(current))) => current.as_mut(),
            Err(_) => None,
        };
        if let Some(incarnation) = incarnation {
            self.publish(incarnation);
        }
        result
    }
}

#[async_trait]
impl Streams for EpochStreams {
    async fn create(&self, name: &StreamName, create: Create) -> Result<Created, CreateError> {
        self.streams.create(name, create).await
    }

    async fn append(&self, name: &StreamName, append: Append) -> Result<Appended, AppendError> {
        self.streams.append(name, append).await
    }

    async fn delete(&self, name: &StreamName) -> Result<(), DeleteError> {
        self.streams.delete(name).await
    }

    async fn create_if(
        &self,
        name: &StreamName,
        create: Create,
        retention: Retention,
        precondition: Precondition,
    ) -> WriteResult<Created, CreateError> {
        self.published(
            self.streams
                .create_if(name, create, retention, self.stored(precondition))
                .await,
        )
    }

    async fn append_if(
        &self,
        name: &StreamName,
        append: Append,
        precondition: Precondition,
    ) -> WriteResult<Appended, AppendError> {
        self.published(self.streams.append_if(name, append, self.stored(precondition)).await)
    }

    async fn delete_if(&self, name: &StreamName, precondition: Precondition) -> WriteResult<(), DeleteError> {
        self.published(self.streams.delete_if(name, self.stored(precondition)).await)
    }

    async fn trim(
        &self,
        name: &StreamName,
        before: ReadFrom,
        precondition: Precondition,
    ) -> WriteResult<Offset, TrimError> {
        self.published(self.streams.trim(name, before, self.stored(precondition)).await)
    }

    async fn head(&self, name: &StreamName, consistency: Consistency) -> Result<StreamMetadata, HeadError> {
        Ok(self.head_windowed(name, consistency).await?.value)
    }

    async fn head_windowed(
        &self,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Windowed<StreamMetadata>, HeadError> {
        let mut metadata = self.streams.head_windowed(name, consistency).await?;
        self.publish(&mut metadata.incarnation);
        Ok(metadata)
    }

    async fn read(&self, name: &StreamName, read: Read) -> Result<ReadResult, ReadError> {
        Ok(self.read_windowed(name, read).await?.value)
    }

    async fn read_windowed(&self, name: &StreamName, read: Read) -> Result<Windowed<ReadResult>, ReadError> {
        let mut result = self.streams.read_windowed(name, read).await?;
        self.publish(&mut result.incarnation);
        Ok(result)
    }

    async fn local_boundary(
        &self,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset> {
        let incarnation = self.stored_incarnation(incarnation);
        self.streams.local_boundary(name, incarnation, range).await
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError> {
        self.streams.watch(name).await
    }

    async fn list(&self, request: ListRequest, consistency: Consistency) -> Result<ListPage, ListError> {
        self.list_filtered(request, &ListFilter::All, consistency).await
    }

    async fn list_filtered(
        &self,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<ListPage, ListError> {
        let mut page = self.streams.list_filtered(request, filter, consistency).await?;
        for stream in &mut page.streams {
            self.publish(&mut stream.metadata.incarnation);
        }
        Ok(page)
    }
}
