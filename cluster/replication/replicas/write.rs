//! Proposes a client's write with its options.

use weir_budget::Client;
use weir_protocol::{
    Append, AppendError, Appended, CreateError, Created, Precondition, StreamName, WriteOptions, WriteResult, slot,
};
use weir_storage::command::{self, Command, Create, Operation};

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
        if let Some(field) = command.precondition_mut() {
            // Even one that always holds is sent, as only then the reply has the stream's incarnation.
            *field = Some(precondition);
        }
        if let Command::Append(append) = &mut command {
            append.epoch = self.context().standing.epoch();
        }
        let slot = slot::of_name(name.as_str());
        async move { O::output(self.reply_to(client, slot, &command).await) }
    }

    pub(crate) fn append(
        &self,
        client: &Client,
        name: &StreamName,
        append: Append,
        options: WriteOptions,
    ) -> impl Future<Output = WriteResult<Appended, AppendError>> {
        let mut append = command::Append::new(name.clone(), append);
        append.is_snapshot = options.is_snapshot;
        self.write(client, name, append, options.precondition)
    }

    /// Proposes a create or a fork.
    pub(crate) fn create(
        &self,
        client: &Client,
        name: &StreamName,
        mut create: Create,
        options: WriteOptions,
    ) -> impl Future<Output = WriteResult<Created, CreateError>> {
        create.window.retention = options.retention;
        create.writer_timeout = options.writer_timeout;
        create.start_timeout = options.start_timeout;
        self.write(client, name, create, options.precondition)
    }
}
