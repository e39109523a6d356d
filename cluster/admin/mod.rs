//! The admin interface: what operators see and do.
//!
//! | file | contents |
//! |---|---|
//! | `status` | the status of the cluster, its nodes and its groups |
//! | `settled` | the pure function that decides whether a node may be stopped |
//! | `health` | unhealthy replicas, warnings, work that waits |
//! | `work` | the progress of the nodes' long work |
//! | `placement` | moves that wait for their turn or for room; commands whose moves would not fit |
//! | `report` | this node's measurements, for its metrics |
//! | `samples` | what the server measures on each node: the last hour of its load, and its warnings |
//! | `sizes` | the streams and bytes of each group |
//! | `job` | collecting the progress of a job from all nodes |
//! | `scrub`, `erase` | requesting these two jobs |
//! | `lost_majority` | the next step for groups without a majority |
//! | `recovery` | continuing with the surviving nodes |
//! | `backups`, `survivors` | backing up the cluster, and the surviving nodes without a majority |
//! | `settings` | the settings that differ between nodes; whether they need authentication |
//! | `leadership` | transferring a group's leadership; cordoning a node |
//! | `split` | splitting groups |
//! | `retention` | policies and usage |
//! | `tier` | the cold tier's status; recalling its payload |
//! | `tier_repair` | data that the bucket has lost, and objects that are not in the cluster's index |
//! | `node_health`, `readiness` | the status of each node; whether this one is ready |
//! | `shutdown` | transferring leadership before this node shuts down |

mod backups;
mod erase;
mod health;
mod job;
mod leadership;
mod lost_majority;
mod node_health;
mod placement;
mod readiness;
mod recovery;
mod report;
mod retention;
mod samples;
mod scrub;
mod settings;
mod settled;
mod shutdown;
mod sizes;
mod split;
mod status;
mod survivors;
mod tier;
mod tier_repair;
mod work;

use std::sync::Arc;

use thiserror::Error;
use tokio::sync::watch;
use weir_admin_api::groups::ReplicaHash;
use weir_consensus::blocking::blocking;
use weir_consensus::peer::Peers;
use weir_consensus::raft::ReplicatedState;
use weir_meta::{Command, MetaState, NodeId, Outcome, Request};
use weir_subscription::Code;
use weir_subscription::api::SubscriptionApi;

use crate::backup;
use crate::control::{
    CommandError, Commands, FailureDetector, MetaGroupState, Monitor, OwnSettings, UpgradeError, Upgrader,
};
use crate::erasure::Eraser;
use crate::group::{Group, HealthIssue};
use crate::recovery::Recoverer;
use crate::repair::Repairs;
use crate::replicas::ReplicaManager;
use crate::subscription::{NextKey, Service};
use crate::tier::Tier;

pub use health::RepairReport;
pub use node_health::ProgressReport;
pub use report::{ReplicaReport, Report};

/// The admin interface of a node. Every node reports on the whole cluster.
#[derive(Clone)]
pub struct Admin {
    commands: Arc<Commands>,
    machine: Arc<MetaGroupState>,
    manager: Arc<ReplicaManager>,
    peers: Arc<Peers>,
    upgrader: Arc<Upgrader>,
    pub(crate) subscriptions: Arc<Service>,
    pub(crate) repairs: Arc<Repairs>,
    eraser: Arc<Eraser>,
    pub(crate) tier: Arc<Tier>,
    reconciler: crate::control::Reconciler,
    pub(crate) splitter: Arc<crate::split::Splitter>,
    pub(crate) recoverer: Arc<Recoverer>,
    settings: OwnSettings,
    node: NodeId,
    configured_nodes: usize,
    /// Held while a state is hashed. This limits the load to one hash at a time.
    hashing: Arc<tokio::sync::Mutex<()>>,
    /// Held while the replicas of all groups are asked for their status. These requests share links with heartbeats.
    status_queries: Arc<tokio::sync::Mutex<()>>,
    sizes: Arc<sizes::GroupSizes>,
}

/// What the admin interface works with.
pub(crate) struct AdminParts {
    pub(crate) reconciler: crate::control::Reconciler,
    pub(crate) splitter: Arc<crate::split::Splitter>,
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

fn no_replica(group: u64) -> AdminError {
    AdminError::Unknown(format!("there is no replica of group {group} on this node"))
}

impl Admin {
    /// Must be called within a tokio runtime.
    pub(crate) fn new(parts: AdminParts) -> Self {
        let AdminParts {
            reconciler,
            splitter,
            manager,
            upgrader,
            subscriptions,
            repairs,
            eraser,
            recoverer,
            settings,
            configured_nodes,
        } = parts;
        backup::remove_scratch(&manager.options().dir);
        let crate::control::Reconciler {
            commands,
            machine,
            peers,
            ..
        } = reconciler.clone();
        let node = NodeId(manager.context().node);
        let tier = Arc::clone(&repairs.tier);
        let context = manager.context();
        let monitor = Monitor {
            commands: Arc::downgrade(&commands),
            machine: Arc::downgrade(&machine),
            manager: Arc::downgrade(&manager),
            detector: FailureDetector {
                peers: Arc::clone(&peers),
                time: Arc::clone(&context.time),
                health: Arc::clone(&context.health),
                node: node.0,
            },
        };
        context.supervisor.spawn("failure-detector", monitor, Monitor::run);
        Self {
            commands,
            machine,
            manager,
            peers,
            upgrader,
            subscriptions,
            repairs,
            eraser,
            tier,
            reconciler,
            splitter,
            recoverer,
            settings,
            configured_nodes,
            node,
            hashing: Arc::default(),
            status_queries: Arc::default(),
            sizes: Arc::default(),
        }
    }

    fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.machine.states().borrow())
    }

    /// Fails unless this node has an open replica of the group.
    fn hosted_group(&self, id: u64) -> Result<Arc<Group>, AdminError> {
        match self.manager.group(id) {
            Some(group) if group.host.local().is_some() => Ok(group),
            _ => Err(no_replica(id)),
        }
    }

    /// This node's own view, for its metrics. Sends no requests.
    #[must_use]
    pub fn report(&self) -> Report {
        Report::new(
            &self.state(),
            self.commands.replica(),
            &self.manager,
            &self.subscriptions,
        )
    }

    /// The control plane's state on this node, and every later one.
    #[must_use]
    pub fn states(&self) -> watch::Receiver<Arc<MetaState>> {
        self.machine.states()
    }

    /// Whether [`Self::states`] has every command that was acknowledged before this call. This needs a majority of the meta
    /// group, but no leader.
    pub async fn confirm_state(&self) -> bool {
        self.commands.confirm_state().await
    }

    /// Runs a command on the control plane, if the nodes have room for its moves.
    pub async fn execute<R: Request + Clone>(&self, request: R) -> Result<Outcome<R::Reply>, AdminError> {
        self.check_room(request.clone().into_command()).await?;
        Ok(self.commands.run(request).await?)
    }

    /// Replaces a token's grants and limits, unless it has been revoked.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn update_token(&self, name: &str, token: weir_meta::TokenInfo) -> Result<(), AdminError> {
        let name = name.to_owned();
        self.commands.run(Command::UpdateToken { name, token }).await?;
        Ok(())
    }

    /// Raises the cluster version to the newest one that all nodes in use support, and returns it.
    ///
    /// # Errors
    /// [`AdminError`]. It names a node that does not support a newer version.
    pub async fn upgrade(&self) -> Result<u32, AdminError> {
        self.upgrader.upgrade().await.map_err(|error| match error {
            UpgradeError::Command(error) => AdminError::Command(error),
            other => AdminError::Unavailable(other.to_string()),
        })
    }

    /// Publishes a new key for the signatures of webhooks, which replaces the present one later.
    pub async fn rotate_signing_key(&self) -> Result<NextKey, AdminError> {
        self.subscriptions
            .rotate_key()
            .await
            .map_err(|refusal| match refusal.code() {
                Code::NotSupported => AdminError::Impossible(refusal.to_string()),
                _ => AdminError::Unavailable(refusal.to_string()),
            })
    }

    /// All subscriptions, whatever the login.
    #[must_use]
    pub fn subscription_api(&self) -> Arc<dyn SubscriptionApi> {
        Arc::clone(&self.subscriptions) as Arc<dyn SubscriptionApi>
    }

    /// Hashes the state of this node's replica of `group`. Reads the whole state. Writes go on meanwhile.
    pub async fn state_hash(&self, group: u64) -> Result<ReplicaHash, AdminError> {
        let (replica, machine): (u64, Arc<dyn ReplicatedState>) = if group == 0 {
            (
                self.commands.replica().id(),
                Arc::clone(&self.machine) as Arc<dyn ReplicatedState>,
            )
        } else {
            let local = self.manager.group(group).and_then(|group| group.host.local());
            let local = local.ok_or_else(|| no_replica(group))?;
            (
                local.replica.id(),
                Arc::clone(&local.machine) as Arc<dyn ReplicatedState>,
            )
        };
        let guard = Arc::clone(&self.hashing).lock_owned().await;
        let task = blocking(move || {
            // The task runs to completion even if the caller is cancelled, so it must own the guard.
            let _guard = guard;
            machine.state_hash()
        });
        let joined = task.await;
        let failed =
            |error: String| AdminError::Unavailable(format!("the state of group {group} cannot be read: {error}"));
        let state = match joined {
            Ok(Ok(state)) => state,
            Ok(Err(error)) => {
                self.check_intact(group)?;
                return Err(failed(error.to_string()));
            }
            Err(error) => return Err(failed(error.to_string())),
        };
        Ok(ReplicaHash {
            group,
            node: self.node.0,
            replica,
            applied: state.applied,
            hash: format!("{:032x}", state.hash),
        })
    }

    /// Fails if this node's replica of `group` is known to be damaged.
    fn check_intact(&self, group: u64) -> Result<(), AdminError> {
        match self.manager.group(group).and_then(|group| group.host.health_issue()) {
            Some((_, HealthIssue::Damaged(damage))) => Err(AdminError::Impossible(format!(
                "the replica of group {group} on node {} is damaged: {damage}. `weir cluster status` shows its repair",
                self.node
            ))),
            _ => Ok(()),
        }
    }

    fn cluster_id(&self) -> String {
        let cluster = self.state().cluster().map(|cluster| cluster.id.to_string());
        cluster.unwrap_or_default()
    }
}
