//! Reads of messages that may need more than the store: blocks from the cold tier, or memory for a large message.

use tokio::time::Instant;
use weir_budget::{Client, Held, Reservation};
use weir_consensus::peer::MemoryPermit;
use weir_protocol::{Described, Fault, ReadError, ReadResult, Run};
use weir_storage::Fetched;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{Blocks, TIERED};

use super::Reader;
use crate::base::limits::{LARGE_MESSAGE_BYTES, TIERED_READ_TIMEOUT, UNRESERVED_BYTES};
use crate::replication::group::faults::NOT_SERVING;
use crate::replication::group::host::replica::LocalReplica;

/// The result of a read of messages.
pub(crate) trait Messages: Send + 'static {
    fn runs(&self) -> &[Run];

    /// Only the first run can exceed a read's limit.
    fn first_run_bytes(&self) -> u64 {
        self.runs().first().map_or(0, |run| run.payload.len() as u64)
    }
}

impl Messages for Described<ReadResult> {
    fn runs(&self) -> &[Run] {
        &self.value.runs
    }
}

impl Messages for Fetched {
    fn runs(&self) -> &[Run] {
        match self {
            Self::Messages { runs, .. } => runs,
            Self::RemoteRange(_) | Self::Behind => &[],
        }
    }
}

impl Reader {
    /// Reserves the memory of a message beyond `max_bytes` that another node has sent. A node sends only a few at a time.
    ///
    /// It does not wait: two nodes could each hold the memory that the other's read needs.
    pub(crate) fn admit_received<T: Messages>(
        &self,
        client: &Client,
        result: T,
        max_bytes: u64,
    ) -> Result<Held<T>, ReadError> {
        let bytes = result.first_run_bytes();
        if bytes <= max_bytes.max(UNRESERVED_BYTES) {
            return Ok(result.into());
        }
        let memory = self.host.context.working_memory.try_reserve(client, bytes);
        Ok(Held::new(result, memory.map_err(|_| Fault::Overloaded)?, bytes))
    }

    /// Runs a read of `max_bytes`. Repeats it with the blocks that it needs from the cold tier, and with memory for a first message
    /// that is larger.
    pub(crate) async fn read_tiered<T: Messages>(
        &self,
        client: &Client,
        local: &LocalReplica,
        max_bytes: u64,
        permit: &mut MemoryPermit,
        mut read: impl Fn(&dyn Storage, &Blocks) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<Held<T>, ReadError> {
        let mut blocks = Blocks::default();
        let mut first_miss = None;
        let mut is_damaged = false;
        let mut max_message_bytes = max_bytes.max(UNRESERVED_BYTES);
        let mut memory: Option<Reservation> = None;
        loop {
            blocks.limit_message(max_message_bytes);
            let result;
            // The read runs to its end even if its caller is gone, so the memory goes with it.
            (result, read, blocks, memory) = self
                .host
                .with_storage(local, move |storage| (read(storage, &blocks), read, blocks, memory))
                .await?;
            if matches!(result, Err(ReadError::Fault(Fault::TooLarge))) {
                drop(memory);
                blocks = Blocks::default();
                let mut limits = std::iter::successors(Some(LARGE_MESSAGE_BYTES), |limit| limit.checked_mul(4));
                max_message_bytes = limits.find(|limit| *limit > max_message_bytes).unwrap_or(u64::MAX);
                // Otherwise a response for another node would be built, dropped for lack of room, and built again.
                permit.acquire(max_message_bytes).await?;
                // A message in the cold tier is in memory twice: as blocks, and as the result.
                let copies = if first_miss.take().is_some() { 2 } else { 1 };
                memory = Some(
                    self.host
                        .context
                        .reserve(client, max_message_bytes.saturating_mul(copies))
                        .await?,
                );
                continue;
            }
            let Some(missing) = blocks.take_missing() else {
                let result = result?;
                let bytes = result.first_run_bytes();
                return Ok(match memory {
                    Some(memory) => Held::new(result, memory, bytes),
                    None => result.into(),
                });
            };
            drop(result);
            permit.acquire_for_tier(max_bytes).await?;
            let (start, deadline) =
                *first_miss.get_or_insert_with(|| (missing.at, Instant::now() + TIERED_READ_TIMEOUT));
            if Instant::now() >= deadline {
                return Err(TIERED.into());
            }
            // The first message may be longer than the limit. Doubling then keeps the attempts few.
            let passed_bytes = missing.at.saturating_sub(start);
            let wanted_bytes = max_bytes
                .checked_sub(passed_bytes)
                .filter(|left| *left > 0)
                .unwrap_or(passed_bytes);
            // After lost bytes, the read only searches for the next message.
            let wanted_bytes = if is_damaged { 1 } else { wanted_bytes };
            let tier = &self.host.context.cold_tier;
            match tier
                .load(self.host.id, &missing, wanted_bytes, deadline, &mut blocks)
                .await
            {
                Ok(has_losses) => is_damaged |= has_losses,
                Err(_) if tier.is_served_by_others(&self.host.other_replicas()) => return Err(NOT_SERVING.into()),
                Err(fault) => return Err(fault.into()),
            }
        }
    }
}
