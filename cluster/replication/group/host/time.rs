//! The time of a group: that of its reads, and the stamps of its commands.
//!
//! From cluster version 6 on, the steady clock is the group's own (`clock`). Before, it is the one that all groups share
//! ([`ClusterTime`]).

use std::time::Duration;

use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_journal::Leader;
use weir_proto::entry as pb;
use weir_proto::entry::proposal::Op as PbOp;
use weir_protocol::Timestamp;
use weir_storage::Moment;

use super::Host;
use super::replica::{LocalReplica, ReadTime};
use crate::base::limits::EXPIRY_GRACE_MS;
use crate::base::time::ClusterTime;
use crate::replication::group::faults::{AttemptError, not_proposed};

impl LocalReplica {
    /// The current time, on the clocks that stamp the group's commands.
    pub(crate) fn now(&self, time: &ClusterTime) -> Moment {
        self.read_time(time).now
    }

    pub(crate) fn read_time(&self, time: &ClusterTime) -> ReadTime {
        let (now, is_binding) = match self.machine.last_stamp() {
            None => (time.wall().into(), true),
            Some(last) if self.machine.has_own_clock() => {
                let steady = self.clock.now(last, time.monotonic_ms());
                (time.moment(steady.at), steady.is_binding)
            }
            Some(last) => {
                time.advance_steady(last.at);
                (time.now(), true)
            }
        };
        ReadTime { now, is_binding }
    }

    /// The group's own steady clock, with the leader that stamped the last command, if those are known. Changes nothing.
    pub(crate) fn peek_clock(&self, time: &ClusterTime) -> Option<(Leader, Timestamp)> {
        let last = self.machine.last_stamp()?;
        if !self.machine.has_own_clock() || last.is_stored {
            return None;
        }
        Some((last.leader, self.clock.peek(last, time.monotonic_ms())))
    }

    /// How far the steady clock would fall back if all replicas restarted now.
    pub(crate) fn unlogged(&self, time: &ClusterTime) -> Duration {
        self.machine.last_stamp().map_or(Duration::ZERO, |last| {
            Duration::from_millis(self.now(time).steady.as_millis().saturating_sub(last.at.as_millis()))
        })
    }

    /// Waits briefly until this replica leads and has applied the entries of all earlier leaders. Only then may it stamp
    /// commands or send its time to other nodes: those entries may set its clock back.
    pub(crate) async fn lead_clock(&self, time: &ClusterTime) -> Result<Leader, AttemptError> {
        let leader = match self.replica.observer.established_leader() {
            Some(leader) => leader,
            None => {
                // Boxed, so that it does not enlarge the future of every write.
                let wait = Box::pin(tokio::time::timeout(
                    LEADER_CHECK_INTERVAL,
                    self.replica.observer.until_established(),
                ));
                let established = wait.await.map_err(|_| AttemptError::NotDone)?;
                established.map_err(|error| not_proposed(&error))?
            }
        };
        if let Some(last) = self.machine.last_stamp()
            && self.machine.has_own_clock()
        {
            self.clock.lead(leader, last, time.monotonic_ms());
        }
        Ok(leader)
    }

    /// Gives a batch the current time. It must be proposed as the leader that [`Self::lead_clock`] has returned.
    pub(crate) fn stamp(&self, time: &ClusterTime, batch: &mut pb::Batch) {
        let now = self.now(time);
        let has_two_clocks = self.machine.last_stamp().is_some();
        batch.at = now.steady.as_millis();
        batch.wall = has_two_clocks.then_some(now.wall.as_millis());
        batch.settled = (has_two_clocks && now.settled < now.wall).then_some(now.settled.as_millis());
        if self.machine.has_own_clock() {
            limit_cutoffs(batch);
        }
    }
}

/// Limits expiry to the batch's time. A deposed leader forwards the cutoffs that it took from its own clock.
fn limit_cutoffs(batch: &mut pb::Batch) {
    let latest = batch.at.saturating_sub(EXPIRY_GRACE_MS);
    for proposal in &mut batch.proposals {
        if let Some(PbOp::Expire(expire)) = &mut proposal.op
            && expire.cutoff > latest
        {
            expire.wall_cutoff.get_or_insert(expire.cutoff);
            expire.cutoff = latest;
        }
    }
}

impl Host {
    /// The current time, on the clocks that stamp the group's commands. For the work of a local replica.
    pub(crate) fn now(&self) -> Moment {
        let time = &self.context.time;
        self.local().map_or_else(|| time.now(), |local| local.now(time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cutoff_is_limited_to_batch_time() {
        let limited = |cutoff, wall_cutoff| {
            let expire = pb::Expire {
                cutoff,
                limit: 1,
                wall_cutoff,
            };
            let mut batch = pb::Batch {
                at: 10_000 + EXPIRY_GRACE_MS,
                proposals: vec![pb::Proposal {
                    op: Some(PbOp::Expire(expire)),
                    ..pb::Proposal::default()
                }],
                ..pb::Batch::default()
            };
            limit_cutoffs(&mut batch);
            match &batch.proposals[0].op {
                Some(PbOp::Expire(expire)) => (expire.cutoff, expire.wall_cutoff),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(limited(9000, None), (9000, None));
        assert_eq!(limited(50_000, None), (10_000, Some(50_000)));
        assert_eq!(limited(50_000, Some(7)), (10_000, Some(7)));
    }
}
