//! Commands that are applied together.

use bytes::Bytes;
use weir_protocol::{StreamName, TailEvent};

use super::{Command, Reply};
use crate::types::moment::Moment;
use crate::types::size_limits::Allowance;

/// Commands that are applied in order, in one transaction.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    /// The commands, each with its time. Within one store the steady clock should not run backwards. If it does, no stream's TTL
    /// gets shorter.
    pub commands: Vec<(Moment, Command)>,
    /// The position up to which the replicated log was applied, which is stored with the changes. A batch that has it is always
    /// committed.
    pub applied: Option<Bytes>,
    /// Whether the batch must survive a power loss once it is applied. Otherwise the next durable batch or checkpoint makes it
    /// durable, and a crash before that undoes it together with all later batches.
    pub durable: bool,
    /// Whether readers may see the first commands before the last, so that the batch's changes need not fit into memory at once.
    /// Checkpoints and exports still have all of it or nothing.
    pub is_divisible: bool,
    /// Set by [`Limited`](crate::backends::Limited).
    pub room: Option<Allowance>,
}

impl Batch {
    /// Commands that happen at the same time. The batch is not durable.
    pub fn of(commands: impl IntoIterator<Item = impl Into<Command>>, at: Moment) -> Self {
        Self {
            commands: commands.into_iter().map(|command| (at, command.into())).collect(),
            ..Self::default()
        }
    }
}

/// The result of a batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// One per command, in order.
    pub replies: Vec<Reply>,
    /// Events for the streams' subscribers, in order.
    pub changes: Vec<Change>,
    /// Whether the batch queued work for subscriptions.
    pub has_work: bool,
    /// What is left of [`Batch::room`].
    pub room: Option<Allowance>,
}

/// A stream has a new tail, or is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The stream.
    pub name: StreamName,
    /// What happened.
    pub event: TailEvent,
}
