//! When a group's requests fail at once, as waiting would only keep clients from a node that can serve them.

use std::time::Duration;

use tokio::time::Instant;
use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use super::LeaderTracker;

const NO_MAJORITY: Fault = FaultReason::NoMajority.fault();

const STALLED: Fault = FaultReason::Stalled.fault();

/// How long a request tries on a node that is cut off. The diagnosis may be outdated, as a leader may just have been elected.
const CUT_OFF_GRACE: Duration = Duration::from_secs(1);

impl LeaderTracker {
    /// Why a write or a linearizable read that has waited for this long should give up.
    pub(crate) fn outage(&self, waited: Duration) -> Option<Fault> {
        if self.host.lacks_majority() {
            return Some(NO_MAJORITY);
        }
        self.node_outage()
            .filter(|fault| !FaultReason::CutOff.caused(fault) || waited >= CUT_OFF_GRACE)
    }

    /// An outage for which this node is to blame.
    pub(crate) fn node_outage(&self) -> Option<Fault> {
        if self.host.avoids(self.host.context.node) {
            Some(STALLED)
        } else if self.host.context.health.is_cut_off() && self.confirmations.is_overdue() {
            Some(FaultReason::CutOff.fault())
        } else {
            None
        }
    }

    /// Whether the leader's disk has time for another stream. If so, that is counted.
    pub(crate) fn admit_stream(&self) -> bool {
        let limits = &self.host.context.health.disk_limits;
        self.current().is_none_or(|(_, node)| limits.admit_stream(node))
    }

    pub(crate) async fn until_outage(&self) -> Fault {
        let began = Instant::now();
        loop {
            if let Some(fault) = self.outage(began.elapsed()) {
                return fault;
            }
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        }
    }
}
