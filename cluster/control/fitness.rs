//! A node that should not lead: its clock is wrong, its disk is full, the others cannot connect to it, or it is about to
//! end. It hands its groups over to nodes that are better off, and the meta group's leader gives it none.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use weir_consensus::raft::{Replica, rest};

use super::MetaGroupState;
use super::survey::{Survey, in_use};
use crate::replicas::ReplicaManager;
use crate::time::ClusterTime;

/// How often the node checks itself.
const PAUSE: Duration = Duration::from_secs(1);

/// Every node pings every other about once per check. After so many checks without a ping, they cannot connect. Raft does not
/// notice that, as a leader replicates over connections that it has opened itself.
const CHECKS_WITHOUT_PING: u32 = 5;

/// The reason that a node reports while it shuts down.
pub(crate) const ENDING: &str = "it is shutting down";

/// Why this node should not lead, if it should not. Its response to `Hello` has it.
#[derive(Debug, Default)]
pub(crate) struct Fitness {
    trouble: Mutex<Option<&'static str>>,
    is_ending: AtomicBool,
    has_started: AtomicBool,
    /// Since the last check.
    was_pinged: AtomicBool,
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

    /// Another node has reached this one.
    pub(crate) fn pinged(&self) {
        self.was_pinged.store(true, Ordering::Relaxed);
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
    let mut checks_without_ping = 0_u32;
    loop {
        rest(PAUSE).await;
        let state = Arc::clone(&machine.states().borrow());
        // With another node missing, a successor might find no majority without this one.
        if fitness.was_pinged.swap(false, Ordering::Relaxed) || !survey.are_others_running(&state) {
            checks_without_ping = 0;
        } else {
            checks_without_ping = checks_without_ping.saturating_add(1);
        }
        let trouble = match (time.is_wrong(), manager.has_space()) {
            (true, _) => Some("its clock differs from the other nodes'"),
            (false, false) => Some("its disk is full"),
            (false, true) => {
                (checks_without_ping >= CHECKS_WITHOUT_PING).then_some("the other nodes cannot connect to it")
            }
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
        // Disks often fill together. By an earlier round, their nodes would hand the groups back and forth.
        let latest = survey.round(in_use(&state)).await;
        for replica in led {
            let is_better_off = |node: u64| {
                let response = latest.get(&node);
                response.is_some_and(|response| response.trouble.is_empty() && response.is_healthy_in(replica.group()))
            };
            if let Some(target) = target(&replica, &is_better_off)
                && let Err(error) = replica.transfer_leadership(target).await
            {
                tracing::debug!(target, %error, "leadership transfer failed");
            }
        }
    }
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
