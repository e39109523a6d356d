//! Refusals, and the replies to conditional writes.

use weir_protocol::error::Lack;
use weir_protocol::{Fault, Incarnation, Unmet, WriteError, WriteResult, Written};

use super::Reply;
use crate::types::split::WRONG_GROUP;

/// Why a command was not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The group does not own the slot, or has paused such commands for a split.
    WrongGroup,
    /// The rules in force lack the operation, or one of its options.
    Unsupported,
    /// The precondition does not hold.
    Unmet(Unmet),
}

impl From<Unmet> for Refusal {
    fn from(unmet: Unmet) -> Self {
        match unmet {
            Unmet::Unsupported => Self::Unsupported,
            Unmet::Incarnation(_) | Unmet::Tail(_) => Self::Unmet(unmet),
        }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::WrongGroup => WRONG_GROUP,
            Refusal::Unsupported => Self::Unsupported(Lack::Rules),
            Refusal::Unmet(unmet) => Self::Storage(format!("an unconditional write was refused: {unmet}")),
        }
    }
}

/// The reply to a write that was run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteReply<T, E> {
    /// The operation's own result.
    pub result: Result<T, E>,
    /// The stream that it was run on.
    pub target: Target,
}

impl<T, E> WriteReply<T, E> {
    pub(super) fn into_result(self) -> WriteResult<T, E> {
        let incarnation = match self.target {
            Target::Unchecked => None,
            Target::Checked(incarnation) => incarnation,
        };
        let result = self.result?;
        Ok(Written { result, incarnation })
    }
}

/// What a write reports of its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Nothing, as no precondition was checked.
    Unchecked,
    /// Its incarnation, if it exists and the rules have preconditions.
    Checked(Option<Incarnation>),
}

impl Target {
    /// The reply to a write to this stream.
    pub fn reply<T, E>(self, result: Result<T, E>) -> WriteReply<T, E> {
        WriteReply { result, target: self }
    }
}

/// The error of a write without a precondition.
pub fn unconditional<E: From<Fault>>(error: WriteError<E>) -> E {
    match error {
        WriteError::Failed(error) => error,
        WriteError::Unmet(unmet) => Fault::from(Refusal::from(unmet)).into(),
    }
}

/// Why an operation has no reply of its own.
#[cold]
pub(super) fn fault_of(failed: Result<Reply, Fault>) -> Fault {
    match failed {
        Err(fault) => fault,
        Ok(Reply::Refused(refusal)) => refusal.into(),
        Ok(reply) => Fault::Storage(format!("the reply belongs to another command: {reply:?}")),
    }
}
