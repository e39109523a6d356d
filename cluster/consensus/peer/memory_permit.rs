//! Limits on the memory that responses take on the node that sends them, however slow the receiver is.
//!
//! These are no pools of the governor, as a peer's request does not name its client.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use weir_protocol::Fault;

use super::method::Method;
use crate::limits::{PERMIT_TIMEOUT, RESPONSE_OVERHEAD_BYTES};

/// Memory budgets for the responses of one stream.
///
/// Four separate budgets prevent deadlocks and keep groups independent:
/// - `forks` is for reads of forks whose data begins in another group. They hold their memory while they fetch from
///   other nodes.
/// - `fetches` is for those fetches, which never wait for another node's memory. With a shared budget, nodes that read
///   from each other could deadlock.
/// - `tiered` is for reads and fetches that wait for the bucket, which may be slow.
/// - `reads` is for all other reads, which must not wait for a group that does not respond.
pub(super) struct Budgets {
    /// The size of each budget.
    bytes: u32,
    reads: Arc<Semaphore>,
    forks: Arc<Semaphore>,
    fetches: Arc<Semaphore>,
    tiered: Arc<Semaphore>,
}

impl Budgets {
    pub(super) fn new(bytes: u32) -> Self {
        let budget = || Arc::new(Semaphore::new(bytes as usize));
        Self {
            bytes,
            reads: budget(),
            forks: budget(),
            fetches: budget(),
            tiered: budget(),
        }
    }

    /// An empty permit for one response.
    pub(super) fn permit(&self, method: Method) -> MemoryPermit {
        MemoryPermit {
            budget: match method {
                Method::Read | Method::List => Some(Arc::clone(&self.reads)),
                Method::Fetch => Some(Arc::clone(&self.fetches)),
                _ => None,
            },
            forks: (method == Method::Read).then(|| Arc::clone(&self.forks)),
            tiered: matches!(method, Method::Read | Method::Fetch).then(|| Arc::clone(&self.tiered)),
            budget_bytes: self.bytes,
            ..MemoryPermit::default()
        }
    }
}

/// Memory permit for one response, held until it is handed to the transport. The default is unlimited.
#[derive(Default)]
pub struct MemoryPermit {
    budget: Option<Arc<Semaphore>>,
    budget_bytes: u32,
    /// The budget to switch to if the read turns out to need data from another group.
    forks: Option<Arc<Semaphore>>,
    /// The budget to switch to if the read turns out to need the cold tier.
    tiered: Option<Arc<Semaphore>>,
    permits: Option<OwnedSemaphorePermit>,
    is_refused: bool,
}

impl MemoryPermit {
    /// Permits for this many bytes. More than the whole budget counts as the whole budget.
    fn permits_for(&self, bytes: u64) -> u32 {
        u32::try_from(bytes).unwrap_or(u32::MAX).min(self.budget_bytes).max(1)
    }

    /// Like [`MemoryPermit::acquire`], but from the budget for reads that need data from another group.
    ///
    /// # Errors
    /// As [`MemoryPermit::acquire`].
    pub async fn acquire_for_fork(&mut self, payload_bytes: u64) -> Result<(), Fault> {
        if let Some(forks) = self.forks.take() {
            self.release();
            self.budget = Some(forks);
        }
        self.acquire(payload_bytes).await
    }

    /// Like [`MemoryPermit::acquire`], but from the budget for reads that need the cold tier.
    ///
    /// # Errors
    /// As [`MemoryPermit::acquire`].
    pub async fn acquire_for_tier(&mut self, payload_bytes: u64) -> Result<(), Fault> {
        if let Some(tiered) = self.tiered.take() {
            self.release();
            self.budget = Some(tiered);
        }
        self.acquire(payload_bytes).await
    }

    /// Waits until there is memory for a response with this much payload. Must be called before the response is built.
    ///
    /// # Errors
    /// When there is not enough memory in time.
    pub async fn acquire(&mut self, payload_bytes: u64) -> Result<(), Fault> {
        let Some(budget) = self.budget.clone() else {
            return Ok(());
        };
        let bytes = self.permits_for(payload_bytes.saturating_add(payload_bytes / 8 + RESPONSE_OVERHEAD_BYTES));
        if self.bytes() >= bytes {
            return Ok(());
        }
        // Holding some memory while waiting for more could deadlock with others that do the same.
        self.release();
        match tokio::time::timeout(PERMIT_TIMEOUT, budget.acquire_many_owned(bytes)).await {
            Ok(Ok(permits)) => {
                self.permits = Some(permits);
                Ok(())
            }
            _ => {
                self.is_refused = true;
                Err(Fault::Overloaded)
            }
        }
    }

    /// Adjusts the permit to a response of this size. Returns `false` if it needs more memory than is free. The caller
    /// must then drop the response, and build it again after there is enough.
    pub fn resize(&mut self, bytes: u64) -> bool {
        let Some(budget) = &self.budget else {
            return true;
        };
        let bytes = self.permits_for(bytes);
        let held = self.bytes();
        match &mut self.permits {
            Some(permits) if bytes <= held => {
                drop(permits.split((held - bytes) as usize));
                true
            }
            // Responses this small are bounded by the number of requests in flight.
            None if u64::from(bytes) <= RESPONSE_OVERHEAD_BYTES => true,
            permits => match Arc::clone(budget).try_acquire_many_owned(bytes - held) {
                Ok(more) => {
                    match permits {
                        Some(permits) => permits.merge(more),
                        None => *permits = Some(more),
                    }
                    true
                }
                Err(_) => false,
            },
        }
    }

    /// Releases all memory.
    pub fn release(&mut self) {
        self.permits = None;
    }

    /// Whether the permit holds any memory.
    #[cfg(test)]
    pub(super) fn is_taken(&self) -> bool {
        self.permits.is_some()
    }

    /// Whether there was not enough memory in time.
    pub fn is_refused(&self) -> bool {
        self.is_refused
    }

    fn bytes(&self) -> u32 {
        let permits = self.permits.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        u32::try_from(permits).unwrap_or(u32::MAX)
    }
}
