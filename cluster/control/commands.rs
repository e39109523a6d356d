//! Sends commands to the meta group, from any node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use thiserror::Error;
use tokio::time::Instant;
use weir_consensus::peer::{Address, CallError, Method, Peers, Status, TrafficClass};
use weir_consensus::raft::{LeaderHint, Replica, WriteError};
use weir_meta::{Command, MetaError, Outcome, Request};
use weir_proto::{control as pb, raft};

use crate::base::limits::{COMMAND_ATTEMPT_TIMEOUT, LEADER_PAUSE};
use crate::replication::replicas::calls::group_status;

/// Timeout of a command, retries included.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);

/// Why a command has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The control plane refuses the command.
    #[error(transparent)]
    Refused(#[from] MetaError),
    /// No leader of the meta group responded. The command may have been applied, or may still be.
    #[error("the meta group's leader did not respond; the change may still be applied, and is safe to retry")]
    NoLeader,
}

/// The client of the meta group.
pub(crate) struct Commands {
    replica: Arc<Replica>,
    pub(super) peers: Arc<Peers>,
    node: u64,
}

impl Commands {
    pub(crate) fn new(replica: Arc<Replica>, peers: Arc<Peers>, node: u64) -> Self {
        Self { replica, peers, node }
    }

    pub(crate) fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// Runs a command. If a leader is lost meanwhile, the command may be applied twice, which all commands allow.
    pub(crate) async fn run<R: Request>(&self, request: R) -> Result<Outcome<R::Reply>, CommandError> {
        decode::<R>(&self.send(&request.into_command()).await?)
    }

    /// Sends a command to the leader until one replies.
    async fn send(&self, command: &Command) -> Result<Bytes, CommandError> {
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        let mut reported_leader = None;
        while Instant::now() < deadline {
            let leader = reported_leader.take().or_else(|| self.replica.observer.leader().leader);
            let reply = match leader {
                Some((replica, _)) if replica == self.replica.id() => self.propose_locally(command).await.ok(),
                Some((replica, node)) if node != self.node => self.forward(command, replica, node).await.ok(),
                _ => None,
            };
            if let Some(reply) = reply {
                return Ok(reply);
            }
            let before = self.replica.observer.leader();
            self.replica.observer.leader_changed(LEADER_PAUSE * 4).await;
            if self.replica.observer.leader() == before {
                reported_leader = tokio::select! {
                    leader = self.leader_by_others() => leader,
                    () = self.replica.observer.leader_changed(COMMAND_ATTEMPT_TIMEOUT) => None,
                };
            }
        }
        Err(CommandError::NoLeader)
    }

    /// The leader according to the other members. If this node moved to another address, the leader cannot reach it, so
    /// its replica still names the previous leader.
    async fn leader_by_others(&self) -> Option<(u64, u64)> {
        let status = self.replica.observer.status();
        let others = status.members.iter().filter(|(_, node)| **node != self.node);
        let calls = others.map(|(replica, node)| group_status(&self.peers, 0, *replica, *node));
        let responses = futures_util::future::join_all(calls).await;
        let leaders = responses.into_iter().flatten().filter_map(|response| {
            let leader = response.leader?;
            let node = response.members.get(&leader)?;
            Some((response.term, response.is_leader, (leader, *node)))
        });
        leaders.max().map(|(_, _, leader)| leader)
    }

    /// Runs a command if this node's replica of the meta group leads. Does not retry.
    pub(crate) async fn run_here<R: Request>(&self, request: R) -> Result<Outcome<R::Reply>, CommandError> {
        match self.propose_locally(&request.into_command()).await {
            Ok(reply) => decode::<R>(&reply),
            Err(_) => Err(CommandError::NoLeader),
        }
    }

    async fn propose_locally(&self, command: &Command) -> Result<Bytes, WriteError> {
        let entry = pb::MetaEntry {
            command: command.encode().into(),
        };
        match tokio::time::timeout(COMMAND_ATTEMPT_TIMEOUT, self.replica.writer.write(&entry)).await {
            Ok(Ok(result)) => result
                .downcast::<Bytes>()
                .ok_or(WriteError::Unknown(LeaderHint::default())),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(WriteError::Unknown(LeaderHint::default())),
        }
    }

    async fn forward(&self, command: &Command, replica: u64, node: u64) -> Result<Bytes, CallError> {
        let address = Address {
            node,
            group: 0,
            from: 0,
            to: replica,
        };
        let body = Bytes::from(command.encode());
        self.peers
            .call(
                address,
                TrafficClass::Control,
                Method::Meta,
                body,
                COMMAND_ATTEMPT_TIMEOUT,
            )
            .await
    }

    /// Runs another node's command, if this node's replica leads.
    pub(crate) async fn serve(&self, body: Bytes) -> (Status, Bytes) {
        let Ok(command) = Command::decode(&body) else {
            return (Status::Malformed, Bytes::new());
        };
        match self.propose_locally(&command).await {
            Ok(reply) => (Status::Done, reply),
            Err(WriteError::NotLeader(hint)) => {
                let (replica, node) = hint.leader.unwrap_or_default();
                (Status::NotLeader, raft::Member { replica, node }.encode_to_vec().into())
            }
            Err(_) => (Status::Unknown, Bytes::new()),
        }
    }
}

fn decode<R: Request>(reply: &Bytes) -> Result<Outcome<R::Reply>, CommandError> {
    use pb::meta_reply::Reply;
    let reply = pb::MetaReply::decode(reply.clone()).ok().and_then(|reply| reply.reply);
    match reply {
        Some(Reply::Outcome(outcome)) => {
            let Outcome { version, reply } = Outcome::decode(&outcome).map_err(|_| CommandError::NoLeader)?;
            let reply = R::own_reply(reply).ok_or(CommandError::NoLeader)?;
            Ok(Outcome { version, reply })
        }
        Some(Reply::Error(error)) => match MetaError::decode(&error) {
            Ok(error) => Err(error.into()),
            Err(_) => Err(CommandError::NoLeader),
        },
        None => Err(CommandError::NoLeader),
    }
}
