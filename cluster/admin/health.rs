//! Unhealthy replicas, risky layouts, and scrubs.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message as _;
use serde::Serialize;
use weir_consensus::peer::{Address, Method, TrafficClass};
use weir_meta::MetaState;
use weir_proto::control::{self as pb, replica_problem::Kind};

use super::Admin;
use crate::control::in_use;

const SCRUB_CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A replica that is not healthy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReplicaProblem {
    /// Its node.
    pub node: u64,
    /// Its group. 0 stands for the node's journal, identity and meta state.
    pub group: u64,
    /// `damaged`, `disk-full` or `lagging`.
    pub kind: &'static str,
    /// Its store.
    pub file: String,
    /// The first stream that was found damaged, if one can be named.
    pub stream: Option<String>,
    /// What is wrong.
    pub cause: String,
    /// Why repeated repairs have failed. The node keeps trying.
    pub repair_error: Option<String>,
}

fn problems_of(node: u64, problems: Vec<pb::ReplicaProblem>) -> Vec<ReplicaProblem> {
    let convert = |problem: pb::ReplicaProblem| ReplicaProblem {
        node,
        group: problem.group,
        kind: match problem.kind() {
            Kind::Damaged => "damaged",
            Kind::DiskFull => "disk-full",
            Kind::Lagging => "lagging",
        },
        file: problem.file,
        stream: problem.stream,
        cause: problem.cause,
        repair_error: problem.repair_error,
    };
    problems.into_iter().map(convert).collect()
}

/// What needs an operator's attention.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Health {
    /// The replicas that are not healthy.
    pub problems: Vec<ReplicaProblem>,
    /// Risks, and trouble with the cold tier. Neither stops writes now.
    pub warnings: Vec<String>,
    /// Those of the warnings that concern the cold tier.
    pub tier_warnings: Vec<String>,
}

/// A node's own repairs, for its metrics.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RepairReport {
    /// Its replicas that are not healthy.
    pub problems: Vec<ReplicaProblem>,
    /// Replicas that it has repaired since it started.
    pub repaired: u64,
    /// What its scrubs have read since it started.
    pub scrubbed_bytes: u64,
    /// How often it has returned as a new node since it started, because its files were damaged.
    pub rejoins: u64,
    /// What its erasures have copied and uploaded since it started.
    pub erasure_bytes: u64,
    /// Whether it has failed to erase something within `erase_within`.
    pub is_erasure_overdue: bool,
}

/// The progress of the last scrub that was requested from a node.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct NodeScrub {
    /// The node.
    pub node: u64,
    /// `running`, `complete`, `incomplete` (it failed, or none was requested since the node started), or `unreachable` (which
    /// includes releases without scrubs).
    pub state: &'static str,
    /// How many stores it covers.
    pub stores: u64,
    /// How many of them are verified.
    pub stores_done: u64,
    /// How much was read.
    pub bytes: u64,
    /// How many objects of the cold tier it has verified.
    pub objects: u64,
    /// Their size.
    pub object_bytes: u64,
    /// Why it could not verify the bucket.
    pub bucket_error: Option<String>,
    /// Replicas that were repaired since the request.
    pub repaired: u64,
    /// The node's replicas that are not healthy now, and the streams whose tiered data it found to be lost.
    pub problems: Vec<ReplicaProblem>,
}

impl Admin {
    /// The cluster's health, by the latest responses of the other nodes. [`Admin::status`] refreshes them.
    #[must_use]
    pub fn health(&self) -> Health {
        let mut problems = problems_of(self.node.0, self.repairs.problems());
        for (node, response) in self.upgrader.survey.latest() {
            problems.extend(problems_of(node, response.problems));
        }
        problems.sort_by_key(|problem| (problem.node, problem.group));
        let state = self.state();
        let dead = self.repairs.dead_nodes(&state).into_iter().map(|node| {
            format!("node {node} has been unreachable for longer than replace_after: its replicas move to spare nodes, if there are any")
        });
        let warnings = dead
            .chain(zone_warnings(&state))
            .chain(size_warning(&state).filter(|_| !self.is_splitting(&state)))
            .chain(self.split_warning(&state))
            .chain(self.erasure_warnings());
        let tier_warnings = self.tier_warnings();
        Health {
            problems,
            warnings: warnings.chain(tier_warnings.clone()).collect(),
            tier_warnings,
        }
    }

