//! The released commands, batches and outcomes.

use bytes::Bytes;
use weir_protocol::{
    Append, AppendError, Appended, Create, CreateError, Created, DeleteError, Offset, Precondition, StreamName,
    TrimError, Unmet, Window, Written,
};

use crate::compat::texts::WRONG_GROUP;
use crate::types::command::{Change, Expired, Retain};
use crate::types::moment::Moment;
use crate::types::reference::{Probed, Reference, ResolvedOrigin, Retained};
use crate::types::version::RulesVersion;

/// Commands that are applied in order, in one transaction.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    /// The commands.
    pub commands: Vec<Command>,
    /// Stored with the changes and returned by [`crate::Storage::applied`]: the position up to which the replicated log was
    /// applied. A batch that has it is always committed.
    pub applied: Option<Bytes>,
    /// Whether the batch must survive a power loss once [`crate::Storage::apply`] returns. Otherwise the next durable batch
    /// or checkpoint makes it durable, and a crash before that undoes it together with all later batches.
    pub durable: bool,
}

/// One operation, with the time at which it happens.
#[derive(Debug, Clone)]
pub struct Command {
    /// The command's time. Within one store the steady clock should not run backwards. If it does, no stream's TTL gets
    /// shorter.
    pub at: Moment,
    /// The operation.
    pub op: Op,
}

/// An operation.
#[derive(Debug, Clone)]
pub enum Op {
    /// Create a stream or a fork.
    Create(StreamName, Create),
    /// Create a fork that was partly resolved already, because its source, or the source's bytes, are in another group.
    /// Only the redb backend persists what this, [`Op::Retain`] and [`Op::Release`] change; the others serve a single
    /// group.
    Fork(StreamName, Create, ResolvedOrigin),
    /// Append, close, or both.
    Append(StreamName, Append),
    /// Delete a stream.
    Delete(StreamName),
    /// Renew a stream's TTL after a read.
    Touch(StreamName),
    /// Remove up to `limit` streams whose deadline is at or before `cutoff`.
    Expire {
        /// Streams with a later deadline stay.
        cutoff: Moment,
        /// How many index entries are examined at most.
        limit: usize,
    },
    /// Keep a source for a fork in another group.
    Retain(Retain),
    /// Drop this reference, as its fork was removed or never created. The source is no longer kept for it.
    Release(Reference),
    /// Remove an entry from this group's outbox, as the other group applied the release.
    Acknowledge {
        /// The reference's fork id.
        fork_id: u64,
    },
    /// Check whether this reference's fork exists, or can still be created. Changes nothing. It is a command so that its
    /// time lies after every earlier create and before every later one.
    Probe(Reference),
    /// A command for subscriptions. All backends store them.
    Subscription(weir_subscription::Command),
    /// Apply what follows by the rules of this version. Never goes back to an earlier one.
    Upgrade(RulesVersion),
    /// Apply a create, fork, append, trim or delete if the precondition holds, and report the stream's incarnation.
    If(Precondition, Box<Op>),
    /// Drop the messages before an offset. In a JSON stream, the caller must have verified that a message begins there.
    Trim(StreamName, Offset),
    /// Apply a create or fork, and give the stream these limits. The earliest offset counts only for a fork whose source is in
    /// another group: see [`Outcome::RetainTrimmed`].
    Windowed(Window, Box<Op>),
    /// Install or enforce policies and limits.
    Retention(crate::features::retention::Command),
    /// Change which payload is in the cold tier. Only the redb backend has one.
    Tier(Box<crate::features::tier::Command>),
}

impl Op {
    /// Whether it needs [`weir_protocol::Feature::Retention`]. Earlier rules refuse it with [`Unmet::Unsupported`].
    #[must_use]
    pub fn needs_retention(&self) -> bool {
        match self {
            Self::If(_, op) => op.needs_retention(),
            op => matches!(
                op,
                Self::Trim(..) | Self::Windowed(..) | Self::Retention(_) | Self::Tier(_)
            ),
        }
    }

    /// This create or fork with a window. The default one leaves it valid under all rules.
    #[must_use]
    pub fn with_window(self, window: Window) -> Self {
        if window == Window::default() {
            self
        } else {
            Self::Windowed(window, Box::new(self))
        }
    }
}

/// The outcome of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Of [`Op::Create`] and [`Op::Fork`].
    Create(Result<Created, CreateError>),
    /// Of [`Op::Append`].
    Append(Result<Appended, AppendError>),
    /// Of [`Op::Delete`].
    Delete(Result<(), DeleteError>),
    /// Of [`Op::Touch`], which returns nothing.
    Touch,
    /// Of [`Op::Expire`].
    Expire(Expired),
    /// Of [`Op::Retain`], which fails where the create would.
    Retain(Result<Retained, CreateError>),
    /// Of [`Op::Release`].
    Release,
    /// Of [`Op::Acknowledge`].
    Acknowledge,
    /// Of [`Op::Probe`].
    Probe(Probed),
    /// Of [`Op::Subscription`].
    Subscription(weir_subscription::Reply),
    /// Of [`Op::Upgrade`].
    Upgrade,
    /// Of [`Op::If`].
    If(Result<Written<Box<Outcome>>, Unmet>),
    /// Of [`Op::Retain`], if the source is trimmed: also the earliest offset that the fork inherits.
    RetainTrimmed(Retained, Offset),
    /// Of [`Op::Trim`]: the earliest offset.
    Trim(Result<Offset, TrimError>),
    /// Of [`Op::Retention`].
    Retention {
        /// Whether the command's policies replaced the store's.
        installed: bool,
    },
    /// Of [`Op::Tier`].
    Tier,
}

/// The outcome that stands for [`WRONG_GROUP`], whatever the command was.
pub const REFUSED: Outcome = Outcome::Delete(Err(DeleteError::Fault(WRONG_GROUP)));

/// The outcome of a batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// One per command, in order.
    pub outcomes: Vec<Outcome>,
    /// Events for the streams' subscribers, in order.
    pub changes: Vec<Change>,
    /// Whether the batch queued work for subscriptions.
    pub has_work: bool,
}
