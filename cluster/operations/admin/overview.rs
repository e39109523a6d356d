//! The status of the cluster, its nodes and its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};
use futures_util::future::join_all;
use tokio::time::timeout;
use weir_admin_api::cluster::{LastPoint, Status};
use weir_admin_api::groups::{Group, Move, Replica};
use weir_admin_api::nodes::{Node, Versions};
use weir_consensus::peer::Peers;
use weir_consensus::raft::ReplicaStatus;
use weir_meta::placement::ClusterSpace;
use weir_meta::plan::{meta_voters, necessary_moves, optional_moves};
use weir_meta::{GroupId, MetaState, NodeId, NodeState};

use super::settled::{Facts, NodeFacts, is_settled};
use super::{Control, Jobs, LocalNode, LongWork, Recoveries, Settings, Splitting, Tiering};
use crate::control::{Commands, Reconciler, ReplicaHealth as _, Survey, Surveyed, in_use};
use crate::operations::repair::Repairs;
use crate::replication::lease::Leases;
use crate::replication::replicas::ReplicaManager;
use crate::replication::replicas::calls::group_status;

/// How long the status waits for a follower of the meta group, which learns of a commit only with its leader's next message.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);
const APPLY_PAUSE: Duration = Duration::from_millis(50);

/// The meta group, by the responses of its replicas.
#[derive(Default)]
struct MetaGroup {
    /// The node that leads it, with a majority behind it.
    leader_node: Option<u64>,
    /// The replicas that have applied all that the leader had, by node.
    current: BTreeMap<u64, ReplicaStatus>,
}

/// The status of the cluster, its nodes and its groups.
pub struct Overview {
    pub(super) control: Arc<Control>,
    pub(super) local: Arc<LocalNode>,
    pub(super) settings: Arc<Settings>,
    pub(super) work: Arc<LongWork>,
    pub(super) jobs: Arc<Jobs>,
    pub(super) splits: Arc<Splitting>,
    pub(super) tier: Arc<Tiering>,
    pub(super) recovery: Arc<Recoveries>,
    pub(super) commands: Arc<Commands>,
    pub(super) peers: Arc<Peers>,
    pub(super) survey: Arc<Survey>,
    pub(super) leases: Arc<Leases>,
    pub(super) reconciler: Reconciler,
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) repairs: Arc<Repairs>,
    pub(super) node: NodeId,
    pub(super) configured_nodes: usize,
    /// Held while the replicas of all groups are asked for their status. These requests share links with heartbeats.
    pub(super) status_queries: tokio::sync::Mutex<()>,
}

impl Overview {
    /// Status of the whole cluster, without the groups' sizes and the refused clients.
    pub async fn status(&self) -> Status {
        // This comes first, so that the state and the nodes' reports are at least as recent as the meta group's leader.
        let meta = self.meta_group().await;
        let meta_leader = meta.leader_node;
        let state = self.control.state();
        let groups = self.groups().await;
        let responses = self.survey.round(in_use(&state)).await;
        let nodes = self.surveyed_nodes(&responses);
        // Unfit leaders hand over their groups if they can. The groups that they keep accept no writes, or expire streams
        // by a wrong clock.
        let leaders = groups.iter().filter_map(|group| group.leader_node).chain(meta_leader);
        let unfit_leaders: BTreeSet<u64> = leaders.filter(|node| trouble_of(&nodes, *node).is_some()).collect();
        let replicas = groups.iter().flat_map(|group| &group.replicas);
        // This node refuses requests by what its pings say, and those notice a node's return up to a second later.
        let is_silent = |line: &&Replica| !line.answers || self.peers.reachability().is_silent(line.node);
        let silent_nodes: BTreeSet<u64> = replicas.filter(is_silent).map(|line| line.node).collect();
        let health = self.findings();
        // Removed nodes count as joined, as the configuration may still list them.
        let missing_nodes = self.configured_nodes.saturating_sub(nodes.len());
        let splits = if self.splits.is_splitting(&state) {
            Some(self.splits.status().await)
        } else {
            None
        };
        let mut status = Status {
            cluster: self.control.cluster_id(),
            answered_by: self.node.0,
            version: state.version(),
            cluster_version: state.cluster_version(),
            meta_leader,
            groups: groups.len(),
            groups_without_leader: groups
                .iter()
                .filter(|group| group.leader.is_none())
                .map(|group| group.id)
                .collect(),
            silent_nodes: Vec::from_iter(silent_nodes),
            unfit_leaders: Vec::from_iter(unfit_leaders),
            moves: state.moves(),
            wanted_replicas: state.wanted_replicas(),
            replication_factor: state.cluster().map_or(0, |cluster| cluster.replication_factor),
            nodes,
            missing_nodes,
            splits,
            tier: self.tier.status(),
            backed_up_at: Some(state.backed_up_at()).filter(|at| *at > 0),
            last_point: state.last_point().map(|point| LastPoint {
                completed_at: point.completed_at,
                age_seconds: self.local.now_seconds().saturating_sub(point.completed_at),
                interval_seconds: point.interval,
                full_due_at: point.full_due_at,
            }),
            ..health
        };
        if let Some(warning) = self.majority_warning(&status) {
            status.warnings.insert(0, warning);
        }
        status.settled = is_settled(&Facts {
            status: &status,
            is_layout_changing: self.is_layout_changing(&state),
            nodes: self.node_facts(&status, &state, &meta, responses),
        });
        status
    }

