//! Why something is not erased, and which errors are retried.

use std::io;
use std::time::Duration;

use thiserror::Error;
use tokio::time::sleep;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_storage::StorageError;
use weir_subscription::{Code, SubscriptionFailure};

use crate::features::tier::TierError;

/// How often a part is tried in one pass, and the pause in between.
const ATTEMPTS: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Why something is not erased.
#[derive(Debug, Error)]
pub(super) enum EraseError {
    #[error("the disk has no room for a copy of the store")]
    NoSpace,
    #[error("{0}")]
    Prevented(&'static str),
    #[error(transparent)]
    Group(#[from] Fault),
    #[error(transparent)]
    Subscription(#[from] SubscriptionFailure),
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(transparent)]
    Storage(StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl EraseError {
    /// Whether it may be no more than an election, or a replica that moves.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Group(_) | Self::Tier(TierError::Group(_)) => true,
            Self::Subscription(refusal) => refusal.code() != Code::AlreadyClaimed,
            _ => false,
        }
    }
}

pub(super) const DAMAGED: EraseError = EraseError::Prevented("its replica is damaged");
pub(super) const REPLACED: Fault = FaultReason::StoreReplaced.fault();

/// Repeats a part while its errors are transient.
pub(super) async fn retried<T, F: Future<Output = Result<T, EraseError>>>(
    part: impl Fn() -> F,
) -> Result<T, EraseError> {
    for _ in 1..ATTEMPTS {
        match part().await {
            Err(error) if error.is_transient() => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
    part().await
}
