//! Decides whether this node is fit to lead groups. It is not if its clock is wrong, its disk is full, the other nodes cannot
//! connect to it, it lacks the cluster's authentication, or it is shutting down. It then transfers its leaderships to healthy nodes,
//! and the meta group's leader assigns it none.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use weir_consensus::raft::{Replica, rest};

use super::MetaGroupState;
use super::survey::{Survey, in_use};
use crate::replicas::ReplicaManager;
use crate::time::ClusterTime;

/// How often the node checks itself.
const PAUSE: Duration = Duration::from_secs(1);

/// How long the other nodes must report that they cannot connect to this one. After a restart or a partition, they need a moment
/// to reconnect. Raft does not detect this fault, as a leader replicates over connections that it has opened itself.
const BLOCKED_AFTER: Duration = Duration::from_secs(3);

/// The reason that a node reports while it shuts down.
pub(crate) const ENDING: &str = "it is shutting down";

/// Why this node should not lead, if it should not. The node reports this in its response to `Hello`.
#[derive(Debug, Default)]
pub(crate) struct Fitness {
    unfit_reason: Mutex<Option<&'static str>>,
    is_ending: AtomicBool,
    has_started: AtomicBool,
    /// The times of the first and the last of the consecutive ping rounds in which the other nodes could not connect.
    blocked: Mutex<Option<(Instant, Instant)>>,
}

impl Fitness {
    pub(crate) fn unfit_reason(&self) -> Option<&'static str> {
        if self.is_ending.load(Ordering::Relaxed) {
            return Some(ENDING);
        }
        *self.unfit_reason.lock()
    }

    /// Records that the node's replicas have caught up.
    pub(crate) fn started(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_starting(&self) -> bool {
        !self.has_started.load(Ordering::Relaxed)
    }

    /// Whether groups may be handed over to this node now.
    pub(crate) fn is_fit_to_lead(&self) -> bool {
        self.unfit_reason().is_none() && !self.is_starting()
    }

    /// Records whether all nodes that responded to a round of pings reported that they cannot connect to this one.
    pub(super) fn note_blocked(&self, is_blocked: bool) {
        let mut blocked = self.blocked.lock();
        let now = Instant::now();
        let first = blocked.map_or(now, |(first, _)| first);
        *blocked = is_blocked.then_some((first, now));
    }

    /// Whether this node reaches others, but none of them reaches it.
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked
            .lock()
            .is_some_and(|(first, last)| last - first >= BLOCKED_AFTER)
    }

    /// Records that the node is shutting down.
    pub(crate) fn end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// Records why the node should not lead. Returns the previous reason.
    fn replace_unfit_reason(&self, reason: Option<&'static str>) -> Option<&'static str> {
        std::mem::replace(&mut *self.unfit_reason.lock(), reason)
    }
}

/// Checks this node's fitness periodically, forever. `meta` is this node's replica of the meta group, which needs a fit leader
/// like any other group.
pub(crate) async fn run(
    fitness: Arc<Fitness>,
    time: Arc<ClusterTime>,
    manager: Arc<ReplicaManager>,
    meta: Arc<Replica>,
    machine: Arc<MetaGroupState>,
    survey: Arc<Survey>,
) {
    loop {
        rest(PAUSE).await;
        let is_blocked = fitness.is_blocked();
        let reason = match (time.is_wrong(), manager.has_space()) {
            _ if manager.context().standing.lacks_auth() => Some("it has no authentication"),
            _ if is_blocked => Some("the other nodes cannot connect to it"),
            (true, _) => Some("its clock differs from the other nodes'"),
            (false, false) => Some("its disk is full"),
            (false, true) => None,
        };
        let previous = fitness.replace_unfit_reason(reason);
        if previous != reason {
            tracing::warn!(trouble = reason, "this node's eligibility to lead groups changed");
        }
        if reason.is_none() {
            continue;
        }
        let local = manager.groups().into_iter().filter_map(|group| group.local());
        let replicas = local.map(|local| Arc::clone(&local.replica)).chain([Arc::clone(&meta)]);
        let led = Vec::from_iter(replicas.filter(|replica| replica.is_leader()));
        if led.is_empty() {
            continue;
        }
        let state = Arc::clone(&machine.states().borrow());
        // Disks often fill together. With the results of an earlier survey, their nodes would hand the groups back and forth.
        let latest = survey.round(in_use(&state)).await;
        for replica in led {
            let is_fit = |node: u64| {
                let response = latest.get(&node);
                response
                    .is_some_and(|response| response.unfit_reason.is_empty() && response.is_healthy_in(replica.group()))
            };
            // A successor could not replicate to this node.
            if is_blocked && !is_majority(&replica, &is_fit) {
                continue;
            }
            if let Some(target) = target(&replica, &is_fit)
                && let Err(error) = replica.transfer_leadership(target).await
            {
                tracing::debug!(target, %error, "leadership transfer failed");
            }
        }
    }
}

/// Whether the nodes for which `counts` is true have a majority of the group's voters.
pub(super) fn is_majority(replica: &Replica, counts: &dyn Fn(u64) -> bool) -> bool {
    let status = replica.status();
    let is_counted = |id: &&u64| status.members.get(*id).is_some_and(|node| counts(*node));
    status
        .voters
        .iter()
        .all(|voters| voters.iter().filter(is_counted).count() * 2 > voters.len())
}

/// The voter that can take over soonest, among those whose nodes may lead.
pub(crate) fn target(replica: &Replica, may_lead: &dyn Fn(u64) -> bool) -> Option<u64> {
    let status = replica.status();
    let voters = status.voters.iter().flatten();
    let candidates = voters.filter(|id| {
        let node = status.members.get(*id);
        replica.can_take_over(**id) && node.is_some_and(|node| may_lead(*node))
    });
    candidates
        .max_by_key(|id| status.matched.get(*id).copied().unwrap_or_default())
        .copied()
}