    /// This node's repairs. Sends no requests.
    #[must_use]
    pub fn repair_report(&self) -> RepairReport {
        let (repaired, scrubbed_bytes) = self.repairs.totals();
        RepairReport {
            problems: problems_of(self.node.0, self.repairs.problems()),
            repaired,
            scrubbed_bytes,
            rejoins: self.repairs.has_rejoined().into(),
            erasure_bytes: self.repairs.erasure_bytes(),
            is_erasure_overdue: !self.repairs.erasure_report().overdue.is_empty(),
        }
    }

    /// Starts a scrub on each node that has replicas, unless a requested one is running there.
    pub async fn start_scrub(&self) -> Vec<NodeScrub> {
        self.call_scrub(pb::ScrubRequest { start: true }).await
    }

    /// The progress of [`Admin::start_scrub`].
    pub async fn scrub_progress(&self) -> Vec<NodeScrub> {
        self.call_scrub(pb::ScrubRequest { start: false }).await
    }

    async fn call_scrub(&self, request: pb::ScrubRequest) -> Vec<NodeScrub> {
        let state = self.state();
        let hosts = |node: &u64| {
            state
                .groups()
                .values()
                .any(|group| group.touches(weir_meta::NodeId(*node)))
        };
        let nodes: Vec<u64> = in_use(&state).map(|(node, _)| node).filter(hosts).collect();
        futures_util::future::join_all(nodes.into_iter().map(|node| self.call_scrub_on(node, request))).await
    }

    async fn call_scrub_on(&self, node: u64, request: pb::ScrubRequest) -> NodeScrub {
        let address = Address::of_node(node);
        let body = request.encode_to_vec().into();
        let call = self
            .peers
            .call(address, TrafficClass::Control, Method::Scrub, body, SCRUB_CALL_TIMEOUT);
        let reply = call.await.ok().and_then(|body| pb::ScrubReply::decode(body).ok());
        let state = match &reply {
            Some(reply) if reply.is_running => "running",
            Some(reply) if reply.is_complete => "complete",
            Some(_) => "incomplete",
            None => "unreachable",
        };
        let reply = reply.unwrap_or_default();
        NodeScrub {
            node,
            state,
            stores: reply.stores,
            stores_done: reply.stores_done,
            bytes: reply.bytes,
            objects: reply.objects,
            object_bytes: reply.object_bytes,
            bucket_error: Some(reply.bucket_error).filter(|error| !error.is_empty()),
            repaired: reply.repaired,
            problems: problems_of(node, reply.problems),
        }
    }
}

/// One warning for each named zone that holds a majority of some replicated group.
fn zone_warnings(state: &MetaState) -> impl Iterator<Item = String> {
    let mut groups_by_zone: BTreeMap<String, usize> = BTreeMap::new();
    for group in state.groups().values().filter(|group| group.replicas.len() > 1) {
        let nodes = group.replicas.iter().filter_map(|replica| state.node(replica.node));
        let zones: Vec<String> = nodes.map(|node| node.zone.to_string()).collect();
        let has_majority = |zone: &&String| zones.iter().filter(|other| other == zone).count() * 2 > zones.len();
        if let Some(zone) = zones.iter().find(has_majority).filter(|zone| !zone.is_empty()) {
            *groups_by_zone.entry(zone.clone()).or_default() += 1;
        }
    }
    let all = crate::text::count(state.groups().len() as u64, "group");
    groups_by_zone.into_iter().map(move |(zone, count)| {
        format!("zone {zone} holds a majority of the replicas in {count} of {all}: they stop if that zone fails")
    })
}

fn size_warning(state: &MetaState) -> Option<String> {
    let nodes = in_use(state).count();
    let groups = state.groups().len();
    (nodes > groups).then(|| {
        format!("the cluster has more nodes ({nodes}) than groups ({groups}): some nodes lead no group; see `weir cluster split`")
    })
}
