//! The status of the cluster, its nodes and its groups.

use std::collections::{BTreeMap, BTreeSet};

use weir_admin_api::cluster::{LastPoint, Status};
use weir_admin_api::groups::{Group, Move, Replica};
use weir_admin_api::nodes::{Node, Versions};
use weir_consensus::raft::ReplicaStatus;
use weir_meta::placement::Space;
use weir_meta::plan::{meta_voters, necessary_moves, optional_moves};
use weir_meta::{GroupId, MetaState, NodeId, NodeState};

use super::Admin;
use crate::control::{ReplicaHealth as _, in_use};
use crate::replicas::calls::group_status;
use crate::work::WorkKind;

impl Admin {
    /// Status of the whole cluster, without the groups' sizes and the refused clients.
    pub async fn status(&self) -> Status {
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
        // Unfit leaders hand over their groups if they can. The groups that they keep accept no writes, or expire streams
        // by a wrong clock.
        let leaders = groups.iter().filter_map(|group| group.leader_node).chain(meta_leader);
        let unfit_leaders: BTreeSet<u64> = leaders.filter(|node| trouble_of(&nodes, *node).is_some()).collect();
        let replicas = groups.iter().flat_map(|group| &group.replicas);
        // This node refuses requests by what its pings say, and those notice a node's return up to a second later.
        let is_silent = |line: &&Replica| !line.answers || self.peers.reachability().is_silent(line.node);
        let silent_nodes: BTreeSet<u64> = replicas.filter(is_silent).map(|line| line.node).collect();
        let health = self.findings();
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
        // Removed nodes count as joined, as the configuration may still list them.
        let missing_nodes = self.configured_nodes.saturating_sub(nodes.len());
        let splits = if self.is_splitting(&state) {
            Some(self.splits().await)
        } else {
            None
        };
        let mut status = Status {
            cluster: self.cluster_id(),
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
            settled: is_stable && is_served && missing_nodes == 0,
            silent_nodes: Vec::from_iter(silent_nodes),
            unfit_leaders: Vec::from_iter(unfit_leaders),
            moves: state.moves(),
            wanted_replicas: state.wanted_replicas(),
            replication_factor: state.cluster().map_or(0, |cluster| cluster.replication_factor),
            nodes,
            missing_nodes,
            splits,
            tier: self.tier(),
            backed_up_at: Some(state.backed_up_at()).filter(|at| *at > 0),
            last_point: state.last_point().map(|point| LastPoint {
                completed_at: point.completed_at,
                age_seconds: self.now_seconds().saturating_sub(point.completed_at),
                interval_seconds: point.interval,
                full_due_at: point.full_due_at,
            }),
            ..health
        };
        if let Some(warning) = self.majority_warning(&status) {
            status.warnings.insert(0, warning);
        }
        status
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
    pub fn nodes(&self) -> Vec<Node> {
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

    /// The nodes, with what they report about themselves now.
    pub(super) async fn surveyed_nodes(&self, state: &MetaState) -> Vec<Node> {
        let mut nodes = self.nodes();
        let responses = self.upgrader.survey.round(in_use(state)).await;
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
                    self.upgrader.versions.known(),
                    Some(own_error_ms),
                    self.assess().trouble().unwrap_or_default().to_owned(),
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
        let state = self.state();
        let calls = state.groups().iter().map(|(id, info)| self.group(&state, *id, info));
        futures_util::future::join_all(calls).await
    }

    pub(super) async fn group(&self, state: &MetaState, id: GroupId, info: &weir_meta::GroupInfo) -> Group {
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
