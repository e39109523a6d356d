//! The bodies of the provided methods of [`Storage`].

use weir_protocol::{
    AppendError, Appended, CreateError, Created, DeleteError, Fault, HeadError, StreamFault, StreamMetadata,
};

use crate::compat::op::{Batch, Command, Op, Outcome};
use crate::compat::storage::Storage;
use crate::contract::expire_in_steps;
use crate::types::command::Expired;
use crate::types::error::StorageError;
use crate::types::moment::Moment;

pub(crate) fn created(outcome: Result<Outcome, StorageError>) -> Result<Created, CreateError> {
    match outcome {
        Ok(Outcome::Create(result)) => result,
        other => Err(unexpected(other).into()),
    }
}

pub(crate) fn appended(outcome: Result<Outcome, StorageError>) -> Result<Appended, AppendError> {
    match outcome {
        Ok(Outcome::Append(result)) => result,
        other => Err(unexpected(other).into()),
    }
}

pub(crate) fn deleted(outcome: Result<Outcome, StorageError>) -> Result<(), DeleteError> {
    match outcome {
        Ok(Outcome::Delete(result)) => result,
        other => Err(unexpected(other).into()),
    }
}

pub(crate) fn unexpected(outcome: Result<Outcome, StorageError>) -> Fault {
    match outcome {
        Ok(outcome) => Fault::Storage(format!("unexpected outcome of a command: {outcome:?}")),
        Err(error) => error.into(),
    }
}

pub(crate) fn exists(head: Result<StreamMetadata, HeadError>) -> Result<bool, Fault> {
    match head {
        Ok(_) => Ok(true),
        Err(HeadError::NotFound | HeadError::Gone) => Ok(false),
        Err(HeadError::Fault(fault)) => Err(fault),
    }
}

pub(crate) fn expire_all(storage: &(impl Storage + ?Sized), at: Moment) -> Result<usize, StorageError> {
    expire_in_steps(|limit| match storage.apply_one(Op::Expire { cutoff: at, limit }, at)? {
        Outcome::Expire(expired) => Ok(expired),
        _ => Ok(Expired::default()),
    })
}

pub(crate) fn apply_one(storage: &(impl Storage + ?Sized), op: Op, at: Moment) -> Result<Outcome, StorageError> {
    let batch = Batch {
        commands: vec![Command { at, op }],
        applied: None,
        durable: true,
    };
    let outcome = storage.apply(batch)?.outcomes.pop();
    outcome.ok_or_else(|| StorageError::Failed("a command had no outcome".to_owned()))
}

impl From<StorageError> for Fault {
    fn from(error: StorageError) -> Self {
        StreamFault::from(error).into()
    }
}
