//! What is wrong with a write, whatever is stored. The front end and the library both check this before the rules see it.

use thiserror::Error;

use crate::error::AppendError;
use crate::json::{self, JsonError};
use crate::lifetime::LifetimeError;
use crate::producer::ProducerHeadersError;
use crate::{Append, ContentType, Create, ForkRequest, Lifetime, Offset, Payload, StreamMetadata};

/// A mistake of the caller.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidWrite {
    /// An append has no message, and does not close its stream.
    #[error("an append must have a message, unless it closes its stream")]
    Empty,
    /// A fork has a sub-offset, but no offset.
    #[error("a fork with a sub-offset needs an offset")]
    SubOffsetWithoutOffset,
    /// See [`LifetimeError`].
    #[error("a stream must expire before the year 10000")]
    Lifetime(LifetimeError),
    /// See [`ProducerHeadersError`].
    #[error("a producer needs an id of 1 to 256 bytes, and numbers below 2^53")]
    Producer(ProducerHeadersError),
    /// See [`JsonError`].
    #[error("each message of a JSON stream must be one JSON value: {0}")]
    Json(JsonError),
}

impl Append {
    /// Fails unless it has a message, or closes its stream. A keep-alive needs neither.
    pub fn check_content(&self) -> Result<(), InvalidWrite> {
        if self.payload.is_empty() && !self.close {
            Err(InvalidWrite::Empty)
        } else {
            Ok(())
        }
    }
}

impl Create {
    /// Checks its lifetime and its origin.
    pub fn check(&self) -> Result<(), InvalidWrite> {
        if matches!(self.lifetime, Lifetime::ExpiresAt(at) if !at.fits_rfc3339()) {
            return Err(InvalidWrite::Lifetime(LifetimeError::ExpiresAt));
        }
        let check_fork = |fork: &ForkRequest| check_fork_offsets(fork.offset, fork.sub_offset);
        self.fork.as_ref().map_or(Ok(()), check_fork)
    }
}

/// Fails for a sub-offset without an offset.
pub fn check_fork_offsets(offset: Option<Offset>, sub_offset: u64) -> Result<(), InvalidWrite> {
    if sub_offset > 0 && offset.is_none() {
        Err(InvalidWrite::SubOffsetWithoutOffset)
    } else {
        Ok(())
    }
}

/// The messages as a stream of this type stores them. The rules take a payload as it is, and readers could not parse a JSON stream
/// after a wrong one.
pub fn framed(content_type: Option<&ContentType>, payload: &Payload) -> Result<Payload, InvalidWrite> {
    if content_type.is_some_and(ContentType::is_json) {
        json::frame(payload).map_err(InvalidWrite::Json)
    } else {
        Ok(payload.clone())
    }
}

/// The error that comes before that of an invalid body (protocol section 5.2), if the stream has one for this append.
#[must_use]
pub fn prior_failure(stream: &StreamMetadata, content_type: Option<&ContentType>) -> Option<AppendError> {
    if stream.closed {
        let next_offset = stream.next_offset;
        return Some(AppendError::Closed { next_offset });
    }
    let is_mismatch = content_type.is_some_and(|given| !given.same_media_type(&stream.content_type));
    is_mismatch.then(|| AppendError::ContentTypeMismatch(stream.content_type.clone()))
}
