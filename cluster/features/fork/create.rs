//! Creates forks whose source, or whose source's data, is in another group.

use std::sync::Arc;

use weir_budget::Client;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    Consistency, ContentType, Create, CreateError, CreateStreamResult, Created, Described, Fault, ForkRequest,
    HeadError, Offset, StreamMetadata, StreamName, WriteOptions, Written,
};
use weir_storage::command::{self, Release, Retain, RetainSource, unconditional};
use weir_storage::{Reference, ResolvedOrigin, Retained};

use super::Forks;
use crate::base::limits::{NEAR_BYTES, NEAR_SUB_OFFSET, RELEASE_WAIT};
use crate::replication::group::Group;

const SOURCE_CHANGED: Fault = FaultReason::SourceChanged.fault();

impl Forks {
    /// Creates a fork, or confirms that it exists.
    pub(crate) async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
        request: &ForkRequest,
    ) -> Result<Written<Created>, CreateError> {
        let mut deadline = crate::replication::replicas::RerouteDeadline::default();
        loop {
            match self.create_once(client, name, create.clone(), options, request).await {
                // A split that this node's routing table lacks has put the fork and its source into different groups.
                Err(CreateError::Fault(fault)) if FaultReason::SourceMoved.caused(&fault) => {
                    self.router.await_table(&mut deadline).await?
                }
                result => return result,
            }
        }
    }

    async fn create_once(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
        request: &ForkRequest,
    ) -> Result<Written<Created>, CreateError> {
        if self.router.group(name)?.id() == self.router.group(&request.source)?.id() {
            return self
                .create_in_source_group(client, name, create, options, request)
                .await;
        }
        if self.is_taken(client, name).await? {
            match self
                .create_with_origin(client, name, create.clone(), options, ResolvedOrigin::Existing)
                .await
            {
                // The stream was deleted meanwhile.
                Err(CreateError::Elsewhere) => {}
                response => return response,
            }
        }
        #[cfg(any(test, feature = "mutants"))]
        if weir_mutant::is(weir_mutant::Mutant::ForkBeforeRetain) {
            return self.create_before_retain(client, name, create, options, request).await;
        }
        // Before the retain, so that a snapshot that is appended meanwhile does not hide the one before.
        let snapshot = self.snapshot_of(client, &request.source).await?;
        let (fork_id, _) = uuid::Uuid::new_v4().as_u64_pair();
        let (retained, earliest) = self.retain(client, name, &create, request, fork_id).await?;
        let reference = retained.reference.clone();
        let snapshot = snapshot
            .filter(|(id, _)| *id == reference.source_id)
            .map(|(_, offset)| offset);
        let mut fork = command::Create::new(name.clone(), create);
        fork.origin = Some(ResolvedOrigin::Retained(retained));
        fork.window.earliest = earliest;
        fork.inherited_snapshot = snapshot;
        let result = self
            .router
            .create(client, name, fork, options)
            .await
            .map_err(unconditional);
        if created_nothing(&result) {
            // The client need not wait any longer. The background task releases what is left.
            let _ = tokio::time::timeout(RELEASE_WAIT, self.release(client, reference)).await;
        }
        result
    }

    /// Creates a fork in the group of its source. If that group cannot find the boundary, finds it by reading.
    async fn create_in_source_group(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
        request: &ForkRequest,
    ) -> Result<Written<Created>, CreateError> {
        // An existing fork is recognized by its request alone, without a boundary.
        if !self.is_far(client, &create, request).await? || self.is_taken(client, name).await? {
            let fork = command::Create::new(name.clone(), create.clone());
            match self
                .router
                .create(client, name, fork, options)
                .await
                .map_err(unconditional)
            {
                Err(CreateError::Elsewhere) => {}
                response => return response,
            }
        }
        let boundary = self.boundary(client, request).await?;
        match self
            .create_with_origin(client, name, create, options, ResolvedOrigin::Boundary(boundary))
            .await
        {
            Err(CreateError::Elsewhere) => Err(SOURCE_CHANGED.into()),
            response => response,
        }
    }

    /// A stream's id and snapshot, if it has one.
    async fn snapshot_of(&self, client: &Client, name: &StreamName) -> Result<Option<(u64, Offset)>, Fault> {
        match self.head(client, name).await {
            Ok(stream) => Ok(stream.snapshot.map(|snapshot| (stream.incarnation.id, snapshot))),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(None),
            Err(HeadError::Fault(fault)) => Err(fault),
        }
    }

    /// Whether the name is in use, also by a deleted stream that is kept for its forks.
    async fn is_taken(&self, client: &Client, name: &StreamName) -> Result<bool, Fault> {
        match self.head(client, name).await {
            Ok(_) | Err(HeadError::Gone) => Ok(true),
            Err(HeadError::NotFound) => Ok(false),
            Err(HeadError::Fault(fault)) => Err(fault),
        }
    }

    /// Whether the boundary may be so far away that it is found by reading, before the fork is proposed. Otherwise, every
    /// replica would go through the messages while it applies the fork, and hold up other writes.
    pub(super) async fn is_far(&self, client: &Client, create: &Create, request: &ForkRequest) -> Result<bool, Fault> {
        let (Some(anchor), 1..) = (request.offset, request.sub_offset) else {
            return Ok(false);
        };
        if request.sub_offset > NEAR_SUB_OFFSET {
            return Ok(true);
        }
        let differs = |stored: &ContentType| {
            create
                .content_type
                .as_ref()
                .is_some_and(|given| !given.same_media_type(stored))
        };
        match self.head(client, &request.source).await {
            // The state machine refuses that before it looks at any offset.
            Ok(source) if differs(&source.content_type) => Ok(false),
            Ok(source) => Ok(source.next_offset.position().saturating_sub(anchor.position()) > NEAR_BYTES),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(false),
            Err(HeadError::Fault(fault)) => Err(fault),
        }
    }

    async fn head(&self, client: &Client, name: &StreamName) -> Result<Described<StreamMetadata>, HeadError> {
        let head = |group: Arc<Group>| async move { group.reader.head(client, name, Consistency::Linearizable).await };
        self.router.on(name, head).await
    }

    /// First step: retains the source for the fork. Also returns the earliest offset that the fork inherits.
    pub(super) async fn retain(
        &self,
        client: &Client,
        name: &StreamName,
        create: &Create,
        request: &ForkRequest,
        fork_id: u64,
    ) -> Result<(Retained, Offset), CreateError> {
        let mut retain = Retain {
            request: request.clone(),
            content_type: create.content_type.clone(),
            lifetime: create.lifetime,
            fork: name.clone(),
            fork_id,
            boundary: None,
        };
        if !self.is_far(client, create, request).await? {
            match self.propose_retain(client, retain.clone()).await {
                Err(CreateError::Elsewhere) => {}
                response => return response,
            }
        }
        retain.boundary = Some(self.boundary(client, request).await?);
        match self.propose_retain(client, retain).await {
            Err(CreateError::Elsewhere) => Err(SOURCE_CHANGED.into()),
            response => response,
        }
    }

    async fn propose_retain(&self, client: &Client, retain: Retain) -> Result<(Retained, Offset), CreateError> {
        let source = retain.request.source.clone();
        // The fork's group checks the time limit, by its own clock.
        let fork_time = Some(self.router.group(&retain.fork)?.reader.ask_steady(client).await?);
        match self
            .router
            .propose(client, &source, RetainSource { retain, fork_time })
            .await
        {
            Ok(result) => result,
            // Whether or not the source is retained, the fork was certainly not created.
            Err(Fault::OutcomeUnknown) => Err(FaultReason::SourceUnavailable.fault().into()),
            Err(fault) => Err(fault.into()),
        }
    }

    /// Second step: creates the fork.
    pub(super) async fn create_with_origin(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
        origin: ResolvedOrigin,
    ) -> Result<Written<Created>, CreateError> {
        let mut fork = command::Create::new(name.clone(), create);
        fork.origin = Some(origin);
        self.router
            .create(client, name, fork, options)
            .await
            .map_err(unconditional)
    }

    /// Last step, if no fork was created or the fork is gone: releases the source.
    pub(super) async fn release(&self, client: &Client, reference: Reference) -> Result<(), Fault> {
        let source = reference.source.clone();
        self.router.propose(client, &source, Release(reference)).await
    }
}

/// Whether a create has certainly created nothing, and never will.
fn created_nothing(result: &Result<Written<Created>, CreateError>) -> bool {
    match result {
        Ok(created) => created.result.status == CreateStreamResult::AlreadyExists,
        Err(CreateError::Fault(Fault::OutcomeUnknown | Fault::Storage(_))) => false,
        Err(_) => true,
    }
}
