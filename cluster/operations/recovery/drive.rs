//! Drives a recovery, on the node that the operator asks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use weir_consensus::raft::{Position, RECOVERY_LEADER};
use weir_meta::plan::{self, Loss, RecoveryOptions, RecoveryPlan};
use weir_meta::{ClusterId, MetaState, NodeId, recoveries};
use weir_proto::control::{self as pb, recover_request::Request};
use weir_proto::raft;

use super::participants::Participants;
use super::survivor::FREEZE_TIMEOUT;
use super::{Recoverer, RecoveryError, RecoveryReport, RecoveryRequest, call};
use crate::base::text;
use crate::control::MetaGroupState;
use crate::replication::replicas::addresses;

/// How long the survivors may take to notice that a node is gone.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(5);
const NOTICE_PAUSE: Duration = Duration::from_millis(250);

/// How long a request waits for nodes that are starting or restarting.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// One attempt, with the nodes that take part.
struct Attempt<'a> {
    recoverer: &'a Arc<Recoverer>,
    id: u64,
    call: Participants,
    /// Whether the survivors must find their objects in their buckets, as a copy takes them along.
    needs_objects: bool,
    /// See [`pb::RecoverRequest::log_ends`].
    log_ends: Vec<pb::LogEnd>,
}

impl Recoverer {
    /// Plans a recovery, and carries it out unless it is a dry run. It runs to its end even if the caller is cancelled.
    pub(crate) async fn recover(self: &Arc<Self>, request: RecoveryRequest) -> Result<RecoveryReport, RecoveryError> {
        let recoverer = Arc::clone(self);
        let driven = tokio::spawn(async move { recoverer.drive(&request).await }).await;
        driven.map_err(|error| RecoveryError::NotNow(error.to_string()))?
    }

    /// Continues with this node alone, whatever is lost.
    pub(crate) async fn force(self: &Arc<Self>) -> Result<RecoveryReport, RecoveryError> {
        let attempt = Attempt::new(self, Participants::default());
        let mut options = self.options(&RecoveryRequest::default());
        options.is_forced = true;
        attempt.carry_out(options, |_| Ok(())).await
    }

    fn options(&self, request: &RecoveryRequest) -> RecoveryOptions {
        RecoveryOptions {
            prefer: request.prefer.map(NodeId),
            new_cluster: request.as_copy.then(|| ClusterId(uuid::Uuid::new_v4().as_u128())),
            is_forced: false,
            epoch: crate::features::streams::random_epoch(),
            at: self.manager.context().time.wall().as_millis() / 1000,
        }
    }

    async fn drive(self: &Arc<Self>, request: &RecoveryRequest) -> Result<RecoveryReport, RecoveryError> {
        if !request.as_copy {
            self.check_neighbours().await?;
        }
        let options = self.options(request);
        let (attempt, survivors, plan) = self.wait_for_survivors(request, options).await?;
        if !request.as_copy && are_superseded(&survivors) {
            return Err(RecoveryError::Refused(
                "the cluster was recovered without these nodes, and may be running. To access their writes, add \
                 --as-copy"
                    .to_owned(),
            ));
        }
        check_buckets(&survivors)?;
        if request.dry_run {
            if !request.lost_nodes.is_empty() {
                check_lost(request, &plan)?;
            }
            return Ok(attempt.report(plan, false));
        }
        let check = |plan: &RecoveryPlan| check_lost(request, plan).and_then(|()| check_dropped(request, plan));
        check(&plan)?;
        attempt.carry_out(options, check).await
    }

    /// Repeats [`Self::find_survivors`] while a node is on its way back.
    async fn wait_for_survivors(
        self: &Arc<Self>,
        request: &RecoveryRequest,
        options: RecoveryOptions,
    ) -> Result<(Attempt<'_>, Vec<pb::Survivor>, RecoveryPlan), RecoveryError> {
        let began = Instant::now();
        loop {
            match self.find_survivors(request, options).await {
                Err(RecoveryError::NotNow(_)) if began.elapsed() < START_TIMEOUT => sleep(NOTICE_PAUSE).await,
                found => return found,
            }
        }
    }

