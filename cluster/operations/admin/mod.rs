//! The admin interface: what operators see and do.
//!
//! [`Admin`] has a part for each topic, and callers name the part. A part holds only what it needs, and uses only the parts
//! before it. Its first file has its type.
//!
//! | part | files |
//! |---|---|
//! | [`Control`] | `control`, `placement` |
//! | [`LocalNode`] | `local`, `readiness`, `report`, `shutdown` |
//! | [`Samples`] | `samples` |
//! | [`Settings`] | `settings` |
//! | [`Subscriptions`] | `subscriptions` |
//! | [`Policies`] | `policies`, `sizes` |
//! | [`LongWork`] | `work` |
//! | [`Jobs`] | `jobs`, `erase`, `scrub` |
//! | [`Splitting`] | `splits` |
//! | [`Tiering`] | `tier`, `tier_repair` |
//! | [`Recoveries`] | `recovery` |
//! | [`Backups`] | `backups`, `survivors` |
//! | [`Overview`] | `overview`, `health`, `node_health`, `lost_majority`, `settled` |
//! | [`Leaders`] | `leaders` |

mod backups;
mod control;
mod erase;
mod health;
mod jobs;
mod leaders;
mod local;
mod lost_majority;
mod node_health;
mod overview;
mod placement;
mod policies;
mod readiness;
mod recovery;
mod report;
mod samples;
mod scrub;
mod settings;
mod settled;
mod shutdown;
mod sizes;
mod splits;
mod subscriptions;
mod survivors;
mod tier;
mod tier_repair;
mod work;

use std::sync::Arc;

use thiserror::Error;
use weir_meta::NodeId;

use crate::control::{CommandError, FailureDetector, Monitor, OwnSettings, Reconciler, Upgrader};
use crate::features::subscription::Service;
use crate::operations::backup;
use crate::operations::erasure::Eraser;
use crate::operations::recovery::Recoverer;
use crate::operations::repair::Repairs;
use crate::operations::split::Splitter;
use crate::replication::replicas::ReplicaManager;

use backups::Backups;
use control::Control;
use jobs::Jobs;
use leaders::Leaders;
use local::LocalNode;
use overview::Overview;
use policies::Policies;
use recovery::Recoveries;
pub use report::{ProgressReport, RepairReport, ReplicaReport, Report};
use samples::Samples;
use settings::Settings;
use splits::Splitting;
use subscriptions::Subscriptions;
use tier::Tiering;
use work::LongWork;

/// The admin interface of a node. Every node reports on the whole cluster.
#[derive(Clone)]
pub struct Admin {
    /// The control plane's state, and commands to it.
    pub control: Arc<Control>,
    /// This node: its readiness, its measurements, its replicas and its shutdown.
    pub local: Arc<LocalNode>,
    /// What the server measures on each node: the last hour of its load, its warnings, and the clients that it refuses.
    pub samples: Arc<Samples>,
    /// The settings that differ between nodes, and whether nodes need authentication.
    pub settings: Arc<Settings>,
    /// All subscriptions, and the key that signs webhooks.
    pub subscriptions: Arc<Subscriptions>,
    /// Policies, usage, and the sizes of the groups.
    pub policies: Arc<Policies>,
    /// The progress of the nodes' long work.
    pub work: Arc<LongWork>,
    /// Scrubs and erasures on all nodes.
    pub jobs: Arc<Jobs>,
    /// Splits of groups.
    pub splits: Arc<Splitting>,
    /// The cold tier's status, its recall, and the repair of its bucket.
    pub tier: Arc<Tiering>,
    /// Continuing with the surviving nodes.
    pub recovery: Arc<Recoveries>,
    /// Backups of the cluster, and of the surviving nodes without a majority.
    pub backups: Arc<Backups>,
    /// The status of the cluster, its nodes and its groups.
    pub overview: Arc<Overview>,
    /// Transferring a group's leadership, and cordoning a node.
    pub leaders: Arc<Leaders>,
}

/// What the admin interface works with.
pub(crate) struct AdminInputs {
    pub(crate) reconciler: Reconciler,
    pub(crate) splitter: Arc<Splitter>,
    pub(crate) manager: Arc<ReplicaManager>,
    pub(crate) upgrader: Arc<Upgrader>,
    pub(crate) subscriptions: Arc<Service>,
    pub(crate) repairs: Arc<Repairs>,
    pub(crate) eraser: Arc<Eraser>,
    pub(crate) recoverer: Arc<Recoverer>,
    pub(crate) settings: OwnSettings,
    /// How many nodes the configuration lists for forming the cluster.
    pub(crate) configured_nodes: usize,
}

/// Why an admin request failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AdminError {
    /// The control plane refuses the command, or has no leader.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// There is no such node, group or replica.
    #[error("{0}")]
    Unknown(String),
    /// The replica that has to act does not respond.
    #[error("{0}")]
    Unavailable(String),
    /// This node cannot do it, and a retry alone will not help.
    #[error("{0}")]
    Impossible(String),
}

impl Admin {
    /// Must be called within a tokio runtime.
    pub(crate) fn new(inputs: &AdminInputs) -> Self {
        backup::remove_scratch(&inputs.manager.options().dir);
        let context = inputs.manager.context();
        let monitor = Monitor {
            commands: Arc::downgrade(&inputs.reconciler.commands),
            machine: Arc::downgrade(&inputs.reconciler.machine),
            manager: Arc::downgrade(&inputs.manager),
            detector: FailureDetector {
                peers: Arc::clone(&inputs.reconciler.peers),
                time: Arc::clone(&context.time),
                health: Arc::clone(&context.health),
                node: context.node,
            },
        };
        context.supervisor.spawn("failure-detector", monitor, Monitor::run);

        let control = Control::new(inputs);
        let local = LocalNode::new(inputs, &control);
        let samples = Samples::new(inputs, &control);
        let settings = Settings::new(inputs, &control);
        let subscriptions = Subscriptions::new(inputs);
        let policies = Policies::new(inputs);
        let work = LongWork::new(inputs, &control);
        let jobs = Jobs::new(inputs, &control);
        let splits = Splitting::new(inputs, &control);
        let tier = Tiering::new(inputs, &local);
        let recovery = Recoveries::new(inputs, &control);
        let backups = Backups::new(inputs, &control, &local, &recovery);
        let overview = Arc::new(Overview {
            control: Arc::clone(&control),
            local: Arc::clone(&local),
            settings: Arc::clone(&settings),
            work: Arc::clone(&work),
            jobs: Arc::clone(&jobs),
            splits: Arc::clone(&splits),
            tier: Arc::clone(&tier),
            recovery: Arc::clone(&recovery),
            commands: Arc::clone(&inputs.reconciler.commands),
            peers: Arc::clone(&inputs.reconciler.peers),
            survey: Arc::clone(&inputs.reconciler.survey),
            leases: Arc::clone(&inputs.reconciler.leases),
            reconciler: inputs.reconciler.clone(),
            manager: Arc::clone(&inputs.manager),
            repairs: Arc::clone(&inputs.repairs),
            node: NodeId(inputs.manager.context().node),
            configured_nodes: inputs.configured_nodes,
            status_queries: tokio::sync::Mutex::default(),
        });
        let leaders = Leaders::new(inputs, &control, &overview);
        Self {
            control,
            local,
            samples,
            settings,
            subscriptions,
            policies,
            work,
            jobs,
            splits,
            tier,
            recovery,
            backups,
            overview,
            leaders,
        }
    }
}
