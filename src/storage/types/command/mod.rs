//! Commands, their replies, and batches of them.
//!
//! A backend passes a [`Batch`] on to the rules. Only Weir's own crates make commands: the rules trust them, as the front end has
//! checked their messages and offsets, and a node runs their sweeps. Programs use the methods of [`crate::contract::Storage`].
//!
//! Each [`Operation`] is a struct with its options as fields, and has a result of its own type. A [`Batch`] holds operations of
//! any kind as [`Command`]s, and returns a [`Reply`] for each, which [`Operation::output`] turns into that result.
//!
//! | file | contents |
//! |---|---|
//! | `streams` | the operations of any store |
//! | `groups` | the operations that only a cluster needs |
//! | `reply` | refusals, and the replies to conditional writes |
//! | `batch` | commands that are applied together |

mod batch;
mod groups;
mod reply;
mod streams;

use weir_protocol::import::Imported;
use weir_protocol::{
    AppendError, Appended, CreateError, Created, DeleteError, Fault, Offset, Precondition, TrimError, WriteError,
    WriteResult,
};

pub use self::batch::{Applied, Batch, Change};
pub use self::groups::{Acknowledge, Attach, Detach, Install, Probe, Release, Retain, RetainSource};
pub use self::reply::{Refusal, Target, WriteReply, unconditional};
pub use self::streams::Expired;
pub use self::streams::{Append, CancelImport, Create, Delete, Expire, Import, Touch, Trim, Upgrade};
use crate::types::reference::{Probed, Retained};
use crate::types::{retention, split, tier};

/// One kind of command.
pub trait Operation: Into<Command> {
    /// Its result.
    type Output;

    /// Converts the reply to this operation, or the fault that has prevented one.
    fn output(reply: Result<Reply, Fault>) -> Self::Output;
}

/// Defines [`Command`], [`Reply`] and each [`Operation`] from one table, so that they cannot disagree.
macro_rules! operations {
    (
        writes { $($write:ident -> $value:ty, $error:ty;)+ }
        others { $($other:ident($operation:ty) -> $reply:ty;)+ }
    ) => {
        /// Any [`Operation`]; `into()` makes one.
        #[derive(Debug, Clone)]
        pub enum Command {
            // Boxed, as a command is moved many times between a request and the store.
            $(#[doc = concat!("See [`", stringify!($write), "`].")] $write(Box<$write>),)+
            $(#[doc = concat!("See [`", stringify!($operation), "`].")] $other(Box<$operation>),)+
        }

        /// The reply to a [`Command`]; [`Operation::output`] reads it.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Reply {
            $(#[doc = concat!("To [`Command::", stringify!($write), "`].")] $write(WriteReply<$value, $error>),)+
            $(#[doc = concat!("To [`Command::", stringify!($other), "`].")] $other($reply),)+
            /// The command was not run.
            Refused(Refusal),
        }

        $(
            impl From<$write> for Command {
                #[inline]
                fn from(operation: $write) -> Self {
                    Self::$write(Box::new(operation))
                }
            }

            impl Operation for $write {
                type Output = WriteResult<$value, $error>;

                #[inline]
                fn output(reply: Result<Reply, Fault>) -> Self::Output {
                    match reply {
                        Ok(Reply::$write(write)) => write.into_result(),
                        Ok(Reply::Refused(Refusal::Unmet(unmet))) => Err(WriteError::Unmet(unmet)),
                        failed => Err(WriteError::Failed(reply::fault_of(failed).into())),
                    }
                }
            }
        )+

        $(
            impl From<$operation> for Command {
                fn from(operation: $operation) -> Self {
                    Self::$other(Box::new(operation))
                }
            }

            impl Operation for $operation {
                type Output = Result<$reply, Fault>;

                fn output(reply: Result<Reply, Fault>) -> Self::Output {
                    match reply {
                        Ok(Reply::$other(value)) => Ok(value),
                        failed => Err(reply::fault_of(failed)),
                    }
                }
            }
        )+
    };
}

operations! {
    writes {
        Create -> Created, CreateError;
        Append -> Appended, AppendError;
        Delete -> (), DeleteError;
        Trim -> Offset, TrimError;
        Import -> Imported, CreateError;
    }
    others {
        CancelImport(CancelImport) -> Result<(), CreateError>;
        Touch(Touch) -> ();
        Expire(Expire) -> Expired;
        Upgrade(Upgrade) -> ();
        Retain(RetainSource) -> Result<(Retained, Offset), CreateError>;
        Release(Release) -> ();
        Acknowledge(Acknowledge) -> ();
        Probe(Probe) -> Probed;
        Attach(Attach) -> bool;
        Detach(Detach) -> ();
        Subscription(weir_subscription::Command) -> weir_subscription::Reply;
        Retention(retention::Command) -> bool;
        Install(Install) -> bool;
        Tier(tier::Command) -> ();
        Bucket(tier::Update) -> ();
        Split(split::Command) -> ();
    }
}

impl Command {
    /// The field `precondition`, if the operation has one.
    #[inline]
    pub fn precondition_mut(&mut self) -> Option<&mut Option<Precondition>> {
        match self {
            Self::Create(create) => Some(&mut create.precondition),
            Self::Append(append) => Some(&mut append.precondition),
            Self::Delete(delete) => Some(&mut delete.precondition),
            Self::Trim(trim) => Some(&mut trim.precondition),
            Self::Import(_) | Self::CancelImport(_) | Self::Touch(_) | Self::Expire(_) | Self::Upgrade(_) => None,
            Self::Retain(_) | Self::Release(_) | Self::Acknowledge(_) | Self::Probe(_) => None,
            Self::Attach(_) | Self::Detach(_) | Self::Subscription(_) | Self::Retention(_) | Self::Install(_) => None,
            Self::Tier(_) | Self::Bucket(_) | Self::Split(_) => None,
        }
    }
}
