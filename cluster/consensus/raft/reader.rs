//! Read indexes (Raft thesis, section 6.4).
//!
//! A leader's commit index covers every write acknowledged before a read began, unless another leader was elected before
//! then. So it is a read index if a quorum, at some time after the read began, has voted for no later leader. No clock is
//! involved.
//!
//! openraft establishes that by a round of heartbeats, which wakes several tasks on every replica. Asking for the votes
//! wakes none of them. And a follower that requests a read index sends its vote along, so of three voters, no other has to
//! be asked. Heartbeats remain for a leader that has committed nothing yet.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::select_all;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{LinearizableReadError, RaftError};
use prost::Message as _;
use weir_proto::raft as pb;

use super::encode;
use super::handle::Handle;
use super::observer::Observer;
use super::types::{LogId, StoredMembership};
use super::write_error::{WriteError, leader_hint};
use crate::limits::LEADER_CHECK_INTERVAL;
use crate::peer::{Method, TrafficClass};

/// A leader's commit index, and the replicas known to still follow that leader.
struct Tally {
    committed: LogId,
    /// May lack the latest change. That is safe, because quorums of consecutive memberships overlap.
    members: Arc<StoredMembership>,
    followers: Vec<u64>,
}

impl Tally {
    fn count(&mut self, vote: &pb::CurrentVote) {
        if vote.leader == Some(encode::leader_to_pb(&self.committed.leader_id)) {
            self.followers.push(vote.replica);
        }
    }

    /// The read index, once a majority of each set of voters is counted.
    fn read_index(&self) -> Option<u64> {
        let mut sets = self.members.membership().get_joint_config().iter();
        let has_quorum = sets.all(|voters| {
            let counted = voters.iter().filter(|voter| self.followers.contains(voter));
            counted.count() * 2 > voters.len()
        });
        has_quorum.then_some(self.committed.index)
    }
}

/// Finds out how much of the log a linearizable read must see.
pub struct Reader {
    handle: Handle,
    observer: Observer,
}

impl Reader {
    pub(super) fn new(handle: &Handle, observer: &Observer) -> Self {
        Self {
            handle: handle.clone(),
            observer: observer.clone(),
        }
    }

    /// The latest leader or candidate that this replica has accepted.
    pub fn current_vote(&self) -> pb::CurrentVote {
        pb::CurrentVote {
            replica: self.handle.id,
            leader: self
                .handle
                .log
                .vote_and_commit()
                .voted_for()
                .as_ref()
                .map(encode::leader_to_pb),
        }
    }

    /// A read that has applied the log up to the read index sees every write acknowledged before it began. Works on the
    /// leader only. `asker` is the vote of another replica, taken after the read began.
    pub async fn read_index(&self, asker: Option<pb::CurrentVote>) -> Result<u64, WriteError> {
        let index = match self.read_index_by_votes(asker).await {
            Some(index) => Ok(index),
            None => Box::pin(self.read_index_by_heartbeats()).await,
        };
        if asker.is_some_and(|asker| asker.replica != 0) {
            self.handle.log.backlog().note_read();
        }
        index
    }

    /// Whether a read need not wait: this replica is a quorum by itself, and has applied what it has committed.
    pub fn is_up_to_date(&self) -> bool {
        let index = self.tally().and_then(|tally| tally.read_index());
        index.is_some_and(|index| self.observer.has_applied(index))
    }

    /// Starts a tally with this replica's own vote, if it leads and has committed an entry of its own. Until then, its
    /// commit index may be below that of its predecessor.
    fn tally(&self) -> Option<Tally> {
        let committed = self.handle.log.vote_and_commit().committed()?;
        let metrics = self.observer.server_metrics.borrow_watched();
        if !metrics.state.is_leader() || metrics.vote.leader_id != committed.leader_id {
            return None;
        }
        let mut tally = Tally {
            committed,
            members: Arc::clone(&metrics.membership_config),
            followers: Vec::new(),
        };
        tally.count(&self.current_vote());
        Some(tally)
    }

    async fn read_index_by_votes(&self, asker: Option<pb::CurrentVote>) -> Option<u64> {
        let mut tally = self.tally()?;
        if let Some(vote) = &asker {
            tally.count(vote);
        }
        if let Some(index) = tally.read_index() {
            return Some(index);
        }
        let ask_for_current_vote = |to: u64| {
            let address = self.handle.address(to, tally.members.get_node(&to)?.node);
            let call = self.handle.peers.start(
                address,
                TrafficClass::Control,
                Method::CurrentVote,
                Bytes::new(),
                LEADER_CHECK_INTERVAL,
            );
            Some(Box::pin(call))
        };
        let others = tally
            .members
            .voter_ids()
            .filter(|id| *id != self.handle.id && !tally.followers.contains(id));
        let mut calls: Vec<_> = others.filter_map(ask_for_current_vote).collect();
        while tally.read_index().is_none() && !calls.is_empty() {
            let (response, _, rest) = select_all(calls).await;
            calls = rest;
            if let Ok(body) = response {
                tally.count(&pb::CurrentVote::decode(body).ok()?);
            }
        }
        tally.read_index()
    }

    pub(super) async fn read_index_by_heartbeats(&self) -> Result<u64, WriteError> {
        let confirmed = self
            .handle
            .pass(self.handle.raft.get_read_log_id(ReadPolicy::ReadIndex))
            .await;
        match confirmed.map_err(RaftError::Fatal).flatten() {
            Ok((read, _applied)) => Ok(read.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(WriteError::NotLeader(leader_hint(&forward)))
            }
            Err(RaftError::APIError(other)) => Err(WriteError::Refused(other.to_string())),
            Err(RaftError::Fatal(fatal)) => Err(WriteError::Stopped(fatal.to_string())),
        }
    }
}