    fn is_layout_changing(&self, state: &Arc<MetaState>) -> bool {
        !is_placement_done(&self.repairs.without_dead_nodes(state), &self.reconciler.space(state))
            || self.splits.awaits_split(state)
            // A node that has joined meanwhile may call for moves or a split.
            || self.control.state().nodes() != state.nodes()
    }

    fn node_facts(
        &self,
        status: &Status,
        state: &MetaState,
        meta: &MetaGroup,
        mut responses: BTreeMap<u64, Surveyed>,
    ) -> Vec<NodeFacts> {
        // Right after the bootstrap only the first node votes, whatever the state intends.
        let voters = [BTreeSet::from_iter(state.meta_voters().iter().map(|replica| replica.0))];
        let counts = |node: &&Node| node.id == self.node.0 || in_use(state).any(|(id, _)| id == node.id);
        let facts = status.nodes.iter().filter(counts).map(|node| NodeFacts {
            is_expected: node.replicas > 0 || node.votes_in_meta_group || node.answers,
            knows_state: meta
                .current
                .get(&node.id)
                .is_some_and(|replica| replica.voters == voters),
            report: if node.id == self.node.0 {
                Some(self.local.own_report())
            } else {
                let response = responses.remove(&node.id).filter(|response| response.uuid == node.uuid);
                response.and_then(|response| response.health)
            },
        });
        facts.collect()
    }

    async fn meta_group(&self) -> MetaGroup {
        let state = self.control.state();
        let members = state.nodes().iter().filter(|(_, info)| info.state.in_use());
        let calls = members.map(|(node, info)| async {
            Some((node.0, group_status(&self.peers, 0, info.meta_replica.0, node.0).await?))
        });
        let replicas = BTreeMap::from_iter(join_all(calls).await.into_iter().flatten());
        let Some(leader) = majority_leader(replicas.values()).cloned() else {
            return MetaGroup::default();
        };
        let waits = replicas
            .into_iter()
            .map(|(node, replica)| self.await_applied(node, replica, leader.applied));
        MetaGroup {
            leader_node: leader.members.get(&leader.replica).copied(),
            current: join_all(waits).await.into_iter().flatten().collect(),
        }
    }

    /// A node with the status of its replica of the meta group, if that has applied the entry `index`, or does so soon. Without
    /// the wait, a cluster whose state changes several times a second would never be settled.
    async fn await_applied(&self, node: u64, replica: ReplicaStatus, index: u64) -> Option<(u64, ReplicaStatus)> {
        if replica.applied >= index {
            return Some((node, replica));
        }
        let poll = || async {
            let status = group_status(&self.peers, 0, replica.replica, node).await;
            status.filter(|status| status.applied >= index).ok_or(())
        };
        let pauses = ConstantBuilder::new().with_delay(APPLY_PAUSE).without_max_times();
        Some((node, timeout(APPLY_TIMEOUT, poll.retry(pauses)).await.ok()?.ok()?))
    }

