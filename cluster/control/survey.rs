//! Periodically asks all nodes which versions they support, what their clocks show, and whether they are fit to lead.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::Instant;
use weir_consensus::peer::{Method, Peers};
use weir_consensus::version::Versions;
use weir_meta::MetaState;
use weir_proto::control as pb;
use weir_protocol::Timestamp;

use super::meta_group_state::MetaGroupState;
use crate::base::health::Fitness;
use crate::base::limits::{CLOCK_PAUSE, SURVEY_INTERVAL, SURVEY_TIMEOUT};
use crate::base::time::{ClusterTime, MAX_CLOCK_ERROR_MS, OtherClocks};

/// A node's response.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Surveyed {
    pub(crate) uuid: String,
    pub(crate) versions: Versions,
    /// Version of its program.
    pub(crate) program: String,
    /// How far its wall clock is ahead of this node's, in milliseconds. `None` if it does not report its time.
    pub(crate) ahead_ms: Option<i64>,
    /// How far its agreed time of day is ahead of this node's clock. `None` if it has not agreed on one with others.
    agreed_ahead_ms: Option<i64>,
    /// Why groups suffer if it leads them. Empty if they do not.
    pub(crate) trouble: String,
    pub(crate) fitness: Fitness,
    /// `None`, like the other reports, until it has opened its state and knows the caller as a member.
    pub(crate) health: Option<pb::HealthReport>,
    /// Its replicas that are not healthy.
    pub(crate) problems: Vec<pb::ReplicaProblem>,
    /// Its part of the cold tier.
    pub(crate) tier: Option<pb::TierReport>,
    pub(crate) erasure: pb::ErasureReport,
    /// Its work that waits for a group's lease.
    pub(crate) waits: Vec<pb::LeaseWait>,
    /// Its long work.
    pub(crate) work: Vec<pb::WorkBatch>,
    pub(crate) space: Option<pb::SpaceReport>,
    /// `None` if it does not report them.
    pub(crate) settings: Option<pb::SharedSettings>,
    /// The directories of replicas that have left it, and that it keeps.
    pub(crate) kept_replicas: Vec<String>,
    /// Whether it takes no part in the cluster.
    pub(crate) is_isolated: bool,
    /// Whether its replicas have not caught up since it was started.
    pub(crate) is_starting: bool,
    /// Its steady clock, if that is set.
    steady: Option<Timestamp>,
}

impl Surveyed {
    fn new(hello: pb::HelloReply, asked_at: Timestamp, took_ms: u64) -> Self {
        let versions = Versions {
            oldest: hello.oldest_version,
            newest: hello.newest_version,
        };
        let midway = asked_at.as_millis().saturating_add(took_ms / 2);
        let ahead = |theirs: u64| {
            let (theirs, ours) = i64::try_from(theirs).ok().zip(i64::try_from(midway).ok())?;
            (theirs != 0).then(|| theirs - ours)
        };
        Self {
            fitness: Fitness::of(&hello),
            uuid: hello.uuid,
            versions,
            program: hello.program,
            ahead_ms: ahead(hello.wall),
            agreed_ahead_ms: ahead(hello.agreed_wall),
            trouble: hello.trouble,
            health: hello.health,
            problems: hello.problems,
            tier: hello.tier,
            erasure: hello.erasure.unwrap_or_default(),
            waits: hello.waits,
            work: hello.work,
            space: hello.space,
            settings: hello.settings,
            kept_replicas: hello.kept_replicas,
            is_isolated: hello.is_isolated,
            is_starting: hello.starting,
            steady: (hello.steady != 0).then(|| Timestamp::from_millis(hello.steady)),
        }
    }

    fn clocks(&self) -> Option<OtherClocks> {
        Some(OtherClocks {
            own_ms: self.ahead_ms?,
            agreed_ms: self.agreed_ahead_ms,
        })
    }

    /// Whether its replica of `group`, if it has one, is healthy.
    pub(crate) fn is_healthy_in(&self, group: u64) -> bool {
        !self.is_isolated && self.problems.iter().all(|problem| problem.group != group)
    }

    /// Whether groups may be handed over to it now.
    pub(crate) fn may_lead(&self) -> bool {
        self.fitness == Fitness::Fit
    }
}

/// Calls the other nodes.
pub(crate) struct Survey {
    peers: Arc<Peers>,
    time: Arc<ClusterTime>,
    node: u64,
    /// The responses of the last round, by node.
    latest: Mutex<BTreeMap<u64, Surveyed>>,
}

impl Survey {
    pub(crate) fn new(peers: Arc<Peers>, time: Arc<ClusterTime>, node: u64) -> Self {
        Self {
            peers,
            time,
            node,
            latest: Mutex::default(),
        }
    }

