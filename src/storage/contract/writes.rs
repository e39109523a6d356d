//! Turns each write of [`Storage`] into a command.
//!
//! A program gets what a client of an upgraded node gets: its input is checked first, and the newest rules apply.

use weir_protocol::{
    Append, AppendFailure, Appended, ContentType, Create, CreateFailure, Created, DeleteFailure, ForkRequest, Lifetime,
    Payload, ProducerHeaders, StreamFault, StreamName, StreamSeq, WriteResult, json,
};

use super::Storage;
use crate::types::command::{self, Batch, Command, Expired, Operation, Reply, unconditional};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::version::RulesVersion;

/// How many streams one command of [`expire_in_steps`] examines.
const EXPIRED_PER_COMMAND: usize = 1000;

/// What a stream is created with. With the default, a fork has its source's type and lifetime.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StreamConfig {
    /// The type of its messages.
    pub content_type: Option<ContentType>,
    /// When it expires.
    pub lifetime: Lifetime,
    /// Whether it is closed from the start.
    pub closed: bool,
}

impl StreamConfig {
    /// An open stream without a lifetime of its own. It expires only if it is the fork of one that does.
    #[must_use]
    pub fn new(content_type: ContentType) -> Self {
        Self {
            content_type: Some(content_type),
            ..Self::default()
        }
    }

    pub(super) fn into_create(self, payload: Payload, fork: Option<ForkRequest>) -> Create {
        Create {
            content_type: self.content_type,
            lifetime: self.lifetime,
            payload,
            closed: self.closed,
            fork,
        }
    }
}

/// The messages of one append.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Messages {
    /// Must match the stream's.
    pub content_type: ContentType,
    /// The messages. Those of a JSON stream must come from [`weir_protocol::json`].
    pub payload: Payload,
    /// Must be greater than the last one that the stream has accepted.
    pub stream_seq: Option<StreamSeq>,
    /// Whether the stream is closed after them.
    pub close: bool,
}

impl Messages {
    /// Messages that leave the stream open.
    #[must_use]
    pub fn new(content_type: ContentType, payload: Payload) -> Self {
        Self {
            content_type,
            payload,
            stream_seq: None,
            close: false,
        }
    }

    pub(super) fn into_append(self, producer: Option<ProducerHeaders>) -> Append {
        Append {
            content_type: Some(self.content_type),
            payload: self.payload,
            close: self.close,
            stream_seq: self.stream_seq,
            producer,
        }
    }
}

pub(super) fn create(
    storage: &(impl Storage + ?Sized),
    name: &StreamName,
    create: Create,
    at: Moment,
) -> Result<Created, CreateFailure> {
    check_framing(create.content_type.as_ref(), &create.payload)?;
    write(storage, command::Create::new(name.clone(), create), at)
}

pub(super) fn append(
    storage: &(impl Storage + ?Sized),
    name: &StreamName,
    append: Append,
    at: Moment,
) -> Result<Appended, AppendFailure> {
    check_framing(append.content_type.as_ref(), &append.payload)?;
    if let Some(producer) = &append.producer {
        // Its fields are public, and the stored forms rely on its limits.
        producer
            .check()
            .map_err(|error| StreamFault::Storage(error.to_string()))?;
    }
    write(storage, command::Append::new(name.clone(), append), at)
}

/// The rules take a payload as it is, and readers could not parse a JSON stream after a wrong one.
fn check_framing(content_type: Option<&ContentType>, payload: &Payload) -> Result<(), StreamFault> {
    if payload.is_empty() || !content_type.is_some_and(ContentType::is_json) {
        return Ok(());
    }
    let array = json::array(vec![payload.bytes().clone()]).concat();
    if json::split(&array.into()).is_ok_and(|split| split == *payload) {
        return Ok(());
    }
    let cause = "the messages of a JSON stream must come from weir_protocol::json::split";
    Err(StreamFault::Storage(cause.to_owned()))
}

pub(super) fn delete(storage: &(impl Storage + ?Sized), name: &StreamName, at: Moment) -> Result<(), DeleteFailure> {
    write(storage, command::Delete::new(name.clone()), at)
}

pub(super) fn expire(storage: &(impl Storage + ?Sized), at: Moment) -> Result<usize, StorageError> {
    expire_in_steps(|limit| match apply(storage, command::Expire::new(at, limit), at)? {
        Reply::Expire(expired) => Ok(expired),
        // A split has paused expiry.
        _ => Ok(Expired::default()),
    })
}

/// Repeats `step`, which examines up to so many streams, until none is left. Returns how many it has removed.
pub(crate) fn expire_in_steps(step: impl Fn(usize) -> Result<Expired, StorageError>) -> Result<usize, StorageError> {
    let mut removed = 0;
    loop {
        let expired = step(EXPIRED_PER_COMMAND)?;
        removed += expired.removed;
        if !expired.more {
            return Ok(removed);
        }
    }
}

fn write<T, E: From<StreamFault>, O>(storage: &(impl Storage + ?Sized), operation: O, at: Moment) -> Result<T, E>
where
    O: Operation<Output = WriteResult<T, E>>,
{
    let reply = apply(storage, operation, at).map_err(StreamFault::from);
    Ok(O::output(reply).map_err(unconditional)?.result)
}

fn apply(storage: &(impl Storage + ?Sized), operation: impl Operation, at: Moment) -> Result<Reply, StorageError> {
    // Earlier rules exist for replicas that must agree with earlier releases, and they have those releases' faults.
    let upgrade = Command::from(command::Upgrade::new(RulesVersion::NEWEST));
    let mut batch = Batch::of([upgrade, operation.into()], at);
    batch.durable = true;
    let reply = storage.apply(batch)?.replies.pop();
    reply.ok_or_else(|| StorageError::Failed("a command had no reply".to_owned()))
}