    /// The nodes, without what they report about themselves.
    #[must_use]
    pub fn nodes(&self) -> Vec<Node> {
        let state = self.control.state();
        let loads = state.loads();
        // The voters according to Raft. The state has the intended ones, of which some do not vote yet right after the
        // bootstrap.
        let voters: BTreeSet<u64> = self
            .commands
            .replica()
            .observer
            .status()
            .voters
            .into_iter()
            .flatten()
            .collect();
        let describe = |(id, info): (&NodeId, &weir_meta::NodeInfo)| {
            let is_leaving = !matches!(info.state, NodeState::Active | NodeState::Removed);
            let in_the_way = is_leaving.then(|| {
                let reasons = weir_meta::plan::may_remove(&state, *id).err().unwrap_or_default();
                reasons.iter().map(ToString::to_string).collect()
            });
            Node {
                id: id.0,
                uuid: info.uuid.to_string(),
                peer_address: info.addresses.peer.to_string(),
                client_address: info.addresses.client.to_string(),
                admin_address: info.addresses.admin.to_string(),
                zone: info.zone.to_string(),
                state: info.state.to_string(),
                answers: info.state.in_use() && self.peers.reachability().responds(id.0),
                replicas: loads.get(id).copied().unwrap_or_default(),
                votes_in_meta_group: voters.contains(&info.meta_replica.0),
                in_the_way,
                program: None,
                cluster_versions: None,
                clock_ahead_ms: None,
                trouble: None,
            }
        };
        state.nodes().iter().map(describe).collect()
    }

    /// The nodes, with what they have reported about themselves in a survey.
    pub(super) fn surveyed_nodes(&self, responses: &BTreeMap<u64, Surveyed>) -> Vec<Node> {
        let mut nodes = self.nodes();
        let own_error_ms = self.manager.context().time.error_ms();
        for node in &mut nodes {
            let (program, versions, clock_ahead_ms, trouble) = match responses.get(&node.id) {
                Some(response) if response.uuid == node.uuid => (
                    response.program.clone(),
                    response.versions,
                    response.ahead_ms.map(|ahead_ms| ahead_ms.saturating_add(own_error_ms)),
                    response.trouble.clone(),
                ),
                _ if node.id == self.node.0 => (
                    env!("CARGO_PKG_VERSION").to_owned(),
                    self.manager.context().versions.known(),
                    Some(own_error_ms),
                    self.local.assess().trouble().unwrap_or_default().to_owned(),
                ),
                _ => continue,
            };
            node.program = Some(program);
            node.cluster_versions = Some(Versions {
                oldest: versions.oldest,
                newest: versions.newest,
            });
            node.clock_ahead_ms = Some(clock_ahead_ms);
            node.trouble = Some(trouble);
        }
        nodes
    }

    /// Status of all groups, from those replicas that respond, without their sizes.
    pub async fn groups(&self) -> Vec<Group> {
        let _guard = self.status_queries.lock().await;
        let state = self.control.state();
        let calls = state.groups().iter().map(|(id, info)| self.group(&state, *id, info));
        join_all(calls).await
    }