    /// Surveys until no survivor knows of another node that responds.
    async fn find_survivors(
        self: &Arc<Self>,
        request: &RecoveryRequest,
        options: RecoveryOptions,
    ) -> Result<(Attempt<'_>, Vec<pb::Survivor>, RecoveryPlan), RecoveryError> {
        let began = Instant::now();
        let mut known = BTreeSet::new();
        loop {
            let mut attempt = Attempt::new(self, self.find_participants(known.clone(), request).await?);
            let survivors = attempt.survey(false).await?;
            let count = known.len();
            known.extend(addresses_in(&survivors).difference(&self.own_addresses()).cloned());
            if known.len() > count {
                continue;
            }
            attempt.needs_objects = request.as_copy;
            attempt.log_ends = log_ends(&survivors);
            let survivors = attempt.survey(false).await?;
            let plan = plan::recovery(&survivors, options)?;
            self.check_restarts(&survivors, &plan)?;
            let Some((witness, node)) = find_witness(&survivors, &plan) else {
                return Ok((attempt, survivors, plan));
            };
            if began.elapsed() >= NOTICE_TIMEOUT {
                return Err(RecoveryError::Refused(format!(
                    "node {node} is not lost: it responds to node {witness}, though not to this node. Run the command on \
                     node {witness}, or stop node {node}"
                )));
            }
            sleep(NOTICE_PAUSE).await;
        }
    }

    /// The addresses at which participants are always looked for.
    fn own_addresses(&self) -> BTreeSet<String> {
        addresses(&self.state()).map(|(_, address)| address).collect()
    }
}

fn log_ends(survivors: &[pb::Survivor]) -> Vec<pb::LogEnd> {
    let replicas = survivors.iter().flat_map(|survivor| &survivor.replicas);
    let end = |replica: &pb::SurvivingReplica| {
        let index = replica.log.as_ref()?.last?.index;
        Some(pb::LogEnd {
            group: replica.group,
            index,
        })
    };
    replicas.filter_map(end).collect()
}

/// Whether a survivor knows of a later history than any of them has.
fn are_superseded(survivors: &[pb::Survivor]) -> bool {
    let own = survivors.iter().map(|survivor| recoveries(survivor.history()));
    let known = survivors.iter().map(|survivor| recoveries(survivor.superseded_by));
    known.max() > own.max()
}

/// The addresses of all nodes that any survivor knows.
fn addresses_in(survivors: &[pb::Survivor]) -> BTreeSet<String> {
    let mut known = BTreeSet::new();
    for state in survivors.iter().flat_map(|survivor| MetaState::decode(&survivor.state)) {
        let nodes = state
            .nodes()
            .values()
            .filter(|info| info.state != weir_meta::NodeState::Removed);
        known.extend(nodes.map(|info| info.addresses.peer.to_string()));
    }
    known
}

/// A survivor, and a node that responds to it although the plan counts it as lost.
fn find_witness(survivors: &[pb::Survivor], plan: &RecoveryPlan) -> Option<(u64, u64)> {
    survivors.iter().find_map(|survivor| {
        let node = survivor.responding.iter().find(|node| plan.lost_nodes.contains(node))?;
        Some((survivor.node, *node))
    })
}

/// Checks that the survivors find the original's objects, and all in one place.
fn check_buckets(survivors: &[pb::Survivor]) -> Result<(), RecoveryError> {
    if let Some(survivor) = survivors.iter().find(|survivor| !survivor.bucket_problem.is_empty()) {
        return Err(RecoveryError::Refused(format!(
            "node {} cannot copy the original's objects: {}",
            survivor.node, survivor.bucket_problem
        )));
    }
    let mut tiered = survivors.iter().filter(|survivor| !survivor.tier_url.is_empty());
    if let Some(first) = tiered.next()
        && let Some(other) = tiered.find(|other| other.tier_url != first.tier_url)
    {
        return Err(RecoveryError::Refused(format!(
            "node {} has the tier_url {}, and node {} has {}: set the same tier_url on all nodes",
            first.node, first.tier_url, other.node, other.tier_url
        )));
    }
    Ok(())
}

