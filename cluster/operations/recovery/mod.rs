//! Continues a cluster with the nodes that survive. `../../README.md` explains the design; `weir_meta::plan` makes the plan.
//!
//! | file | contents |
//! |---|---|
//! | `drive` | the node that the operator asks: surveys the others, and gives them the plan |
//! | `participants` | which nodes respond, and what forbids a recovery |
//! | `restarts` | nodes that restart by themselves, and so are not lost |
//! | `survivor` | a node's report, and its standstill |
//! | `adopt` | a node takes the new state, or learns that the cluster has left it behind |
//! | `finish` | the steps of each group before the cluster serves again |
//! | `other_clusters` | finds other clusters at this one's addresses |
//! | `watch` | what a node does when a replica diverges, or it stops serving |
//!
//! Invariants:
//! - Nothing changes before all survivors stand still. Then one state of the meta group decides everything.
//! - A survivor that has missed that state fetches it, and stands still until it knows that there is none. So a recovery is
//!   either not begun, or completes.
//! - No file of a replica is deleted that may have a write which its group lacks.

mod adopt;
mod drive;
mod finish;
mod other_clusters;
mod participants;
mod restarts;
mod survivor;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prost::Message as _;
use thiserror::Error;
use weir_admin_api::recovery::RecoveryRequest;
use weir_consensus::peer::{Method, Peers};
use weir_consensus::raft::Replica;
use weir_meta::plan::{PlanError, RecoveryPlan};
use weir_meta::{MetaState, NewNode};
use weir_proto::control::{self as pb, recover_request::Request};

pub(crate) use self::adopt::superseded_at_start;
pub(crate) use self::finish::Finisher;
use self::restarts::Rejoins;
use crate::base::background::Supervisor;
use crate::base::history::Standing;
use crate::control::Discovery;
use crate::features::tier::Tier;
use crate::replication::replicas::ReplicaManager;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The plan of a recovery, as it would be or was carried out.
#[derive(Debug, Clone)]
pub struct RecoveryReport {
    /// Whether the survivors have taken the plan.
    pub is_applied: bool,
    /// How many recoveries the cluster has had with this one.
    pub count: u64,
    /// The plan.
    pub plan: RecoveryPlan,
    /// The peer addresses of the survivors and the lost nodes, by node.
    pub peer_addresses: BTreeMap<u64, String>,
    /// The groups that need [`RecoveryRequest::drop_groups`].
    pub dropped_groups: Vec<u64>,
    /// What else the operator should know.
    pub notes: Vec<String>,
}

/// Why a recovery was not carried out.
#[derive(Debug, Error)]
pub(crate) enum RecoveryError {
    /// Repeating the request will not help.
    #[error("{0}")]
    Refused(String),
    /// Repeating it may.
    #[error("{0}")]
    NotNow(String),
    #[error(transparent)]
    Plan(#[from] PlanError),
}

/// A node's part in recoveries.
pub(crate) struct Recoverer {
    manager: Arc<ReplicaManager>,
    meta: Arc<Replica>,
    discovery: Arc<Discovery>,
    tier: Arc<Tier>,
    description: NewNode,
    /// Whether the node has opened the replicas that it had at its start.
    is_open: AtomicBool,
    /// Held while a state is adopted.
    adopting: tokio::sync::Mutex<()>,
    /// Links that nodes of other clusters accept.
    anonymous: Peers,
    /// Held while the node looks for other clusters. Says whether all members responded in the last round.
    looking: tokio::sync::Mutex<bool>,
    pub(crate) rejoins: Rejoins,
}

impl Recoverer {
    pub(crate) fn new(
        manager: Arc<ReplicaManager>,
        meta: Arc<Replica>,
        discovery: Arc<Discovery>,
        tier: Arc<Tier>,
        description: NewNode,
    ) -> Self {
        Self {
            anonymous: discovery.peers.anonymous(),
            looking: tokio::sync::Mutex::default(),
            manager,
            meta,
            discovery,
            tier,
            description,
            is_open: AtomicBool::new(false),
            adopting: tokio::sync::Mutex::default(),
            rejoins: Rejoins::default(),
        }
    }

    /// Starts the background work, once the node's replicas are open.
    pub(crate) fn spawn(self: &Arc<Self>, supervisor: &Supervisor) {
        self.is_open.store(true, Ordering::Release);
        supervisor.spawn("later-history", Arc::clone(self), Self::follow_later_history);
        supervisor.spawn("offer-copy", Arc::clone(self), Self::offer_new_id);
        supervisor.spawn("interruption", Arc::clone(self), Self::resume_after_interruption);
        supervisor.spawn("divergence", Arc::clone(self), Self::report_divergence);
        supervisor.spawn("majority", Arc::clone(self), Self::witness_majority);
        supervisor.spawn("lookout", Arc::clone(self), Self::keep_lookout);
        supervisor.spawn("standing", Arc::clone(self), Self::end_live_reads);
    }

    fn standing(&self) -> &Arc<Standing> {
        &self.manager.context().standing
    }

    fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.discovery.machine.states().borrow())
    }

    /// Takes a step for the node that drives a recovery, which may be this one.
    pub(crate) async fn serve(self: &Arc<Self>, request: pb::RecoverRequest) -> pb::RecoverReply {
        let mut reply = pb::RecoverReply::default();
        let result = match request.request {
            Some(Request::Survey(freezes)) => {
                let mut survivor = self.survey(freezes.then_some(request.id), &request.log_ends).await;
                if request.needs_objects
                    && let Ok(survivor) = &mut survivor
                {
                    match self.tier.require_objects(&self.manager).await {
                        Ok(url) => survivor.tier_url = url.unwrap_or_default(),
                        Err(error) => survivor.bucket_problem = error.to_string(),
                    }
                }
                survivor.map(|survivor| reply.survivor = Some(survivor))
            }
            Some(Request::Cancel(_)) => {
                self.standing().thaw(request.id);
                Ok(())
            }
            Some(Request::Install(state)) => self.adopt(state).await,
            Some(Request::Offer(state)) if self.standing().is_interrupted() => self.adopt(state).await,
            Some(Request::Offer(_)) => Err("it is not waiting for a recovery plan".to_owned()),
            Some(Request::Fetch(_)) => {
                reply.state = self.discovery.machine.encoded();
                Ok(())
            }
            None => Err("it does not support this request".to_owned()),
        };
        reply.refused = result.err().unwrap_or_default();
        reply
    }
}

/// Has the node at `address` take a step.
async fn call(peers: &Peers, address: &str, request: pb::RecoverRequest) -> Result<pb::RecoverReply, String> {
    let response = peers.call_at(address, Method::Recover, request.encode_to_vec().into(), CALL_TIMEOUT);
    let body = response.await.map_err(|error| error.to_string())?;
    pb::RecoverReply::decode(body).map_err(|error| error.to_string())
}
