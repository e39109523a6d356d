//! Finds a fork's boundary by reading: the offset where it leaves its source. This is needed if another group has the
//! source's data at that offset, or if the boundary may be far away.
//!
//! Stored data never changes, so the boundary is still valid when the fork is applied, unless the source was deleted and
//! created anew.

use tokio::time::timeout;
use weir_budget::{Client, Reservation};
use weir_protocol::api::HeldRead;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, CreateError, Fault, ForkRequest, Offset, Read, ReadError, ReadFrom};
use weir_storage::Boundary;

use super::Forks;
use crate::base::limits::{BOUNDARY_PAGE_MEMORY_BYTES, BOUNDARY_READ_BYTES, BOUNDARY_TIMEOUT, READ_TIMEOUT};

const TIMED_OUT: Fault = FaultReason::BoundaryTimedOut.fault();
const SOURCE_RECREATED: Fault = FaultReason::SourceRecreated.fault();

impl Forks {
    /// Finds the boundary of a fork at a given offset. The rules for boundaries are in `src/storage/rules/fork`.
    pub(super) async fn boundary(&self, client: &Client, request: &ForkRequest) -> Result<Boundary, CreateError> {
        let result = timeout(BOUNDARY_TIMEOUT, self.find_boundary(client, request)).await;
        result.unwrap_or(Err(TIMED_OUT.into()))
    }

    async fn find_boundary(&self, client: &Client, request: &ForkRequest) -> Result<Boundary, CreateError> {
        let Some(anchor) = request.offset else {
            // Without an offset, the fork leaves its source at the tail. No other group has data there, unless the source
            // was created anew between the two commands.
            return Err(SOURCE_RECREATED.into());
        };
        let overshoot = CreateError::ForkSubOffsetOvershoot;
        let (mut page, mut memory) = self.source_page(client, request, anchor).await?;
        let source_id = page.incarnation.id;
        let is_json = page.content_type.is_json();
        if !is_json {
            // A boundary may cut only the first message after the offset.
            let first = page.runs.iter().find_map(|run| run.lengths.first());
            let first_length = first.copied().map_or(0, u64::from);
            return match anchor.checked_add(request.sub_offset) {
                Some(base) if request.sub_offset <= first_length => Ok(Boundary { source_id, base }),
                _ => Err(overshoot),
            };
        }
        let mut at = anchor;
        let mut left = request.sub_offset;
        while left > 0 {
            for length in page.runs.iter().flat_map(|run| &run.lengths) {
                at = at.checked_add(u64::from(*length)).ok_or(overshoot.clone())?;
                left -= 1;
                if left == 0 {
                    return Ok(Boundary { source_id, base: at });
                }
            }
            if page.at_tail || page.is_empty() {
                return Err(overshoot);
            }
            // Other searches get their turn between two pages.
            drop((page, memory));
            (page, memory) = self.source_page(client, request, at).await?;
            if page.incarnation.id != source_id {
                return Err(SOURCE_RECREATED.into());
            }
        }
        Ok(Boundary { source_id, base: at })
    }

    async fn source_page(
        &self,
        client: &Client,
        request: &ForkRequest,
        from: Offset,
    ) -> Result<(HeldRead, Reservation), CreateError> {
        let reserved = timeout(
            READ_TIMEOUT,
            self.boundary_pages.reserve(client, BOUNDARY_PAGE_MEMORY_BYTES),
        );
        let memory = reserved.await.map_err(|_| Fault::Overloaded)?;
        let read = Read {
            from: ReadFrom::At(from),
            max_bytes: BOUNDARY_READ_BYTES,
            consistency: Consistency::Linearizable,
            renews: false,
        };
        let page = self.read(client, &request.source, read).await;
        page.map(|page| (page, memory)).map_err(|error| match error {
            ReadError::NotFound => CreateError::SourceNotFound,
            ReadError::Gone => CreateError::SourceGone,
            ReadError::OffsetBeyondTail => CreateError::ForkOffsetBeyondTail,
            ReadError::OffsetInvalid | ReadError::OtherHistory => CreateError::ForkOffsetInvalid,
            ReadError::OffsetTrimmed(earliest) => CreateError::ForkOffsetTrimmed(earliest),
            ReadError::Elsewhere => SOURCE_RECREATED.into(),
            ReadError::Fault(fault) => fault.into(),
        })
    }
}