fn check_lost(request: &RecoveryRequest, plan: &RecoveryPlan) -> Result<(), RecoveryError> {
    let named = BTreeSet::from_iter(&request.lost_nodes);
    let silent = BTreeSet::from_iter(&plan.lost_nodes);
    let refusal = match (named.difference(&silent).next(), silent.difference(&named).next()) {
        (Some(node), _) if plan.survivors.contains(node) => format!("node {node} is not lost: it responds"),
        (Some(node), _) => format!("the cluster has no node {node}, or has removed it already"),
        (None, Some(node)) => format!("node {node} does not respond either: start it, or name it among the lost nodes"),
        (None, None) => return Ok(()),
    };
    Err(RecoveryError::Refused(refusal))
}

fn check_dropped(request: &RecoveryRequest, plan: &RecoveryPlan) -> Result<(), RecoveryError> {
    let mut dropped = plan.dropped_groups();
    dropped.retain(|group| !request.drop_groups.contains(group));
    if dropped.is_empty() {
        return Ok(());
    }
    Err(RecoveryError::Refused(format!(
        "streams and subscriptions of {} have no surviving replica: start a node that has a replica, or allow the \
         recovery to drop them",
        text::list("group", dropped)
    )))
}

/// Where the planned state stands in the meta group's log.
fn position(plan: &RecoveryPlan) -> Position {
    let leader = raft::LeaderId {
        term: plan.term,
        replica: RECOVERY_LEADER,
    };
    let log_id = Some(raft::LogId {
        leader: Some(leader),
        index: plan.index,
    });
    let mut membership = raft::Membership::default();
    let replicas = plan.state.meta_voters().iter().map(|replica| replica.0).collect();
    membership.configs.push(raft::Voters { replicas });
    for (node, info) in plan.state.nodes().iter().filter(|(_, info)| info.state.in_use()) {
        membership.members.push(raft::Member {
            replica: info.meta_replica.0,
            node: node.0,
        });
    }
    membership.members.sort_by_key(|member| member.replica);
    let membership = raft::StoredMembership {
        log_id,
        membership: Some(membership),
    };
    Position { log_id, membership }
}

impl<'a> Attempt<'a> {
    fn new(recoverer: &'a Arc<Recoverer>, call: Participants) -> Self {
        let id = crate::features::streams::random_epoch();
        Self {
            recoverer,
            id,
            call,
            needs_objects: false,
            log_ends: Vec::new(),
        }
    }

    /// Has all survivors take a step, this node among them. Returns the replies by node.
    async fn ask_all(&self, request: Request) -> BTreeMap<u64, Result<pb::RecoverReply, String>> {
        let request = pb::RecoverRequest {
            id: self.id,
            log_ends: self.log_ends.clone(),
            needs_objects: self.needs_objects && request == Request::Survey(false),
            request: Some(request),
        };
        let discovery = &self.recoverer.discovery;
        let others = self.call.others.values();
        let calls = Vec::from_iter(others.map(|address| call(&discovery.peers, address, request.clone())));
        let (others, own) = tokio::join!(join_all(calls), self.recoverer.serve(request));
        let replies = self.call.others.keys().copied().zip(others);
        let mut replies = BTreeMap::from_iter(replies.chain([(discovery.node.0, Ok(own))]));
        for reply in replies.values_mut() {
            if let Ok(pb::RecoverReply { refused, .. }) = reply
                && !refused.is_empty()
            {
                *reply = Err(std::mem::take(refused));
            }
        }
        replies
    }

