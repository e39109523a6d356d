//! Idempotent producers (protocol section 5.2.1).

use std::sync::Arc;

use thiserror::Error;

/// The largest epoch and sequence number: 2^53 - 1, the largest integer that JavaScript represents exactly.
pub const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// The longest producer id, in bytes.
pub const MAX_PRODUCER_ID_BYTES: usize = 256;

/// The three producer headers of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerHeaders {
    /// `Producer-Id`: 1 to [`MAX_PRODUCER_ID_BYTES`] bytes.
    pub id: Arc<str>,
    /// `Producer-Epoch`: 0 to [`MAX_SAFE_INTEGER`].
    pub epoch: u64,
    /// `Producer-Seq`: 0 to [`MAX_SAFE_INTEGER`].
    pub seq: u64,
}

/// Why a write's producer headers are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ProducerHeadersError {
    /// Some of the three are missing.
    #[error("Producer-Id, Producer-Epoch and Producer-Seq must be sent together")]
    Incomplete,
    /// The id is empty or too long.
    #[error("Producer-Id must have 1 to {MAX_PRODUCER_ID_BYTES} bytes")]
    Id,
    /// The epoch is not an integer in range.
    #[error("Producer-Epoch must be an integer from 0 to 2^53-1")]
    Epoch,
    /// The sequence number is not an integer in range.
    #[error("Producer-Seq must be an integer from 0 to 2^53-1")]
    Seq,
}

impl ProducerHeaders {
    /// Parses the three headers. `None` if all are absent.
    pub fn parse(
        id: Option<&str>,
        epoch: Option<&str>,
        seq: Option<&str>,
    ) -> Result<Option<Self>, ProducerHeadersError> {
        let (id, epoch, seq) = match (id, epoch, seq) {
            (None, None, None) => return Ok(None),
            (Some(id), Some(epoch), Some(seq)) => (id, epoch, seq),
            _ => return Err(ProducerHeadersError::Incomplete),
        };
        // A number that cannot be read is out of range too.
        let headers = Self {
            id: id.into(),
            epoch: integer(epoch).unwrap_or(u64::MAX),
            seq: integer(seq).unwrap_or(u64::MAX),
        };
        headers.check()?;
        Ok(Some(headers))
    }

    /// Checks the limits of the three values.
    pub fn check(&self) -> Result<(), ProducerHeadersError> {
        if !is_valid_id(&self.id) {
            return Err(ProducerHeadersError::Id);
        }
        within_safe_range(self.epoch).ok_or(ProducerHeadersError::Epoch)?;
        within_safe_range(self.seq).ok_or(ProducerHeadersError::Seq)?;
        Ok(())
    }
}

fn is_valid_id(id: &str) -> bool {
    (1..=MAX_PRODUCER_ID_BYTES).contains(&id.len())
}

fn within_safe_range(value: u64) -> Option<u64> {
    (value <= MAX_SAFE_INTEGER).then_some(value)
}

fn integer(text: &str) -> Option<u64> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

/// A stream's deduplication state for one producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerState {
    /// The highest accepted epoch.
    pub epoch: u64,
    /// The highest accepted sequence number in that epoch.
    pub last_seq: u64,
}

/// How to handle a producer's write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerCheck {
    /// New: append it, and atomically store this state.
    Accept(ProducerState),
    /// Already stored: report success without appending.
    Duplicate(ProducerState),
    /// A newer epoch has written (403).
    Fenced {
        /// The current epoch.
        current_epoch: u64,
    },
    /// Sequence numbers in between are missing (409).
    Gap {
        /// The sequence number to send next.
        expected: u64,
        /// The sequence number that was sent.
        received: u64,
    },
    /// A new epoch must start with sequence number 0 (400).
    EpochMustStartAtZero,
}

/// The state machine of idempotent producers: decides about a write with `epoch` and `seq`, given the producer's
/// `state`.
///
/// A producer without a state is new. Its first write may have any epoch and must have sequence number 0. A higher
/// number is a gap, as the protocol sets an unknown producer's `lastSeq` to -1.
#[must_use]
pub fn check(state: Option<ProducerState>, epoch: u64, seq: u64) -> ProducerCheck {
    let Some(state) = state else {
        return match seq {
            0 => ProducerCheck::Accept(ProducerState { epoch, last_seq: 0 }),
            received => ProducerCheck::Gap { expected: 0, received },
        };
    };
    if epoch < state.epoch {
        return ProducerCheck::Fenced {
            current_epoch: state.epoch,
        };
    }
    if epoch > state.epoch {
        return match seq {
            0 => ProducerCheck::Accept(ProducerState { epoch, last_seq: 0 }),
            _ => ProducerCheck::EpochMustStartAtZero,
        };
    }
    if seq <= state.last_seq {
        ProducerCheck::Duplicate(state)
    } else if seq == state.last_seq + 1 {
        ProducerCheck::Accept(ProducerState { epoch, last_seq: seq })
    } else {
        ProducerCheck::Gap {
            expected: state.last_seq + 1,
            received: seq,
        }
    }
}

/// The result of a producer's successful write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerAck {
    /// The current epoch.
    pub epoch: u64,
    /// The highest accepted sequence number in that epoch.
    pub highest_seq: u64,
    /// Whether this write had already been stored.
    pub duplicate: bool,
}
