//! The working memory of reads whose size the caller cannot know: large messages, lists and subscriptions.

use tokio::time::timeout;
use weir_budget::{Client, Held, Reservation};
use weir_protocol::Fault;
use weir_storage::features::subscriptions::WAKE_BYTES;

use super::context::NodeContext;
use crate::base::limits::{READ_TIMEOUT, UNRESERVED_BYTES};

/// By how much an attempt's memory exceeds that of the previous one.
const GROWTH: u64 = 8;

/// The result of a read within a bound on memory.
pub(crate) struct Bounded<T> {
    pub(crate) value: T,
    /// Its estimated memory, until it has become a response.
    pub(crate) bytes: u64,
    /// Whether the bound has left something out.
    pub(crate) is_cut: bool,
}

impl NodeContext {
    /// Waits for working memory. The caller must hold none meanwhile.
    pub(crate) async fn reserve(&self, client: &Client, bytes: u64) -> Result<Reservation, Fault> {
        let reserved = async { self.working_memory.reserve(client, bytes).await.admitted(bytes).await };
        timeout(READ_TIMEOUT, reserved).await.map_err(|_| Fault::Overloaded)
    }

    /// The most memory for one result. It leaves room for small ones.
    pub(crate) fn max_result_bytes(&self) -> u64 {
        WAKE_BYTES.max(self.working_memory.limit() / 4 * 3)
    }

    /// Repeats `read` with more memory until nothing is left out, or it has [`Self::max_result_bytes`].
    pub(crate) async fn read_bounded<T, F: Future<Output = Result<Bounded<T>, Fault>>>(
        &self,
        client: &Client,
        read: impl Fn(u64) -> F,
    ) -> Result<Held<T>, Fault> {
        let first = read(UNRESERVED_BYTES).await?;
        if !first.is_cut {
            return Ok(first.value.into());
        }
        drop(first);
        let mut max_bytes = UNRESERVED_BYTES;
        loop {
            max_bytes = self.max_result_bytes().min(max_bytes * GROWTH);
            let memory = self.reserve(client, max_bytes).await?;
            let result = read(max_bytes).await?;
            if !result.is_cut || max_bytes == self.max_result_bytes() {
                return Ok(Held::new(result.value, memory, result.bytes));
            }
        }
    }
}
