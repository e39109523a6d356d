//! Chooses the replica for a read: the local one if it is current and its copy is intact, otherwise another one.

use tokio::time::Instant;
use weir_protocol::reason::FaultReason;
use weir_protocol::{AsFault, Consistency, Fault};

use super::Reader;
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::faults::fault_of;
use crate::replication::group::wait::until_changed;

impl Reader {
    /// Returns the local replica's `result`, or that of `remote` if the local replica could not serve the read.
    pub(crate) async fn with_failover<T, E: AsFault, F: Future<Output = Result<T, E>>>(
        &self,
        result: Result<T, E>,
        consistency: Consistency,
        remote: impl FnOnce(Consistency) -> F,
    ) -> Result<T, E> {
        match fault_of(&result) {
            Some(fault) if FaultReason::NotServing.caused(fault) => {}
            Some(Fault::Damaged { .. }) if !self.host.other_replicas().is_empty() => {}
            _ => return result,
        }
        // The other replica may lack what this one has served already.
        let is_member = self.host.voting().is_some() || self.host.health_issue().is_some();
        let consistency = if is_member {
            Consistency::Linearizable
        } else {
            consistency
        };
        let result = Box::pin(remote(consistency)).await;
        self.barrier.forwarded.add();
        result
    }

    /// As [`Self::with_failover`], but returns `None` if the local replica catches up while the other node is late. The link
    /// that has delayed its entries may delay that response for much longer. `forwarded_at` is kept between the attempts of a read.
    pub(super) async fn with_failover_until_caught_up<T, E: AsFault, F: Future<Output = Result<T, E>>>(
        &self,
        result: Result<T, E>,
        consistency: Consistency,
        remote: impl FnOnce(Consistency) -> F,
        forwarded_at: &mut Option<Instant>,
    ) -> Option<Result<T, E>> {
        let may_return = FaultReason::NotServing.failed(&result)
            && forwarded_at.get_or_insert_with(Instant::now).elapsed() < READ_TIMEOUT;
        let failover = self.with_failover(result, consistency, remote);
        if !may_return {
            return Some(failover.await);
        }
        Box::pin(until_changed(failover, || self.host.serving().is_some())).await
    }
}
