//! Proposes a client's write with its precondition, and unpacks the outcome.

use weir_protocol::service::WriteOptions;
use weir_protocol::{
    AppendError, Appended, CreateError, Created, DeleteError, Fault, Feature, Offset, Precondition, StreamName,
    TrimError, Unmet, Window, WriteError, WriteResult, Written, slot,
};
use weir_storage::{ExtendedOp, Op, Outcome};

use super::Router;
use crate::group::unexpected_outcome;

/// This node knows the new cluster version, and the group's leader does not yet.
pub(crate) const SWITCHING: Fault = Fault::Unavailable("the stream's group is switching to a new cluster version");

/// The extensions that wrap a write.
#[derive(Clone, Copy, Default)]
pub(crate) struct Marks {
    /// The first argument of [`ExtendedOp::Snapshot`].
    pub(crate) snapshot: Option<Option<Offset>>,
    pub(crate) writer_timeout: Option<u64>,
    pub(crate) start_timeout: Option<u64>,
}

/// What a fork takes over from a source in another group.
#[derive(Clone, Copy, Default)]
pub(crate) struct Inheritance {
    pub(crate) earliest: Offset,
    pub(crate) snapshot: Option<Offset>,
}

impl Router {
    /// Proposes `op` to the group of `name`. `unpack` selects the operation's kind of outcome. Not an `async fn`, whose
    /// future would hold the command twice.
    pub(crate) fn write<T, E: From<Fault>>(
        &self,
        name: &StreamName,
        op: Op,
        precondition: Precondition,
        unpack: fn(Outcome) -> Result<T, E>,
    ) -> impl Future<Output = WriteResult<T, E>> {
        self.write_marked(name, op, Marks::default(), precondition, unpack)
    }

    /// Proposes a create or a fork with its options.
    pub(crate) fn create(
        &self,
        name: &StreamName,
        op: Op,
        options: WriteOptions,
        inherited: Inheritance,
    ) -> impl Future<Output = WriteResult<Created, CreateError>> {
        let window = Window {
            earliest: inherited.earliest,
            retention: options.retention,
        };
        let marks = Marks {
            snapshot: inherited.snapshot.map(Some),
            writer_timeout: options.writer_timeout,
            start_timeout: options.start_timeout,
        };
        self.write_marked(name, op.with_window(window), marks, options.precondition, created)
    }

    /// Proposes `op` as [`Self::write`] does. The cluster version must have the features of `marks`.
    pub(crate) fn write_marked<T, E: From<Fault>>(
        &self,
        name: &StreamName,
        op: Op,
        marks: Marks,
        precondition: Precondition,
        unpack: fn(Outcome) -> Result<T, E>,
    ) -> impl Future<Output = WriteResult<T, E>> {
        let op = Box::new(op);
        let (mut op, supported) = match marks.snapshot {
            Some(inherited) => (
                ExtendedOp::Snapshot(inherited, Box::new(Op::If(precondition, op))),
                Ok(()),
            ),
            None if self.context().has(Feature::Preconditions) => (ExtendedOp::If(precondition, op), Ok(())),
            None => (ExtendedOp::Basic(op), precondition.require_none()),
        };
        if let Some(seconds) = marks.writer_timeout {
            let create = Box::new(op);
            op = match marks.start_timeout {
                Some(start_seconds) => ExtendedOp::StartTimeout {
                    seconds,
                    start_seconds,
                    create,
                },
                None => ExtendedOp::WriterTimeout(seconds, create),
            };
        }
        let slot = slot::of_name(name.as_str());
        async move {
            supported.map_err(WriteError::Unmet)?;
            written(self.propose_to(slot, &op).await, unpack)
        }
    }

    /// Proposes a step of an import.
    pub(crate) async fn import<T>(
        &self,
        name: &StreamName,
        op: ExtendedOp,
        unpack: fn(Outcome) -> Result<T, CreateError>,
    ) -> WriteResult<T, CreateError> {
        self.context().require(Feature::Imports).map_err(CreateError::from)?;
        let slot = slot::of_name(name.as_str());
        written(self.propose_to(slot, &op).await, unpack)
    }
}

fn written<T, E: From<Fault>>(
    outcome: Result<Outcome, Fault>,
    unpack: fn(Outcome) -> Result<T, E>,
) -> WriteResult<T, E> {
    match outcome.map_err(E::from)? {
        Outcome::If(Ok(written)) => Ok(Written {
            result: unpack(*written.result)?,
            incarnation: written.incarnation,
        }),
        Outcome::If(Err(Unmet::Unsupported)) => Err(E::from(SWITCHING).into()),
        Outcome::If(Err(unmet)) => Err(WriteError::Unmet(unmet)),
        outcome => Ok(Written::unidentified(unpack(outcome)?)),
    }
}

/// The error of a write without a precondition.
pub(crate) fn unconditional<E: From<Fault>>(error: WriteError<E>) -> E {
    match error {
        WriteError::Failed(error) => error,
        WriteError::Unmet(unmet) => unexpected_outcome(&Outcome::If(Err(unmet))).into(),
    }
}

fn created(outcome: Outcome) -> Result<Created, CreateError> {
    match outcome {
        Outcome::Create(result) => result,
        other => Err(unexpected_outcome(&other).into()),
    }
}

pub(crate) fn appended(outcome: Outcome) -> Result<Appended, AppendError> {
    match outcome {
        Outcome::Append(result) => result,
        other => Err(unexpected_outcome(&other).into()),
    }
}

pub(crate) fn trimmed(outcome: Outcome) -> Result<Offset, TrimError> {
    match outcome {
        Outcome::Trim(result) => result,
        other => Err(unexpected_outcome(&other).into()),
    }
}

pub(crate) fn deleted(outcome: Outcome) -> Result<(), DeleteError> {
    match outcome {
        Outcome::Delete(result) => result,
        other => Err(unexpected_outcome(&other).into()),
    }
}
