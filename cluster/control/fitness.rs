//! A node that should not lead: its clock is wrong, its disk is full, the others cannot connect to it, or it is about to
//! end. It hands its groups over to nodes that are better off, and the meta group's leader gives it none.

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

/// For how long the others must say that they cannot connect. After a restart or a partition, they need a moment to notice that
/// they can. Raft sees no fault, as a leader replicates over connections that it has opened itself.
const BLOCKED_AFTER: Duration = Duration::from_secs(3);

/// The reason that a node reports while it shuts down.
pub(crate) const ENDING: &str = "it is shutting down";

/// Why this node should not lead, if it should not. Its response to `Hello` has it.
#[derive(Debug, Default)]
pub(crate) struct Fitness {
    trouble: Mutex<Option<&'static str>>,
    is_ending: AtomicBool,
    has_started: AtomicBool,
    /// The first and the last round of pings in a row in which the others could not connect.
    blocked: Mutex<Option<(Instant, Instant)>>,
}

impl Fitness {
    pub(crate) fn trouble(&self) -> Option<&'static str> {
        if self.is_ending.load(Ordering::Relaxed) {
            return Some(ENDING);
        }
        *self.trouble.lock()
    }

    /// The node's replicas have caught up.
    pub(crate) fn started(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_starting(&self) -> bool {
        !self.has_started.load(Ordering::Relaxed)
    }

    /// Whether groups may be handed over to this node now.
    pub(crate) fn is_fit_to_lead(&self) -> bool {
        self.trouble().is_none() && !self.is_starting()
    }

    /// Records whether all nodes that responded to a round of pings said that they cannot connect to this one.
    pub(super) fn note_blocked(&self, is_blocked: bool) {
        let mut blocked = self.blocked.lock();
        let now = Instant::now();
        *blocked = is_blocked.then_some((blocked.map_or(now, |(first, _)| first), now));
    }

    /// Whether this node reaches others, but none of them reaches it.
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked
            .lock()
            .is_some_and(|(first, last)| last - first >= BLOCKED_AFTER)
    }

    /// The node is about to end.
    pub(crate) fn end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// Returns the previous value.
    fn note(&self, trouble: Option<&'static str>) -> Option<&'static str> {
        std::mem::replace(&mut *self.trouble.lock(), trouble)
    }
}

/// Checks periodically, forever. `meta` is this node's replica of the meta group, which needs a good leader as any
/// other.
pub(crate) async fn run(
    fitness: Arc<Fitness>,
    time: Arc<ClusterTime>,
    manager: Arc<ReplicaManager>,
    (meta, machine): (Arc<Replica>, Arc<MetaGroupState>),
    survey: Arc<Survey>,
) {
    loop {
        rest(PAUSE).await;
        let is_blocked = fitness.is_blocked();
        let trouble = match (time.is_wrong(), manager.has_space()) {
            _ if is_blocked => Some("the other nodes cannot connect to it"),
            (true, _) => Some("its clock differs from the other nodes'"),
            (false, false) => Some("its disk is full"),
            (false, true) => None,
        };
        if fitness.note(trouble) != trouble {
            tracing::warn!(trouble, "this node's eligibility to lead groups changed");
        }
        if trouble.is_none() {
            continue;
        }
        let local = manager.groups().into_iter().filter_map(|group| group.local());
        let replicas = local.map(|local| Arc::clone(&local.replica)).chain([Arc::clone(&meta)]);
        let led = Vec::from_iter(replicas.filter(|replica| replica.is_leader()));
        if led.is_empty() {
            continue;
        }
        let state = Arc::clone(&machine.states().borrow());
        // Disks often fill together. By an earlier round, their nodes would hand the groups back and forth.
        let latest = survey.round(in_use(&state)).await;
        for replica in led {
            let is_better_off = |node: u64| {
                let response = latest.get(&node);
                response.is_some_and(|response| response.trouble.is_empty() && response.is_healthy_in(replica.group()))
            };
            // A successor could not replicate to this node.
            if is_blocked && !is_majority(&replica, &is_better_off) {
                continue;
            }
            if let Some(target) = target(&replica, &is_better_off)
                && let Err(error) = replica.transfer_leadership(target).await
            {
                tracing::debug!(target, %error, "leadership transfer failed");
            }
        }
    }
}

/// Whether the nodes that count have a majority of the group's voters.
pub(super) fn is_majority(replica: &Replica, counts: &dyn Fn(u64) -> bool) -> bool {
    let status = replica.status();
    let counts = |id: &&u64| status.members.get(*id).is_some_and(|node| counts(*node));
    status
        .voters
        .iter()
        .all(|voters| voters.iter().filter(counts).count() * 2 > voters.len())
}

/// The voter that can take over soonest, among those whose nodes may lead.
pub(crate) fn target(replica: &Replica, may_lead: &dyn Fn(u64) -> bool) -> Option<u64> {
    let status = replica.status();
    let others = status.voters.iter().flatten();
    let able = others.filter(|id| {
        let node = status.members.get(*id);
        replica.can_take_over(**id) && node.is_some_and(|node| may_lead(*node))
    });
    able.max_by_key(|id| status.matched.get(*id).copied().unwrap_or_default())
        .copied()
}
