//! The reconciler: a loop on the meta group's leader that brings groups to their intended state.
//!
//! Each round reads the current state and takes the next step. No state is kept between rounds, so another node can
//! continue at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use weir_consensus::limits::CAUGHT_UP_ENTRIES;
use weir_consensus::peer::Peers;
use weir_consensus::raft::{ExpectedMembership, ReplicaStatus, rest};
use weir_meta::placement::{ClusterSpace, NodeSpace};
use weir_meta::plan::{may_remove, meta_voters, optional_moves, startable_moves};
use weir_meta::{Command, GroupId, MetaState, NodeId, NodeState, ReplicaId, StartMove};
use weir_proto::control::{ReplicaProblem, SpaceReport, TierReport};

use super::commands::Commands;
use super::meta_group_state::MetaGroupState;
use super::splits::Retries;
use super::survey::{Survey, in_use};
use crate::base::health::HealthState;
use crate::replication::lease::{Leases, Waiter, Work};

const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Timeout of a change of the meta group's members. Two majorities commit it, one after the other.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for a majority to confirm that this node's replica of the meta group leads.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of rounds between two that check all groups and balance the leaders.
const BALANCE_EVERY: u64 = 20;

/// Concurrent moves. Each one copies a group's streams.
const MAX_MOVES: usize = 4;

/// The replicas' health, as the repair component reports it.
pub(crate) trait ReplicaHealth: Send + Sync {
    /// The state that the planners work on: nodes that have been unreachable for too long count as lost.
    fn without_dead_nodes(&self, state: &Arc<MetaState>) -> Arc<MetaState>;

    /// This node's replicas that are not healthy.
    fn problems(&self) -> Vec<ReplicaProblem>;

    /// The room on this node's disk, and the sizes of its stores.
    fn space(&self) -> SpaceReport;

    /// This node's part of the cold tier.
    fn tier(&self) -> Option<TierReport>;
}

/// Dependencies of a round.
#[derive(Clone)]
pub(crate) struct Reconciler {
    pub(crate) commands: Arc<Commands>,
    pub(crate) machine: Arc<MetaGroupState>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) survey: Arc<Survey>,
    pub(crate) health: Arc<HealthState>,
    pub(crate) replicas: Arc<dyn ReplicaHealth>,
    pub(crate) versions: Arc<weir_consensus::version::Compatibility>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) splits: super::SplitOptions,
}

/// What the planners keep from round to round.
struct Planning {
    retries: Retries,
    split_waiter: Waiter,
    move_waiter: Waiter,
}

/// Runs rounds forever. On nodes that do not lead the meta group, they do nothing.
pub(crate) async fn run(reconciler: Reconciler) {
    let mut round = 0_u64;
    let mut planning = Planning {
        retries: Retries::default(),
        split_waiter: reconciler.leases.waiter(Work::Split),
        move_waiter: reconciler.leases.waiter(Work::Move),
    };
    loop {
        rest(ROUND_PAUSE).await;
        if !reconciler.commands.replica().observer.is_leader() {
            planning.split_waiter.clear();
            planning.move_waiter.clear();
            continue;
        }
        round += 1;
        // Asking all leaders twice a second would be too much for an idle cluster.
        let is_balancing_round = round.is_multiple_of(BALANCE_EVERY);
        let moves = reconciler.machine.states().borrow().moves();
        // Groups accept membership changes from any node. So this node must first confirm that it leads the meta group, and
        // knows the latest decisions.
        if (is_balancing_round || moves > 0) && !reconciler.is_confirmed().await {
            continue;
        }
        let state = Arc::clone(&reconciler.machine.states().borrow());
        if state.cluster().is_none() {
            continue;
        }
        let without_dead = reconciler.replicas.without_dead_nodes(&state);
        // The steps of a recovery need each group's replicas to stay where they are.
        if state.recovery_step().is_none() {
            let leaders = reconciler.groups(&without_dead, is_balancing_round).await;
            reconciler
                .plan(&without_dead, is_balancing_round.then_some(&leaders), &mut planning)
                .await;
            reconciler.remove_replaced(&state).await;
        }
        // The groups must not wait for a slow change of the meta group's members. The next round tries again.
        let members = reconciler.reconcile_meta_members(&state, &without_dead);
        if tokio::time::timeout(MEMBERS_TIMEOUT, members).await.is_err() {
            tracing::warn!("a change of the meta group's members is slow");
        }
    }
}

