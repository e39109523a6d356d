//! Proposes commands.

use std::sync::Arc;

use weir_journal::Leader;

use super::encode;
use super::handle::Handle;
use super::observer::Observer;
use super::replicated_state::ApplyResult;
use super::rounds::{Proposal, Rounds};
use super::types::{Command, LeaderId};
use super::write_error::{WriteError, client_write_error};

/// The result of a write.
pub type WriteOutcome = Result<ApplyResult, WriteError>;

/// Appends commands to a replica's log.
pub struct Writer {
    handle: Handle,
    observer: Observer,
}

impl Writer {
    pub(super) fn new(handle: &Handle, observer: &Observer) -> Self {
        Self {
            handle: handle.clone(),
            observer: observer.clone(),
        }
    }

    /// Appends a command to the log, in the order of the calls unless one is large. The returned future waits until it
    /// is applied. With `rounds`, the command may wait briefly for others.
    ///
    /// With `leader`, the command is appended only while that leadership lasts, and not in a later term of this replica.
    pub async fn propose_as<M: prost::Message + Clone + 'static>(
        &self,
        leader: Option<Leader>,
        command: &M,
        rounds: Option<&Rounds>,
    ) -> Result<impl Future<Output = WriteOutcome> + Send + use<M>, WriteError> {
        if !self.handle.guards.has_proposed() && self.observer.is_leader() {
            self.handle.guards.note_proposal();
        }
        let command = encode::command(command).await;
        let command = command.map_err(|error| WriteError::Refused(error.to_string()))?;
        self.propose_encoded(leader, command, rounds).await
    }

    pub(super) async fn propose_encoded(
        &self,
        leader: Option<Leader>,
        command: Command,
        rounds: Option<&Rounds>,
    ) -> Result<impl Future<Output = WriteOutcome> + Send + use<>, WriteError> {
        let (responder, committed, applied) = openraft::impls::ProgressResponder::new();
        let proposal = Proposal {
            leader: leader.map(|leader| LeaderId::decode(leader.term, leader.node)),
            command,
            responder,
        };
        let ticket = match rounds {
            Some(rounds) => Some(rounds.propose(&self.handle, &self.observer, proposal).await),
            None => {
                let sent = proposal.send(&self.handle.raft, &self.handle.gate).await;
                sent.map_err(|fatal| WriteError::Stopped(fatal.to_string()))?;
                None
            }
        };
        let backlog = Arc::clone(self.handle.log.backlog());
        Ok(async move {
            // Unused, but openraft logs a warning if it is dropped.
            let _committed = committed;
            match applied.await {
                Ok(Ok(response)) => {
                    if let Some(ticket) = ticket {
                        ticket.finish();
                    }
                    Ok(response.data)
                }
                Ok(Err(error)) => {
                    backlog.resume();
                    Err(client_write_error(error))
                }
                Err(_) => Err(WriteError::Stopped("its task ended".to_owned())),
            }
        })
    }

    /// Appends a command to the log, and waits until it is applied.
    pub async fn write<M: prost::Message + Clone + 'static>(&self, command: &M) -> WriteOutcome {
        self.propose_as(None, command, None).await?.await
    }
}
