//! Whether the disk has space for writes, entries, snapshots and a long log.

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::peer::{Method, Status};
use weir_consensus::raft::{Allowance, command_of};
use weir_journal::SpaceStatus;
use weir_proto::{entry, raft};

use super::Host;
use super::replica::LocalReplica;
use crate::replication::group::needs_room::batch_needs_room;

impl Host {
    /// Whether the journal and the stores have space for writes. Without space, writes are refused before they are
    /// proposed.
    pub(crate) fn has_space(&self) -> bool {
        let local = self.local();
        let is_waiting_for_space = local.as_ref().is_some_and(|local| local.machine.is_waiting_for_space());
        let can_reuse = || local.is_some_and(|local| local.can_reuse_space());
        !is_waiting_for_space
            && self.context.journal.space() == SpaceStatus::Ok
            && (self.context.disk.has_room() || can_reuse())
    }

    /// Whether there is space for commands that need hardly any.
    pub(crate) fn has_minimal_space(&self) -> bool {
        let is_waiting_for_space = self.local().is_some_and(|local| local.machine.is_waiting_for_space());
        !is_waiting_for_space && self.context.journal.space() != SpaceStatus::Full
    }

    fn refuse_for_space(&self, local: &LocalReplica) {
        local.lag.note_refusal();
        self.fall_behind(local);
    }

    /// Whether a write could only be committed from the reserves of full followers.
    pub(crate) fn is_majority_full(&self) -> bool {
        let table = self.context.routing.now();
        let nodes = table.replicas(self.id).iter().map(|(_, node)| *node);
        self.context.peers.reachability().is_majority_full(nodes)
    }

    /// Whether the local replica, if there is one, has the space for a leader's writes.
    pub(crate) fn has_space_to_follow(&self) -> bool {
        let Some(local) = self.local() else {
            return true;
        };
        // An append to a full journal would block the replica's Raft task.
        let is_journal_full = self.context.journal.space() == SpaceStatus::Full;
        !is_journal_full && (self.context.disk.has_room_to_follow() || local.can_reuse_space())
    }

    /// Whether the local follower accepts these entries.
    pub(crate) fn admits_entries(&self, request: &raft::AppendRequest) -> bool {
        if self.has_space_to_follow() {
            return true;
        }
        let needs_room = |entry: &&raft::Entry| {
            let batch = command_of(entry).and_then(|command| entry::Batch::decode(command).ok());
            batch.is_some_and(|batch| batch_needs_room(&batch))
        };
        let Some(local) = self.local() else {
            return true;
        };
        let Some(first) = request.entries.iter().find(needs_room) else {
            return true;
        };
        let first_index = first.log_id.map_or(0, |id| id.index);
        let committed = request.leader_commit.map_or(0, |id| id.index);
        if first_index > committed {
            return local.lag.is_needed_for(first_index, committed);
        }
        self.refuse_for_space(&local);
        false
    }

    /// Tells the replica for whom it may keep more of its log than usual.
    pub(super) fn update_log_allowance(&self, local: &LocalReplica) {
        let usage = local.machine.with_replica_store(|store| store.disk_usage());
        local.replica.checkpointer.set_allowance(Allowance {
            room: self.context.disk.log_room(),
            store_bytes: usage.map(|_| self.store_bytes()),
        });
    }

    /// Responds to a leader that lacks the entries which the local replica needs.
    pub(crate) async fn serve_copy_notice(&self, local: &LocalReplica, notice: Bytes) -> (Status, Bytes) {
        let responder = &local.replica.responder;
        let response = responder.respond(Method::CopyNotice, notice).await;
        if !responder.needs_copy() {
            return response;
        }
        if self.context.disk.has_room_to_follow() {
            self.fall_behind(local);
            return response;
        }
        // The leader refuses writes if its majority depends on this replica.
        self.refuse_for_space(local);
        (Status::StorageFull, Bytes::new())
    }
}
