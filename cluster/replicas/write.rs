//! Proposes a client's write with its options.

use weir_budget::Client;
use weir_protocol::service::WriteOptions;
use weir_protocol::{CreateFailure, Created, Feature, Precondition, StreamName, WriteError, WriteResult, slot};
use weir_storage::command::{Command, Create, Operation};

use super::Router;

impl Router {
    /// Proposes a write to the group of `name`. Not an `async fn`, whose future would hold the operation.
    pub(crate) fn write<T, E, O: Operation<Output = WriteResult<T, E>>>(
        &self,
        client: &Client,
        name: &StreamName,
        operation: O,
        precondition: Precondition,
    ) -> impl Future<Output = WriteResult<T, E>> {
        let mut command: Command = operation.into();
        let supported = match command.precondition_mut() {
            // Even one that always holds is sent, as only then the reply has the stream's incarnation.
            Some(field) if self.context().has(Feature::Preconditions) => {
                *field = Some(precondition);
                Ok(())
            }
            Some(_) | None => precondition.require_none(),
        };
        let slot = slot::of_name(name.as_str());
        async move {
            supported.map_err(WriteError::Unmet)?;
            O::output(self.reply_to(client, slot, &command).await)
        }
    }

    /// Proposes a create or a fork. The cluster version must have the features of its options.
    pub(crate) fn create(
        &self,
        client: &Client,
        name: &StreamName,
        mut create: Create,
        options: WriteOptions,
    ) -> impl Future<Output = WriteResult<Created, CreateFailure>> {
        create.window.retention = options.retention;
        create.writer_timeout = options.writer_timeout;
        create.start_timeout = options.start_timeout;
        self.write(client, name, create, options.precondition)
    }
}
