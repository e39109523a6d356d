//! Background tasks of a node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch as signal;
use weir_consensus::peer::{Addresses, Peers};
use weir_consensus::raft::{Replica, rest};
use weir_consensus::version::Compatibility;
use weir_journal::{Journal, ReplicaKey};
use weir_meta::{ClusterId, MetaState, NewNode, NodeId};

use super::announce::Announcer;
use crate::base::background::{Duty, Supervisor};
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::control::{
    self, AuthRecorder, Commands, MetaGroupState, OwnSettings, Reconciler, ReplicaHealth, Sampler, Survey, Upgrader,
    reconcile,
};
use crate::features::fork;
use crate::features::retention;
use crate::features::streams::ClusterStreams;
use crate::features::subscription::{self, Service};
use crate::features::tier;
use crate::operations::admin::{Admin, AdminInputs};
use crate::operations::erasure::Eraser;
use crate::operations::recovery::{Finisher, Recoverer};
use crate::operations::repair::Repairs;
use crate::replication::group::Routing;
use crate::replication::lease::Leases;
use crate::replication::replicas::{ReplicaManager, addresses, routing_table};

/// How often to check whether a replica or the journal has failed.
const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// Every so many rounds, the meta group makes a checkpoint even if nothing was applied. The last one may have found no
/// space.
const IDLE_CHECKPOINT_EVERY: u64 = 25;

/// What the background tasks need.
pub(super) struct Tasks {
    /// This node's UUID, addresses and zone.
    pub(super) new_node: NewNode,
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) node_state: super::peer_endpoint::NodeState,
    /// The last state seen is the one that the node was opened with.
    pub(super) states: signal::Receiver<Arc<MetaState>>,
    pub(super) commands: Arc<Commands>,
    pub(super) machine: Arc<MetaGroupState>,
    pub(super) meta: Arc<Replica>,
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) journal: Arc<Journal>,
    pub(super) peers: Arc<Peers>,
    pub(super) addresses: Arc<Addresses>,
    pub(super) routing: Routing,
    pub(super) survey: Arc<Survey>,
    pub(super) repairs: Arc<Repairs>,
    pub(super) eraser: Arc<Eraser>,
    pub(super) leases: Arc<Leases>,
    pub(super) splitter: Arc<crate::operations::split::Splitter>,
    pub(super) recoverer: Arc<Recoverer>,
    pub(super) streams: Arc<ClusterStreams>,
    pub(super) subscriptions: Arc<Service>,
    pub(super) upgrade_after: Duration,
    pub(super) configured_nodes: usize,
}

impl Tasks {
    /// Starts all of them. Returns the admin interface, which uses some.
    pub(super) fn spawn(self, supervisor: &Supervisor) -> Admin {
        let has_auth = self.node_state.settings.has_auth();
        let follower = Follower {
            settings: self.node_state.settings.clone(),
            states: self.states,
            addresses: self.addresses,
            routing: self.routing,
            versions: Arc::clone(&self.node_state.versions),
            manager: Arc::clone(&self.manager),
            failed: supervisor.failed().clone(),
        };
        let reconciler = Reconciler {
            replicas: Arc::clone(&self.repairs) as Arc<dyn ReplicaHealth>,
            commands: Arc::clone(&self.commands),
            machine: Arc::clone(&self.machine),
            peers: Arc::clone(&self.peers),
            survey: Arc::clone(&self.survey),
            health: Arc::clone(&self.node_state.health),
            versions: Arc::clone(&self.node_state.versions),
            leases: Arc::clone(&self.leases),
            splits: self.splitter.options,
        };
        let upgrader = Arc::new(Upgrader {
            commands: Arc::clone(&self.commands),
            machine: Arc::clone(&self.machine),
            survey: Arc::clone(&self.survey),
            versions: self.node_state.versions,
            after: self.upgrade_after,
        });
        let sampler = Sampler {
            health: self.node_state.health,
            journal: Arc::clone(&self.journal),
            key: ReplicaKey {
                group: self.meta.group(),
                replica: self.meta.id(),
            },
        };
        let announcer = Announcer {
            commands: Arc::clone(&self.commands),
            machine: Arc::clone(&self.machine),
            peers: Arc::clone(&self.peers),
            node: self.node,
            own: self.new_node,
        };
        let failed = supervisor.failed().clone();
        let failures = watch_failures(self.journal, Arc::clone(&self.meta), Arc::clone(&self.manager), failed);
        // Both are critical: `placement` opens and closes replicas, and `storage-watch` ends the process when storage fails.
        supervisor.spawn_critical("placement", follower.run());
        supervisor.spawn_critical("storage-watch", failures);
        supervisor.spawn("announce", announcer, Announcer::run);
        supervisor.spawn("fitness", sampler, Sampler::run);
        let survey = (Arc::clone(&self.survey), Arc::clone(&self.machine));
        supervisor.spawn("survey", survey, |(survey, machine)| control::survey(survey, machine));
        self.repairs.spawn(supervisor);
        self.recoverer.spawn(supervisor);
        // The tasks above give older data the majority that it needs for its switch. All others wait for that.
        let supervisor = &after_switch(supervisor, Arc::clone(&upgrader));
        supervisor.spawn("reconcile", reconciler.clone(), reconcile);
        supervisor.spawn("upgrade", Arc::clone(&upgrader), Upgrader::run);
        self.repairs.spawn_scrubs(supervisor);
        self.eraser
            .spawn(supervisor, Arc::clone(&self.subscriptions), Arc::clone(&self.meta));
        let router = &self.streams.router;
        let expiry = Duty::every(HOUSEKEEPING_INTERVAL, "expiry");
        router.spawn_for_leaders(supervisor, expiry, |group| {
            Some(Arc::clone(&group.writer).expire_streams())
        });
        let cluster = tier::Cluster {
            survey: Arc::clone(&self.survey),
            states: self.machine.states(),
            manager: Arc::downgrade(&self.manager),
            commands: Arc::downgrade(&self.commands),
            leases: self.leases,
        };
        tier::spawn(&self.repairs.tier, router, &self.manager, cluster, supervisor);
        self.splitter.spawn(router, supervisor);
        fork::spawn(&self.streams.forks, supervisor);
        subscription::spawn(&self.subscriptions, supervisor);
        retention::spawn_sweeps(&self.streams, supervisor);
        supervisor.spawn("policies", Arc::clone(&self.streams), retention::follow_policies);
        supervisor.spawn("quotas", Arc::clone(&self.streams), retention::follow_children);
        let auth = AuthRecorder {
            commands: Arc::clone(&self.commands),
            machine: Arc::clone(&self.machine),
            survey: Arc::clone(&self.survey),
            has_auth,
        };
        if self.node_state.settings.0.is_some() {
            supervisor.spawn("auth", auth, AuthRecorder::run);
        }
        let settler = Finisher {
            states: self.machine.states(),
            cluster: self.cluster,
            commands: self.commands,
            manager: Arc::clone(&self.manager),
            splitter: Arc::clone(&self.splitter),
            subscriptions: Arc::clone(&self.subscriptions),
            tier: Arc::clone(&self.repairs.tier),
        };
        supervisor.spawn("recovery", settler, Finisher::run);
        let admin = Admin::new(&AdminInputs {
            reconciler,
            splitter: self.splitter,
            manager: self.manager,
            upgrader,
            subscriptions: self.subscriptions,
            repairs: self.repairs,
            eraser: self.eraser,
            recoverer: self.recoverer,
            settings: self.node_state.settings,
            configured_nodes: self.configured_nodes,
        });
        supervisor.spawn("readiness", admin.clone(), watch_start);
        admin
    }
}