    /// Calls all given nodes at once. Each has its id and peer address. Leaves out those that do not respond in time.
    pub(crate) async fn round(&self, nodes: impl IntoIterator<Item = (u64, String)>) -> BTreeMap<u64, Surveyed> {
        let own_ms = self.time.own_offset_ms();
        let others: Vec<_> = nodes.into_iter().filter(|(node, _)| *node != self.node).collect();
        let node_count = others.len() + 1;
        let calls = others.into_iter().map(|(node, address)| async move {
            let asked_at = self.time.system_time();
            let began = Instant::now();
            let request = pb::HelloRequest {
                wants_settings: true,
                is_stopping: self.peers.reachability().is_ending(),
                ..pb::HelloRequest::default()
            };
            let body = Bytes::from(request.encode_to_vec());
            let response = self.peers.call_at(&address, Method::Hello, body, SURVEY_TIMEOUT);
            let hello = pb::HelloReply::decode(response.await.ok()?).ok()?;
            // An empty or damaged node may wait at the address.
            if hello.node != node {
                return None;
            }
            let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            Some((node, Surveyed::new(hello, asked_at, took_ms)))
        });
        let responses = futures_util::future::join_all(calls).await;
        let responses: BTreeMap<u64, Surveyed> = responses.into_iter().flatten().collect();
        for steady in responses.values().filter_map(|response| response.steady) {
            self.time.advance_steady(steady);
        }
        let clocks: Vec<OtherClocks> = responses.values().filter_map(Surveyed::clocks).collect();
        self.time.update_from_clocks(own_ms, &clocks, node_count);
        *self.latest.lock() = responses.clone();
        responses
    }

    /// The time of day on which the nodes have agreed.
    pub(crate) fn wall(&self) -> Timestamp {
        self.time.wall()
    }

    /// This node's id.
    pub(crate) fn node(&self) -> u64 {
        self.node
    }

    /// How full a node's disk was in the last round, if it has a bucket.
    pub(crate) fn disk_of(&self, node: u64) -> Option<pb::tier_report::Disk> {
        Some(self.latest.lock().get(&node)?.tier.as_ref()?.disk())
    }

    /// Whether a node had authentication in the last round, if it has said so.
    pub(crate) fn has_auth(&self, node: u64) -> Option<bool> {
        Some(self.latest.lock().get(&node)?.settings.as_ref()?.has_auth)
    }

    /// The responses of the last round.
    pub(crate) fn latest(&self) -> BTreeMap<u64, Surveyed> {
        self.latest.lock().clone()
    }
}

/// Each group's tier, as reported by the replica that has applied the most entries.
pub(crate) fn newest_tiers<'a>(reports: impl Iterator<Item = &'a pb::TierReport>) -> BTreeMap<u64, &'a pb::GroupTier> {
    let mut groups = Vec::from_iter(reports.flat_map(|report| &report.groups));
    groups.sort_by_key(|group| group.applied);
    groups.into_iter().map(|group| (group.group, group)).collect()
}

/// The nodes in use, with their peer addresses.
pub(crate) fn in_use(state: &MetaState) -> impl Iterator<Item = (u64, String)> {
    let nodes = state.nodes().iter().filter(|(_, info)| info.state.in_use());
    nodes.map(|(node, info)| (node.0, info.addresses.peer.to_string()))
}

/// Waits until the next round is due: soon while the clocks have not agreed, and at once when the number of nodes changes.
async fn until_due(survey: &Survey, states: &mut watch::Receiver<Arc<MetaState>>) {
    let pause = if survey.time.is_agreed() {
        SURVEY_INTERVAL
    } else {
        CLOCK_PAUSE
    };
    let surveyed = in_use(&states.borrow_and_update()).count();
    let nodes_changed = states.wait_for(|state| in_use(state).count() != surveyed);
    let _ = tokio::time::timeout(pause, nodes_changed).await;
}

/// Runs rounds forever. Logs when this machine's clock goes wrong, and when it is right again.
pub(crate) async fn run(survey: Arc<Survey>, machine: Arc<MetaGroupState>) {
    let mut was_wrong = false;
    let mut states = machine.states();
    loop {
        until_due(&survey, &mut states).await;
        let state = Arc::clone(&machine.states().borrow());
        survey.round(in_use(&state)).await;
        let is_wrong = survey.time.is_wrong();
        let error_ms = survey.time.error_ms();
        if is_wrong != was_wrong {
            if is_wrong {
                tracing::warn!(
                    error_ms,
                    "this machine's clock differs from most other nodes' by more than {MAX_CLOCK_ERROR_MS} ms: the \
                     node leads no group until the clock is corrected"
                );
            } else {
                tracing::info!(error_ms, "this machine's clock agrees with the other nodes' again");
            }
            was_wrong = is_wrong;
        }
    }
}
