//! The leader's read index, and its time.

use std::sync::Weak;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_consensus::peer::{Address, CallError, Method, Status, TrafficClass};
use weir_consensus::raft::{LeaderHint, WriteError, rest};
use weir_journal::Leader;
use weir_proto::raft;
use weir_protocol::Timestamp;

use super::LeaderTracker;
use super::hint::{decode_hint, encode_hint};
use crate::base::codec::Malformed;
use crate::base::limits::{CLOCK_SYNC_INTERVAL, HOUSEKEEPING_INTERVAL, READ_TIMEOUT};
use crate::replication::group::host::replica::LocalReplica;

impl LeaderTracker {
    /// Gets a read index from the leader. Returns `None` if there is no leader, or it just lost its leadership.
    pub(crate) async fn read_index(&self, local: &LocalReplica) -> Option<u64> {
        if local.replica.observer.is_leader() {
            return match tokio::time::timeout(READ_TIMEOUT, local.replica.reader.read_index(None)).await {
                Ok(Ok(index)) => Some(index),
                Ok(Err(WriteError::NotLeader(hint))) => {
                    self.note(hint);
                    None
                }
                _ => None,
            };
        }
        let asked_ms = self.host.context.time.monotonic_ms();
        let reply = self.ask_read_index(local.replica.reader.current_vote()).await?;
        self.sync_time(local, &reply, asked_ms);
        Some(reply.index)
    }

    /// Asks the leader on another node for a read index. `vote` is that of the local replica, if there is one.
    pub(super) async fn ask_read_index(&self, vote: raft::CurrentVote) -> Option<raft::ReadIndex> {
        let (replica, node) = self.current()?;
        if node == self.host.context.node {
            self.forget(replica);
            return None;
        }
        let address = Address {
            node,
            group: self.host.id,
            from: 0,
            to: replica,
        };
        let call = self.host.context.peers.call(
            address,
            TrafficClass::Control,
            Method::ReadIndex,
            vote.encode_to_vec().into(),
            READ_TIMEOUT / 4,
        );
        match self.response_of(address, call).await {
            Ok(body) => raft::ReadIndex::decode(body).ok(),
            Err(CallError::Refused {
                status: Status::NotLeader,
                body,
            }) => {
                self.note(decode_hint(&body));
                None
            }
            Err(_) => {
                self.note(LeaderHint::default());
                None
            }
        }
    }

    pub(crate) fn is_synced_with_leader(&self, local: &LocalReplica) -> bool {
        let (leader, _) = local.replica.observer.view().vote;
        let since = local.clock.since_sync(leader, self.host.context.time.monotonic_ms());
        since.is_some_and(|since| since < CLOCK_SYNC_INTERVAL)
    }

    /// Adds the leader's time to a read index.
    async fn with_time(&self, local: &LocalReplica, index: u64) -> raft::ReadIndex {
        let time = &self.host.context.time;
        let leader = local.lead_clock(time).await.ok();
        let has_time = local.machine.last_stamp().is_some() && (leader.is_some() || !local.machine.has_own_clock());
        let steady = if has_time {
            local.now(time).steady.as_millis()
        } else {
            0
        };
        raft::ReadIndex {
            leader: leader.map(|leader| raft::LeaderId {
                term: leader.term,
                replica: leader.node,
            }),
            index,
            steady,
        }
    }

    /// Takes the leader's time from a read index that was requested at the monotonic time `asked_ms`. Reads must not use an
    /// earlier time than the leader uses for writes.
    fn sync_time(&self, local: &LocalReplica, reply: &raft::ReadIndex, asked_ms: i64) {
        let time = &self.host.context.time;
        let steady = Timestamp::from_millis(reply.steady);
        if reply.steady == 0 {
            return;
        }
        if !local.machine.has_own_clock() {
            time.advance_steady(steady);
        } else if let Some(raft::LeaderId { term, replica }) = reply.leader {
            let leader = Leader { term, node: replica };
            local.clock.sync(leader, steady, asked_ms, time.monotonic_ms());
        }
    }

    pub(crate) async fn serve_read_index(
        &self,
        local: &LocalReplica,
        body: Bytes,
    ) -> Result<(Status, Bytes), Malformed> {
        let caller_vote = raft::CurrentVote::decode(body)?;
        Ok(match local.replica.reader.read_index(Some(caller_vote)).await {
            Ok(index) => {
                let reply = self.with_time(local, index).await;
                (Status::Done, reply.encode_to_vec().into())
            }
            Err(WriteError::NotLeader(hint)) => (Status::NotLeader, encode_hint(hint)),
            Err(_) => (Status::Unavailable, Bytes::new()),
        })
    }
}

/// Syncs a follower's clock with each new leader, and corrects the drift between their machines, until the group is dropped.
pub(crate) async fn follow_leader(tracker: Weak<LeaderTracker>) {
    loop {
        rest(HOUSEKEEPING_INTERVAL).await;
        let Some(tracker) = tracker.upgrade() else {
            return;
        };
        let Some(local) = tracker.host.local().filter(|local| local.machine.has_own_clock()) else {
            continue;
        };
        if !local.replica.observer.is_leader()
            && !tracker.is_synced_with_leader(&local)
            && !tracker.host.lacks_majority()
        {
            // A replica is closed only once nothing holds it. The next round asks again.
            let _ = tokio::time::timeout(LEADER_CHECK_INTERVAL * 2, tracker.read_index(&local)).await;
        }
    }
}
