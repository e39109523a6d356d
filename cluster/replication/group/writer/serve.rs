//! Batches from other nodes.

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::blocking::by_size;
use weir_consensus::peer::Status;
use weir_consensus::raft::{ApplyResult, LeaderHint, WriteError};
use weir_proto::entry as pb;

use super::Writer;
use crate::base::codec::{Malformed, proposal_from_pb, reply_to_pb};
use crate::base::limits::WRITE_TIMEOUT;
use crate::replication::group::faults::AttemptError;
use crate::replication::group::host::replica::LocalReplica;
use crate::replication::group::leader::hint::encode_hint;
use crate::replication::group::state::streams_state::Replies;
use crate::replication::group::trace::Spans;

/// Checks that every replica can apply the batch. An entry that none can apply would stop all of them, at every start.
fn check(batch: &pb::Batch) -> Result<(), Malformed> {
    batch
        .proposals
        .iter()
        .try_for_each(|proposal| proposal_from_pb(proposal.clone()).map(drop))
}

impl Writer {
    pub(crate) async fn serve_propose(
        &self,
        local: &LocalReplica,
        mut body: Bytes,
    ) -> Result<(Status, Bytes), Malformed> {
        let spans = Spans::extract(&mut body, self.host.id)?;
        // The entry also gets a time, a first byte and a header.
        if weir_journal::append_bytes([body.len() + 64]) > self.host.context.journal.max_append_bytes() {
            return Err(Malformed);
        }
        let checked = by_size(body.len(), || {
            let batch = pb::Batch::decode(body)?;
            check(&batch).map(|()| batch)
        });
        let mut batch = checked.await.map_err(|_| Malformed)??;
        if !local.replica.observer.is_leader() {
            return Ok((Status::NotLeader, encode_hint(local.replica.observer.leader())));
        }
        let applied = match self.propose_here(local, &mut batch, &spans).await {
            Ok(applied) => applied,
            Err(AttemptError::NotLeader(hint)) => return Ok((Status::NotLeader, encode_hint(hint))),
            Err(AttemptError::NotDone) => return Ok((Status::Unavailable, Bytes::new())),
            Err(AttemptError::StorageFull) => return Ok((Status::StorageFull, Bytes::new())),
            Err(AttemptError::Unknown) => return Ok((Status::Unknown, Bytes::new())),
        };
        // The log has a copy.
        drop(batch);
        // The caller waits no longer than this.
        let response = tokio::time::timeout(WRITE_TIMEOUT, applied).await;
        let response = response.unwrap_or(Err(WriteError::Unknown(LeaderHint::default())));
        Ok(match response.map(ApplyResult::downcast::<Replies>) {
            Ok(Some(outcomes)) => {
                let outcomes = outcomes.iter().map(|outcome| reply_to_pb(outcome.as_ref()));
                let reply = pb::Reply {
                    outcomes: outcomes.collect(),
                };
                (Status::Done, reply.encode_to_vec().into())
            }
            Err(WriteError::NotLeader(hint)) => (Status::NotLeader, encode_hint(hint)),
            _ => (Status::Unknown, Bytes::new()),
        })
    }
}

#[cfg(test)]
mod tests {
    use weir_proto::entry::{Touch, proposal::Op};

    use super::*;

    #[test]
    fn check_refuses_commands_no_replica_can_apply() {
        let touch = |name: &str| Some(Op::Touch(Touch { name: name.to_owned() }));
        let checked = |ops: &[Option<Op>]| {
            let proposals = ops.iter().map(|op| pb::Proposal {
                op: op.clone(),
                ..pb::Proposal::default()
            });
            let batch = pb::Batch {
                proposals: proposals.collect(),
                ..pb::Batch::default()
            };
            check(&batch).is_ok()
        };
        assert!(checked(&[]));
        assert!(checked(&[touch("a"), touch("b")]));
        // One command of an unknown kind, and one that every front end refuses.
        assert!(!checked(&[touch("a"), None]));
        assert!(!checked(&[touch("a"), touch("b\n")]));
    }
}
