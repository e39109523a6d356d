//! The moves that have not begun: those that wait for their turn, and those that fit nowhere.

use bytesize::ByteSize;
use weir_meta::placement::ClusterSpace;
use weir_meta::plan::{groups_without_room, necessary_moves, optional_moves};
use weir_meta::{Command, GroupId, MetaState};

use super::AdminError;
use super::control::Control;
use crate::base::text::list;
use crate::control::{ReplicaHealth as _, in_use};

/// The status plans at most this many moves ahead, as planning takes time.
const MAX_QUEUED_MOVES: usize = 64;

/// A copy that begins once other moves have ended.
pub(super) struct QueuedCopy {
    pub(super) node: u64,
    pub(super) group: u64,
    pub(super) store_bytes: u64,
}

impl Control {
    /// The moves that the planners would start next, by the last survey.
    pub(super) fn queued_copies(&self) -> Vec<QueuedCopy> {
        let state = self.repairs.without_dead_nodes(&self.state());
        if state.moves() == 0 {
            return Vec::new();
        }
        let space = self.reconciler.space(&state);
        let limit = state.moves() + MAX_QUEUED_MOVES;
        let mut moves = necessary_moves(&state, &space, limit);
        if moves.is_empty() {
            moves = optional_moves(&state, &space, limit);
        }
        let copies = moves.into_iter().filter_map(|command| {
            Some(QueuedCopy {
                node: command.to?.0,
                group: command.group.0,
                store_bytes: space.store_bytes(command.group),
            })
        });
        copies.collect()
    }

    /// The groups that need a replica for which no node has room, by the last survey.
    pub(super) fn groups_without_room(&self) -> Vec<GroupId> {
        let state = self.repairs.without_dead_nodes(&self.state());
        groups_without_room(&state, &self.reconciler.space(&state))
    }

    pub(super) fn room_warning(&self, groups: &[GroupId]) -> Option<String> {
        let needs = describe_needs(groups, &self.reconciler.space(&self.state()))?;
        Some(format!("replicas wait for room: {needs}"))
    }

    /// Refuses a command that asks for replicas to be moved to nodes which lack the room.
    pub(super) async fn check_room(&self, command: Command) -> Result<(), AdminError> {
        if !matches!(
            command,
            Command::SetDraining(_) | Command::ReplaceNode(_) | Command::StartMove(_)
        ) {
            return Ok(());
        }
        self.survey.round(in_use(&self.state())).await;
        let before = self.groups_without_room();
        let mut state = MetaState::clone(&self.repairs.without_dead_nodes(&self.state()));
        if state.apply(command).is_err() {
            // The meta group decides that, by a state that may be newer.
            return Ok(());
        }
        let space = self.reconciler.space(&state);
        let mut groups = groups_without_room(&state, &space);
        groups.retain(|group| !before.contains(group));
        match describe_needs(&groups, &space) {
            Some(needs) => Err(AdminError::Impossible(format!("the replicas would not fit: {needs}"))),
            None => Ok(()),
        }
    }
}

/// `None` if there are no groups.
fn describe_needs(groups: &[GroupId], space: &ClusterSpace) -> Option<String> {
    if groups.is_empty() {
        return None;
    }
    let bytes = ByteSize(groups.iter().map(|group| space.needed_bytes(*group)).sum());
    let groups = list("group", groups.iter().map(|group| group.0));
    Some(format!(
        "the nodes that could take {groups} lack room for {} beside their reserves. Enlarge their disks, add a node, or \
         delete streams",
        bytes.display().si()
    ))
}
