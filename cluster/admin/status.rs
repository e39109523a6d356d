//! The status of the cluster, its nodes and its groups.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use weir_consensus::raft::ReplicaStatus;
use weir_consensus::version::Versions;
use weir_meta::placement::Space;
use weir_meta::plan::{meta_voters, necessary_moves, optional_moves};
use weir_meta::{GroupId, MetaState, NodeId, NodeState};

use super::Admin;
use crate::control::{ReplicaHealth as _, in_use};
use crate::replicas::calls::group_status;
use crate::work::WorkKind;

/// Status of the whole cluster.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster: String,
    /// The node that reports this status.
    pub answered_by: u64,
    /// Version of the control plane's state on that node.
    pub version: u64,
    /// The cluster version in force. It decides which rules the nodes apply.
    pub cluster_version: u32,
    /// The node that leads the meta group, if any.
    pub meta_leader: Option<u64>,
    /// Number of groups, with and without a leader.
    pub groups: usize,
    /// Groups without a leader that responds.
    pub groups_without_leader: Vec<u64>,
    /// Nodes with a replica that does not respond.
    pub silent_nodes: BTreeSet<u64>,
    /// Nodes that lead groups, the meta group among them, but should not: see [`SurveyedNode::trouble`].
    pub unfit_leaders: BTreeSet<u64>,
    /// Number of replica moves in progress.
    pub moves: usize,
    /// Replicas that each group should have now: the replication factor, or fewer if there are not enough active nodes.
    pub wanted_replicas: usize,
    /// How many replicas each group should have once there are as many nodes.
    pub replication_factor: u32,
    /// Whether the cluster is in its intended state: every group has a leader that may lead, all its replicas respond and
    /// are healthy, and nothing is left to move or to elect into the meta group.
    pub settled: bool,
    /// The nodes.
    pub nodes: Vec<NodeStatus>,
}

/// A node.
#[derive(Debug, Clone, Serialize)]
pub struct NodeStatus {
    /// Its id.
    pub id: u64,
    /// The UUID of its data directory.
    pub uuid: String,
    /// Its address for other nodes.
    pub peer_address: String,
    /// Its address for clients.
    pub client_address: String,
    /// Its address for operators.
    pub admin_address: String,
    /// Its zone.
    pub zone: String,
    /// `active`, `draining`, `lost` or `removed`.
    pub state: String,
    /// Whether it responded to the reporting node's last call.
    pub answers: bool,
    /// Number of replicas that it hosts, or is about to host.
    pub replicas: usize,
    /// Whether it votes in the meta group.
    pub votes_in_meta_group: bool,
    /// On a node that is draining or lost: what prevents its removal. Empty when it may be removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_the_way: Option<Vec<String>>,
    /// What the node reports about itself now. Absent if it did not respond or was not asked.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub surveyed: Option<SurveyedNode>,
}

/// What a node reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SurveyedNode {
    /// Version of its program. Empty if it does not report one.
    pub program: String,
    /// The cluster versions that it supports.
    pub cluster_versions: Versions,
    /// How far its clock is ahead of the time that most nodes agree on, in milliseconds. Absent if it does not report
    /// its time.
    pub clock_ahead_ms: Option<i64>,
    /// Why it should not lead groups now. Empty if it may.
    pub trouble: String,
}

/// A group.
#[derive(Debug, Clone, Serialize)]
pub struct GroupStatus {
    /// Its id.
    pub id: u64,
    /// The leading replica, if it responds and a majority follows it.
    pub leader: Option<u64>,
    /// The leader's node.
    pub leader_node: Option<u64>,
    /// The leader's term.
    pub term: u64,
    /// Index of the last entry that the leader has applied.
    pub applied: u64,
    /// The replicas.
    pub replicas: Vec<ReplicaLine>,
    /// The move in progress, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
}

/// One replica of a group.
#[derive(Debug, Clone, Serialize)]
pub struct ReplicaLine {
    /// Its id.
    pub id: u64,
    /// Its node.
    pub node: u64,
    /// Whether it responds.
    pub answers: bool,
    /// Number of entries in the leader's log that it lacks. Absent without a leader.
    pub lag: Option<u64>,
}