    pub(super) async fn group(&self, state: &MetaState, id: GroupId, info: &weir_meta::GroupInfo) -> Group {
        let replicas: Vec<_> = info.replicas.iter().copied().chain(info.incoming()).collect();
        let calls = replicas
            .iter()
            .map(|replica| group_status(&self.peers, id.0, replica.id.0, replica.node.0));
        let statuses: Vec<Option<ReplicaStatus>> = join_all(calls).await;
        let leader = majority_leader(statuses.iter().flatten());
        let matched: BTreeMap<u64, u64> = leader.map(|leader| leader.matched.clone()).unwrap_or_default();
        let lag = |replica: u64| {
            let leader = leader?;
            let last_matched = if replica == leader.replica {
                leader.last_log
            } else {
                *matched.get(&replica)?
            };
            Some(leader.last_log.saturating_sub(last_matched))
        };
        let leader_id = leader.map(|leader| leader.replica);
        let node_of = |id: u64| {
            replicas
                .iter()
                .find(|replica| replica.id.0 == id)
                .map(|replica| replica.node.0)
        };
        Group {
            id: id.0,
            leader: leader_id,
            leader_node: leader_id.and_then(node_of),
            term: leader.map_or(0, |leader| leader.term),
            applied: leader.map_or(0, |leader| leader.applied),
            replicas: replicas
                .iter()
                .zip(&statuses)
                .map(|(replica, status)| Replica {
                    id: replica.id.0,
                    node: replica.node.0,
                    answers: status.is_some(),
                    lag: lag(replica.id.0),
                })
                .collect(),
            change: info.change.map(|change| {
                let from = change
                    .from
                    .map_or_else(|| "nothing".to_owned(), |from| format!("replica {from}"));
                let to = change.to.map_or_else(
                    || "nothing".to_owned(),
                    |to| format!("replica {} on node {}", to.id, to.node),
                );
                format!("{from} is being replaced by {to}")
            }),
            r#move: info.change.map(|change| Move {
                from_node: change.from.and_then(|from| node_of(from.0)),
                to_node: change.to.map(|to| to.node.0),
            }),
            slots: state.slots_of(id).len(),
            parent: state.splits().parents.get(&id).map(|parent| parent.0),
            streams: None,
            bytes: None,
        }
    }
}

/// Why groups suffer if `node` leads them.
pub(super) fn trouble_of(nodes: &[Node], node: u64) -> Option<&str> {
    let trouble = nodes.iter().find(|status| status.id == node)?.trouble.as_deref();
    trouble.filter(|trouble| !trouble.is_empty())
}

/// Whether the planners have nothing left to do. A necessary move that waits for room is left to do.
fn is_placement_done(state: &MetaState, space: &ClusterSpace) -> bool {
    state.moves() == 0
        && necessary_moves(state, &ClusterSpace::default(), 1).is_empty()
        && optional_moves(state, space, 1).is_empty()
        && meta_voters(state, state.meta_voters()) == *state.meta_voters()
}

/// The leader that a majority follows, by the responses of a group's replicas. A partitioned leader goes on believing that
/// it leads.
fn majority_leader<'a>(statuses: impl Iterator<Item = &'a ReplicaStatus> + Clone) -> Option<&'a ReplicaStatus> {
    // Two replicas may report that they lead, until the old leader sees the new term.
    let leaders = statuses.clone().filter(|status| status.is_leader);
    let leader = leaders.max_by_key(|status| status.term)?;
    let follows = |status: &&ReplicaStatus| (status.term, status.leader) == (leader.term, Some(leader.replica));
    let followers: BTreeSet<u64> = statuses.filter(follows).map(|status| status.replica).collect();
    let is_majority = |voters: &BTreeSet<u64>| voters.intersection(&followers).count() * 2 > voters.len();
    leader.voters.iter().all(is_majority).then_some(leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(replica: u64, term: u64, leader: u64) -> ReplicaStatus {
        ReplicaStatus {
            replica,
            term,
            is_leader: replica == leader,
            leader: Some(leader),
            voters: vec![[1, 2, 3].into()],
            ..ReplicaStatus::default()
        }
    }

    #[test]
    fn leader_needs_majority_of_followers() {
        let leader = |statuses: &[ReplicaStatus]| majority_leader(statuses.iter()).map(|status| status.replica);
        assert_eq!(leader(&[status(1, 4, 1), status(2, 4, 1)]), Some(1));
        // The others do not respond, or follow another leader that does not.
        assert_eq!(leader(&[status(1, 4, 1)]), None);
        assert_eq!(leader(&[status(1, 4, 1), status(2, 5, 3)]), None);
        // A partitioned leader still believes that it leads.
        assert_eq!(leader(&[status(1, 4, 1), status(2, 5, 3), status(3, 5, 3)]), Some(3));
        assert_eq!(leader(&[status(2, 4, 1), status(3, 4, 1)]), None);
    }
}
