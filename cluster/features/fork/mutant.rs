//! A planted bug: the two steps in the wrong order. Between them, nothing retains the source for the fork.

use weir_budget::Client;
use weir_protocol::{
    Consistency, Create, CreateError, Created, ForkRequest, HeadError, Lifetime, StreamName, WriteOptions, Written,
};
use weir_storage::command::{self, unconditional};
use weir_storage::{Boundary, Reference, ResolvedOrigin, Retained};

use super::Forks;

impl Forks {
    /// Creates the fork from the source's current state, and retains the source only after that.
    pub(super) async fn create_before_retain(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
        request: &ForkRequest,
    ) -> Result<Written<Created>, CreateError> {
        let source = self.router.group(&request.source)?;
        let head = source
            .reader
            .head(client, &request.source, Consistency::Linearizable)
            .await;
        let head = head.map_err(|error| match error {
            HeadError::NotFound => CreateError::SourceNotFound,
            HeadError::Gone => CreateError::SourceGone,
            HeadError::Fault(fault) => fault.into(),
        })?;
        let request = ForkRequest {
            offset: Some(request.offset.unwrap_or(head.next_offset)),
            ..request.clone()
        };
        let Boundary { source_id, base } = self.boundary(client, &request).await?;
        let (fork_id, _) = uuid::Uuid::new_v4().as_u64_pair();
        let retained = Retained {
            history: weir_protocol::History::default(),
            snapshot_bytes: 0,
            reference: Reference {
                fork_id,
                retained_at: self.router.group(name)?.reader.ask_steady(client).await?,
                source: request.source.clone(),
                source_id,
                fork: name.clone(),
            },
            base,
            content_type: head.content_type.clone(),
            lifetime: head.lifetime.inherited_by_fork(create.lifetime),
            inherited_lifetime: create.lifetime == Lifetime::Forever,
            depth: 0,
        };
        let mut fork = command::Create::new(name.clone(), create.clone());
        fork.origin = Some(ResolvedOrigin::Retained(retained));
        fork.window.earliest = head.window.earliest;
        let created = self
            .router
            .create(client, name, fork, options)
            .await
            .map_err(unconditional)?;
        // The fork exists, whatever happened to its source.
        let _ = self.retain(client, name, &create, &request, fork_id).await;
        Ok(created)
    }
}