impl Admin {
    /// Status of the whole cluster.
    pub async fn status(&self) -> ClusterStatus {
        let state = self.state();
        let groups = self.groups().await;
        let meta = self.meta_leader(&state).await;
        let meta_leader = meta
            .as_ref()
            .and_then(|leader| leader.members.get(&leader.replica).copied());
        // Right after the bootstrap only the first node votes, whatever the state intends.
        let voters = BTreeSet::from_iter(state.meta_voters().iter().map(|replica| replica.0));
        let has_all_voters = meta.is_some_and(|leader| leader.voters == [voters]);
        let nodes = self.surveyed_nodes(&state).await;
        let is_unfit = |id: u64| {
            let mut reports = nodes
                .iter()
                .filter(|node| node.id == id)
                .flat_map(|node| &node.surveyed);
            reports.any(|report| !report.trouble.is_empty())
        };
        // Unfit leaders hand over their groups if they can. The groups that they keep accept no writes, or expire streams
        // by a wrong clock.
        let leaders = groups.iter().filter_map(|group| group.leader_node).chain(meta_leader);
        let unfit_leaders: BTreeSet<u64> = leaders.filter(|node| is_unfit(*node)).collect();
        let replicas = groups.iter().flat_map(|group| &group.replicas);
        // This node refuses requests by what its pings say, and those notice a node's return up to a second later.
        let is_silent = |line: &&ReplicaLine| !line.answers || self.peers.reachability().is_silent(line.node);
        let silent_nodes: BTreeSet<u64> = replicas.filter(is_silent).map(|line| line.node).collect();
        let health = self.health();
        let is_complete = is_placement_done(&self.repairs.without_dead_nodes(&state), &self.reconciler.space(&state))
            && health.problems.is_empty()
            && !health.work.iter().any(|work| work.kind == WorkKind::Copy.name())
            && !self.has_broken_node()
            && has_all_voters
            && state.recovery_step().is_none()
            && !self.has_node_without_auth();
        // A node that has joined meanwhile may call for moves or a split.
        let is_stable = is_complete && !self.awaits_split(&state) && self.state().nodes() == state.nodes();
        let is_served =
            groups.iter().all(|group| group.leader.is_some()) && silent_nodes.is_empty() && unfit_leaders.is_empty();
        ClusterStatus {
            cluster: state
                .cluster()
                .map(|cluster| cluster.id.to_string())
                .unwrap_or_default(),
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
            settled: is_stable && is_served,
            silent_nodes,
            unfit_leaders,
            moves: state.moves(),
            wanted_replicas: state.wanted_replicas(),
            replication_factor: state.cluster().map_or(0, |cluster| cluster.replication_factor),
            nodes,
        }
    }

    /// The replica that leads the meta group and has a majority behind it.
    async fn meta_leader(&self, state: &MetaState) -> Option<ReplicaStatus> {
        let nodes = state.nodes().iter().filter(|(_, info)| info.state.in_use());
        let calls = nodes.map(|(node, info)| group_status(&self.peers, 0, info.meta_replica.0, node.0));
        let statuses = futures_util::future::join_all(calls).await;
        majority_leader(statuses.iter().flatten()).cloned()
    }

    /// The nodes, without what they report about themselves.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeStatus> {
        let state = self.state();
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
            NodeStatus {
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
                surveyed: None,
            }
        };
        state.nodes().iter().map(describe).collect()
    }

    /// The nodes, with what they report about themselves now.
    pub(super) async fn surveyed_nodes(&self, state: &MetaState) -> Vec<NodeStatus> {
        let mut nodes = self.nodes();
        let responses = self.upgrader.survey.round(in_use(state)).await;
        let own_error_ms = self.manager.context().time.error_ms();
        for node in &mut nodes {
            node.surveyed = match responses.get(&node.id) {
                Some(response) if response.uuid == node.uuid => Some(SurveyedNode {
                    program: response.program.clone(),
                    cluster_versions: response.versions,
                    clock_ahead_ms: response.ahead_ms.map(|ahead_ms| ahead_ms.saturating_add(own_error_ms)),
                    trouble: response.trouble.clone(),
                }),
                _ if node.id == self.node.0 => Some(SurveyedNode {
                    program: env!("CARGO_PKG_VERSION").to_owned(),
                    cluster_versions: self.upgrader.versions.known(),
                    clock_ahead_ms: Some(own_error_ms),
                    trouble: self.assess().trouble().unwrap_or_default().to_owned(),
                }),
                _ => None,
            };
        }
        nodes
    }

    /// Status of all groups, from those replicas that respond.
    pub async fn groups(&self) -> Vec<GroupStatus> {
        let _guard = self.status_queries.lock().await;
        let state = self.state();
        let calls = state.groups().iter().map(|(id, info)| self.group(*id, info));
        futures_util::future::join_all(calls).await
    }

    pub(super) async fn group(&self, id: GroupId, info: &weir_meta::GroupInfo) -> GroupStatus {
        let replicas: Vec<_> = info.replicas.iter().copied().chain(info.incoming()).collect();
        let calls = replicas
            .iter()
            .map(|replica| group_status(&self.peers, id.0, replica.id.0, replica.node.0));
        let statuses: Vec<Option<ReplicaStatus>> = futures_util::future::join_all(calls).await;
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
        GroupStatus {
            id: id.0,
            leader: leader_id,
            leader_node: leader_id.and_then(node_of),
            term: leader.map_or(0, |leader| leader.term),
            applied: leader.map_or(0, |leader| leader.applied),
            replicas: replicas
                .iter()
                .zip(&statuses)
                .map(|(replica, status)| ReplicaLine {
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
        }
    }
}

/// Whether the planners have nothing left to do. A necessary move that waits for room is left to do.
fn is_placement_done(state: &MetaState, space: &Space) -> bool {
    state.moves() == 0
        && necessary_moves(state, &Space::default(), 1).is_empty()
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