/// The union of all sets of voters.
pub(super) fn all_voters(status: &ReplicaStatus) -> BTreeSet<u64> {
    status.voters.iter().flatten().copied().collect()
}

pub(super) fn is_caught_up(status: &ReplicaStatus, replica: u64) -> bool {
    let matched = status.matched.get(&replica).copied().unwrap_or_default();
    matched > 0 && status.last_log.saturating_sub(matched) <= CAUGHT_UP_ENTRIES
}

impl Reconciler {
    /// Whether this node's replica leads the meta group and has applied everything decided before.
    async fn is_confirmed(&self) -> bool {
        let replica = self.commands.replica();
        let confirmed = async {
            let index = replica.reader.read_index(None).await.ok()?;
            replica.observer.until_applied(index).await.ok()
        };
        matches!(tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await, Ok(Some(())))
    }

    /// Makes every node in use a member of the meta group, and chooses the voters among the nodes of `without_dead`.
    async fn reconcile_meta_members(&self, state: &MetaState, without_dead: &MetaState) {
        let replica = self.commands.replica();
        let status = replica.observer.status();
        // All decisions here are based on this membership. A leader that was replaced meanwhile must not undo later
        // changes.
        let expected = ExpectedMembership(status.membership);
        if status.voters.len() != 1 {
            // Completes an interrupted change by requesting the same voters again.
            if let Some(goal) = status.voters.last() {
                let _ = replica.members.set_voters_keep_learners(goal.clone(), expected).await;
            }
            return;
        }
        let in_use = state.nodes().iter().filter(|(_, info)| info.state.in_use());
        for (node, info) in in_use {
            let id = info.meta_replica.0;
            if !status.members.contains_key(&id) {
                if let Err(error) = replica.members.add_learner(id, node.0, expected).await {
                    tracing::debug!(%node, %error, "a node is not in the meta group yet");
                }
                return;
            }
        }
        let voters = all_voters(&status);
        let current: BTreeSet<ReplicaId> = voters.iter().copied().map(ReplicaId).collect();
        let wanted: BTreeSet<u64> = meta_voters(without_dead, &current).into_iter().map(|id| id.0).collect();
        let is_ready = wanted
            .iter()
            .all(|id| voters.contains(id) || is_caught_up(&status, *id));
        if wanted != voters {
            if is_ready && !wanted.is_empty() {
                // Records the old and the new voters first, so that no node with a vote is removed meanwhile.
                let wanted_ids = wanted.iter().copied().map(ReplicaId);
                let old_and_new: BTreeSet<ReplicaId> = current.iter().copied().chain(wanted_ids).collect();
                if !state.meta_voters().is_superset(&old_and_new) {
                    let _ = self.commands.run(Command::RecordMetaVoters(old_and_new)).await;
                    return;
                }
                let changed = replica.members.set_voters_keep_learners(wanted, expected).await;
                tracing::info!(is_done = changed.is_ok(), "changing the meta group's voters");
            }
            return;
        }
        if *state.meta_voters() != current {
            let _ = self.commands.run(Command::RecordMetaVoters(current)).await;
            return;
        }
        self.drop_meta_members(state, &status).await;
    }

    /// Removes lost nodes once others have taken over their replicas and their vote.
    async fn remove_replaced(&self, state: &MetaState) {
        for (node, info) in state.nodes() {
            if matches!(info.state, NodeState::Lost { .. })
                && may_remove(state, *node).is_ok()
                && self.commands.run_here(Command::RemoveNode(*node)).await.is_ok()
            {
                tracing::info!(%node, "replacing and removing a lost node");
            }
        }
    }