/// A supervisor whose tasks begin once the cluster has a version that this program serves.
fn after_switch(supervisor: &Supervisor, upgrader: Arc<Upgrader>) -> Supervisor {
    let (switched, has_switched) = signal::channel(false);
    supervisor.spawn_critical("switch", async move {
        upgrader.until_served().await;
        switched.send_replace(true);
    });
    supervisor.once(has_switched)
}

/// Applies each new state of the meta group to this node.
pub(super) struct Follower {
    /// The last state seen is the one that the node was opened with.
    pub(super) states: signal::Receiver<Arc<MetaState>>,
    pub(super) addresses: Arc<Addresses>,
    pub(super) routing: Routing,
    pub(super) versions: Arc<Compatibility>,
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) failed: signal::Sender<Option<String>>,
    pub(super) settings: OwnSettings,
}

impl Follower {
    pub(super) async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                changed = self.states.changed() => if changed.is_err() { return },
                () = self.manager.build_ended() => {}
                () = self.manager.retry_due() => {}
            }
            let state = Arc::clone(&self.states.borrow_and_update());
            let standing = &self.manager.context().standing;
            self.settings.follow(&state, standing);
            self.versions.note_running(state.cluster_version());
            self.addresses.update(addresses(&state));
            // Requests for a new group wait until its replica here is open. It may be the only one.
            if state.groups().len() == self.routing.now().groups.len() {
                self.routing.replace(routing_table(&state));
            }
            if let Err(error) = self.manager.follow(&state).await {
                tracing::error!(%error, "a replica cannot be hosted");
                self.failed.send_replace(Some(error.to_string()));
                return;
            }
            self.routing.replace(routing_table(&state));
            standing.enter(&state);
        }
    }
}

/// Has the node judged more often than usual while it starts, so that the others learn soon that it is ready.
pub(super) async fn watch_start(admin: Admin) {
    while !admin.local.is_ready() {
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// Waits until the journal or the meta group's replica fails, and returns the reason.
pub(super) async fn first_failure(journal: &Journal, meta: &Replica) -> String {
    loop {
        tokio::time::sleep(WATCH_PAUSE).await;
        if let Some(failure) = failure_of(journal, meta) {
            return failure;
        }
    }
}

fn failure_of(journal: &Journal, meta: &Replica) -> Option<String> {
    match journal.failed() {
        // A check that races with a shutdown may find the journal closed. The meta group is always closed before it.
        Some(failure) if !meta.is_closed() => Some(failure.to_string()),
        _ => meta.failure(),
    }
}

/// Watches for failures of storage, which are final and end the process. Also makes the meta group's checkpoints.
pub(super) async fn watch_failures(
    journal: Arc<Journal>,
    meta: Arc<Replica>,
    manager: Arc<ReplicaManager>,
    failed: signal::Sender<Option<String>>,
) {
    let mut checkpointed_at = None;
    for round in 1_u64.. {
        rest(WATCH_PAUSE).await;
        let mut failure = failure_of(&journal, &meta);
        if failure.is_none() {
            failure = manager.groups().iter().find_map(|group| group.host.failure());
        }
        if let Some(failure) = failure {
            tracing::error!(failure, "the node's storage failed");
            failed.send_replace(Some(failure));
            return;
        }
        // Skips the checkpoint if nothing was applied since the last one.
        let applied = meta.observer.view().applied;
        if checkpointed_at == Some(applied) && !round.is_multiple_of(IDLE_CHECKPOINT_EVERY) {
            continue;
        }
        match meta.checkpointer.checkpoint().await {
            Ok(()) => checkpointed_at = Some(applied),
            Err(_) if meta.is_closed() => return,
            Err(error) => {
                tracing::error!(%error, "a checkpoint of the meta group failed");
                failed.send_replace(Some(error.to_string()));
                return;
            }
        }
    }
}
