//! Brings a group to the members that the meta group's state gives it.
//!
//! A move takes four steps. The group's leader adds a learner, the learner catches up, a joint change replaces the old
//! voter by the new one, and the old replica is removed. Each step is based on the membership that the leader reports. The
//! leader refuses it if the membership has changed since. The meta group's state records only what the group has committed.
//! A node deletes its replica once the state no longer has it.

use std::collections::{BTreeMap, BTreeSet};

use weir_consensus::raft::ReplicaStatus;
use weir_meta::plan::is_stranded;
use weir_meta::{Command, GroupId, GroupInfo, MetaState, NodeId, Replica, ReplicaId};

use super::reconcile::{Reconciler, all_voters, is_caught_up};
use crate::replication::replicas::calls::{
    add_learner, change_members, group_status, has_caught_up, leads, remove_learners, set_voters, transfer_leadership,
};

/// A group with a leader, and the leader's status.
struct GroupWithLeader<'a> {
    group: GroupId,
    info: &'a GroupInfo,
    leader: Replica,
    status: ReplicaStatus,
}

impl Reconciler {
    /// Takes the next step for every group with a move, or for `all` groups. Returns the leaders' nodes.
    pub(super) async fn groups(&self, state: &MetaState, all: bool) -> BTreeMap<GroupId, NodeId> {
        let groups = state.groups().iter().filter(|(_, info)| all || info.change.is_some());
        let steps = groups.map(|(group, info)| async move {
            let (leader, status) = self.leader(*group, info).await?;
            let led = GroupWithLeader {
                group: *group,
                info,
                leader,
                status,
            };
            self.step(state, &led).await;
            Some((*group, leader.node))
        });
        let leaders = futures_util::future::join_all(steps).await;
        leaders.into_iter().flatten().collect()
    }

    /// The leader with the latest term. An older one may not know yet that it was replaced.
    async fn leader(&self, group: GroupId, info: &GroupInfo) -> Option<(Replica, ReplicaStatus)> {
        let replicas = info.replicas.iter().copied().chain(info.incoming());
        let calls = replicas.map(|replica| async move {
            let status = group_status(&self.peers, group.0, replica.id.0, replica.node.0).await;
            status.map(|status| (replica, status))
        });
        let responses = futures_util::future::join_all(calls).await;
        let leaders = responses.into_iter().flatten().filter(|(_, status)| status.is_leader);
        leaders.max_by_key(|(_, status)| status.term)
    }

    async fn step(&self, state: &MetaState, led: &GroupWithLeader<'_>) {
        let GroupWithLeader { info, status, .. } = led;
        let voters = all_voters(status);
        let is_joint = status.voters.len() > 1;
        // A joint configuration is completed before anything else. It is never rolled back.
        let goal = match status.voters.last() {
            Some(last) if is_joint => last.clone(),
            _ => info.wanted().iter().map(|replica| replica.id.0).collect(),
        };
        if !is_joint {
            let is_learner = info.incoming().is_some_and(|to| !voters.contains(&to.id.0));
            if is_learner && (is_stranded(state, info) || self.lacks_room(state, led)) {
                return self.abort_move(led).await;
            }
            if voters == goal {
                return self.finish(led, goal).await;
            }
            let missing = |replica: &Replica| !status.members.contains_key(&replica.id.0);
            if let Some(new) = info.wanted().into_iter().find(missing) {
                let added = self.change(led, add_learner(new.id.0, new.node.0)).await;
                tracing::info!(group = %led.group, replica = %new.id, added, "adding a replica");
                return;
            }
            if goal.iter().any(|id| !voters.contains(id) && !is_caught_up(status, *id)) {
                return;
            }
            // The leader sees only the log. A voter that has yet to apply it would make its node unready.
            if let Some(new) = info.incoming()
                && is_learner
                && !has_caught_up(&self.peers, led.group.0, new.id.0, new.node.0).await
            {
                return;
            }
        }
        if !goal.contains(&led.leader.id.0) {
            // A leader that is about to be removed transfers its leadership first, so that the group always has a leader.
            let candidates = goal
                .iter()
                .filter(|id| voters.contains(id) && is_caught_up(status, **id));
            for target in candidates {
                if transfer_leadership(&self.peers, led.group.0, led.leader.id.0, led.leader.node.0, *target)
                    .await
                    .is_ok()
                {
                    return;
                }
            }
        }
        let changed = self.change(led, set_voters(&goal)).await;
        tracing::info!(group = %led.group, voters = ?goal, changed, "changing a group's voters");
    }

    /// Whether the move's target has found that the copy does not fit, and the planner agrees. Such a move would keep the
    /// replica from going to another node, and other moves from starting.
    fn lacks_room(&self, state: &MetaState, led: &GroupWithLeader<'_>) -> bool {
        let reports = self.space_reports();
        let report = led.info.incoming().and_then(|to| reports.get(&to.node));
        let has_refused = report.is_some_and(|report| report.groups_without_room.contains(&led.group.0));
        has_refused && self.space(state).is_overbooked(led.group)
    }

    /// Completes a move, once the group has the intended voters.
    async fn finish(&self, led: &GroupWithLeader<'_>, goal: BTreeSet<u64>) {
        // Until the change is committed, another leader may continue with the old voters.
        if !led.status.is_settled {
            return;
        }
        if led.info.change.is_some() {
            // The status may come from a deposed leader, and describe an earlier time when the group had the same voters.
            if !leads(&self.peers, led.group.0, led.leader.id.0, led.leader.node.0).await {
                return;
            }
            let command = Command::FinishMove {
                group: led.group,
                replicas: goal.into_iter().map(ReplicaId).collect(),
            };
            let finished = self.commands.run(command).await;
            tracing::info!(group = %led.group, ?finished, "replica move finished");
            return;
        }
        // Members left over from aborted moves.
        let members: BTreeSet<u64> = led.status.members.keys().copied().collect();
        let left: BTreeSet<u64> = members.difference(&goal).copied().collect();
        if !left.is_empty() {
            let removed = self.change(led, remove_learners(&left)).await;
            tracing::info!(group = %led.group, replicas = ?left, removed, "removing non-voting replicas");
        }
    }

    /// Aborts a move whose new replica has no vote yet. First, the group commits that the replica is no member. After
    /// that, no request sent earlier can add it.
    async fn abort_move(&self, led: &GroupWithLeader<'_>) {
        let Some(change) = led.info.change else { return };
        let Some(to) = change.to else { return };
        let removed = self.change(led, remove_learners(&BTreeSet::from([to.id.0]))).await;
        tracing::info!(group = %led.group, replica = %to.id, removed, "removing the new replica of an aborted move");
        if removed {
            let command = Command::AbortMove {
                group: led.group,
                started_version: change.started_version,
            };
            // Only one attempt, on this node: later, another node may have continued the move.
            let aborted = self.commands.run_here(command).await;
            tracing::info!(group = %led.group, ?aborted, "replica move aborted");
        }
    }

    /// Asks the group's leader for a membership change. Returns whether it was made.
    async fn change(&self, led: &GroupWithLeader<'_>, change: weir_proto::control::change_members::Change) -> bool {
        let changed = change_members(&self.peers, led.group.0, &led.status, led.leader.node.0, change).await;
        if let Err(error) = &changed {
            tracing::debug!(group = %led.group, ?error, "changing a group's members failed");
        }
        changed.is_ok()
    }
}