    /// Removes the replicas of lost and removed nodes, which only cost messages.
    async fn drop_meta_members(&self, state: &MetaState, status: &ReplicaStatus) {
        let voters = all_voters(status);
        let gone: BTreeSet<u64> = state
            .nodes()
            .values()
            .filter(|info| matches!(info.state, NodeState::Removed | NodeState::Lost { .. }))
            .map(|info| info.meta_replica.0)
            .filter(|id| status.members.contains_key(id) && !voters.contains(id))
            .collect();
        if !gone.is_empty() {
            let _ = self
                .commands
                .replica()
                .members
                .remove_learners(gone, ExpectedMembership(status.membership))
                .await;
        }
    }

    /// Starts moves and splits. If there are none, and `leaders` has the leaders of all groups, also balances the leaders over the
    /// nodes.
    async fn plan(&self, state: &MetaState, leaders: Option<&BTreeMap<GroupId, NodeId>>, planning: &mut Planning) {
        let mut commands = self
            .plan_with_room(state, |space| startable_moves(state, space, MAX_MOVES))
            .await;
        if commands.is_empty() {
            // Splits are planned on the state with its dead nodes, which the other planners leave out.
            let latest = Arc::clone(&self.machine.states().borrow());
            // Splitting first leaves less to move.
            let is_split_next = self
                .plan_split(&latest, &mut planning.retries, &planning.split_waiter)
                .await;
            if !is_split_next && state.moves() == 0 {
                commands = self
                    .plan_with_room(state, |space| self.balancing_moves(state, space))
                    .await;
            }
            if commands.is_empty() {
                planning.move_waiter.clear();
            } else if planning.move_waiter.check_all(&latest).is_err() {
                commands.clear();
            }
        }
        for command in &commands {
            if let Err(error) = self.commands.run(*command).await {
                tracing::debug!(?command, %error, "a planned change to the cluster failed");
            }
        }
        if commands.is_empty()
            && state.moves() == 0
            && let Some(leaders) = leaders
        {
            self.balance_leaders(state, leaders).await;
        }
    }

    /// Plans moves. If there are any, plans them again by the room that the nodes have now.
    async fn plan_with_room(
        &self,
        state: &MetaState,
        plan: impl Fn(&ClusterSpace) -> Vec<StartMove>,
    ) -> Vec<StartMove> {
        if plan(&self.space(state)).is_empty() {
            return Vec::new();
        }
        self.survey.round(in_use(state)).await;
        plan(&self.space(state))
    }

    /// The room on the nodes, by the last survey.
    pub(crate) fn space(&self, state: &MetaState) -> ClusterSpace {
        let convert = |report: SpaceReport| NodeSpace {
            room_bytes: report.room_bytes,
            store_bytes: (report.store_bytes.into_iter())
                .map(|(group, bytes)| (GroupId(group), bytes))
                .collect(),
        };
        let reports = self.space_reports().into_iter();
        ClusterSpace::new(state, &reports.map(|(node, report)| (node, convert(report))).collect())
    }

    pub(super) fn space_reports(&self) -> BTreeMap<NodeId, SpaceReport> {
        let mut reports = BTreeMap::from([(NodeId(self.survey.node()), self.replicas.space())]);
        for (node, response) in self.survey.latest() {
            reports.extend(response.space.map(|report| (NodeId(node), report)));
        }
        reports
    }

    fn balancing_moves(&self, state: &MetaState, space: &ClusterSpace) -> Vec<StartMove> {
        let mut commands = optional_moves(state, space, MAX_MOVES);
        // A dead node has the fewest replicas, and this node may not have observed it for long enough to count it as dead.
        let reachability = self.peers.reachability();
        commands.retain(|command| !command.to.is_some_and(|to| reachability.is_silent(to.0)));
        // A node that has just joined reports its room only once it has started.
        let reports = self.space_reports();
        commands.retain(|command| command.to.is_none_or(|to| reports.contains_key(&to)));
        commands
    }
}