    async fn survey(&self, freezes: bool) -> Result<Vec<pb::Survivor>, RecoveryError> {
        let mut survivors = Vec::new();
        for (node, reply) in self.ask_all(Request::Survey(freezes)).await {
            let failed = |reason| RecoveryError::NotNow(format!("node {node} cannot report now: {reason}"));
            let survivor = reply.map_err(failed)?.survivor.filter(|survivor| survivor.node == node);
            survivors.push(survivor.ok_or_else(|| failed("another node has its address".to_owned()))?);
        }
        Ok(survivors)
    }

    /// Stops all survivors, plans again, and gives them the result if it passes `check`.
    async fn carry_out(
        mut self,
        options: RecoveryOptions,
        check: impl Fn(&RecoveryPlan) -> Result<(), RecoveryError>,
    ) -> Result<RecoveryReport, RecoveryError> {
        let planned = async {
            let plan = plan::recovery(&self.survey(true).await?, options)?;
            check(&plan).map(|()| plan)
        };
        let too_slow = |_| RecoveryError::NotNow("the survivors took too long to report".to_owned());
        let planned = tokio::time::timeout(FREEZE_TIMEOUT / 2, planned).await;
        let plan = match planned.map_err(too_slow).flatten() {
            Ok(plan) => plan,
            Err(error) => {
                self.ask_all(Request::Cancel(true)).await;
                return Err(error);
            }
        };
        tracing::warn!(
            survivors = ?plan.survivors,
            nodes_lost = ?plan.lost_nodes,
            drops = ?plan.drops,
            groups_lost = ?plan.dropped_groups(),
            "recovering the cluster: acknowledged writes that no survivor has received are lost"
        );
        let state = MetaGroupState::encode(position(&plan), plan.state.clone());
        let mut failures = Vec::new();
        for (node, reply) in self.ask_all(Request::Install(state)).await {
            if let Err(reason) = reply
                && plan.survivors.contains(&node)
            {
                failures.push(format!("node {node} has not confirmed the plan: {reason}"));
            }
        }
        if failures.len() == plan.survivors.len() {
            return Err(RecoveryError::NotNow(failures.join("; ")));
        }
        self.call.notes.extend(failures);
        Ok(self.report(plan, true))
    }

    fn report(self, plan: RecoveryPlan, is_applied: bool) -> RecoveryReport {
        let mut notes = Vec::from_iter(self.call.notes);
        let has_majorities = plan.groups.iter().all(|group| group.loss == Loss::Nothing);
        if has_majorities && !is_applied {
            let is_replaced = |node: &&u64| {
                let info = plan.state.node(NodeId(**node));
                info.is_some_and(|info| plan.state.node_at(&info.addresses.peer).is_some())
            };
            for node in plan.lost_nodes.iter().filter(|node| !is_replaced(node)) {
                notes.push(format!(
                    "every group has a majority. If node {node} is only stopped, start it instead. If it is gone for \
                     good and every group has a leader, you can run `weir cluster decommission {node}`: it moves \
                     that node's replicas to spare or new nodes, and streams keep their incarnations"
                ));
            }
        }
        let is_meta_whole = plan.groups.first().is_none_or(|meta| meta.loss == Loss::Nothing);
        if !is_meta_whole && !plan.state.tokens().is_empty() {
            notes.push(
                "tokens that were revoked recently may be valid again: check `weir token list` afterwards".to_owned(),
            );
        }
        let address = |node: &u64| Some((*node, plan.state.node(NodeId(*node))?.addresses.peer.to_string()));
        let nodes = plan.survivors.iter().chain(&plan.lost_nodes);
        RecoveryReport {
            is_applied,
            peer_addresses: nodes.filter_map(address).collect(),
            count: recoveries(plan.state.history()),
            dropped_groups: plan.dropped_groups(),
            plan,
            notes,
        }
    }
}
