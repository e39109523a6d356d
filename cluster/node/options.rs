//! How to open a node, and why it can fail to open or close.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use weir_consensus::peer::PeerListener;
use weir_consensus::raft::ADVICE;
use weir_consensus::version::Versions;
use weir_meta::NodeUuid;
use weir_protocol::Clock;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::Platform;
use super::memory::MemoryBudget;
use crate::control::{BootstrapError, DiskError, IdentityError, OwnSettings, SharedSettings, SplitOptions};
use crate::replicas::StorageKind;
use crate::tier::TierOptions;

/// Whoever sets [`NodeOptions::keep_log_bytes`] below this wants a short log, also while a member is away.
const DEFAULT_KEEP_LOG_BYTES: u64 = 64 << 20;

/// How to open a node.
pub struct NodeOptions {
    /// The storage backend.
    pub storage: StorageKind,
    /// The data directory. Created if it is missing. Not used by [`StorageKind::Memory`].
    pub data_dir: PathBuf,
    /// Memory for the backend's page cache, in bytes.
    pub cache_bytes: usize,
    /// The machine's clock.
    pub clock: Arc<dyn Clock>,
    /// Accepts connections from other nodes.
    pub peer_listener: PeerListener,
    /// Address of this node for other nodes, as `host:port`.
    pub peer_address: String,
    /// Address of this node for clients.
    pub client_address: String,
    /// Address of this node for operators.
    pub admin_address: String,
    /// The failure domain that this node is in. May be empty.
    pub zone: String,
    /// Peer addresses of the nodes that form a new cluster together. Every node gets the same list. Empty for a cluster of
    /// one node.
    pub nodes: Vec<String>,
    /// Peer addresses of an existing cluster to join. If there are any, the node never forms a new one.
    pub join: Vec<String>,
    /// Number of groups in a new cluster.
    pub groups: u64,
    /// Intended number of replicas per group.
    pub replication_factor: u32,
    /// Interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a leader before a replica starts an election.
    pub election_timeout: Duration,
    /// Payload bytes of each group's log that are always kept for lagging replicas. All groups together keep at most eight
    /// times as much, or 512 MiB if that is more. A longer log stays for a copy in progress. Unless this is below 64 MiB, it
    /// also stays for a member that is away, while that is cheaper than a copy.
    pub keep_log_bytes: u64,
    /// How long all nodes must have supported a newer cluster version before it is raised automatically. Zero: never.
    pub upgrade_after: Duration,
    /// The cluster versions that the node supports: those of the program, unless a test simulates an older one.
    pub versions: Versions,
    /// The disk, the network and the threads.
    pub platform: Platform,
}

impl NodeOptions {
    /// Sizes the node's memtables, journal and peer buffers for `memory`.
    #[must_use]
    pub fn with_memory(self, memory: MemoryBudget) -> NodeSetup {
        NodeSetup {
            keeps_log_for_absent_members: self.keep_log_bytes >= DEFAULT_KEEP_LOG_BYTES,
            options: self,
            memory,
            tier: None,
            restore: None,
            splits: SplitOptions::default(),
            settings: OwnSettings::default(),
            discover: Vec::new(),
        }
    }
}

/// [`NodeOptions`] with a memory budget, and with the optional parts of a node.
pub struct NodeSetup {
    pub(super) options: NodeOptions,
    pub(super) memory: MemoryBudget,
    pub(super) tier: Option<TierOptions>,
    pub(super) restore: Option<RestoreHook>,
    pub(super) splits: SplitOptions,
    pub(super) settings: OwnSettings,
    pub(super) discover: Vec<String>,
    pub(super) keeps_log_for_absent_members: bool,
}

/// Fills the data directory for the node with this UUID. It blocks.
pub(super) type RestoreHook = Box<dyn FnOnce(NodeUuid) -> Result<(), String> + Send>;

impl NodeSetup {
    /// Gives the node a cold tier.
    #[must_use]
    pub fn with_tier(self, tier: Option<TierOptions>) -> Self {
        Self { tier, ..self }
    }

    /// Replaces the default [`SplitOptions`].
    #[must_use]
    pub fn with_splits(self, splits: SplitOptions) -> Self {
        Self { splits, ..self }
    }

    /// Lets the node compare its settings with those of the others. `read` must not block.
    #[must_use]
    pub fn with_shared_settings(self, read: impl Fn() -> SharedSettings + Send + Sync + 'static) -> Self {
        let settings = OwnSettings(Some(Arc::new(read)));
        Self { settings, ..self }
    }

    /// Makes the [listed nodes](NodeOptions::nodes) ask every address of these names, each as `host:port`, before they form a
    /// cluster. They wait until all have responded, and join a cluster that they find there.
    #[must_use]
    pub fn with_discover(self, discover: Vec<String>) -> Self {
        Self { discover, ..self }
    }

    /// Internal: decides this apart from [`NodeOptions::keep_log_bytes`], for tests with small stores.
    #[doc(hidden)]
    #[must_use]
    pub fn with_log_for_absent_members(self, keeps: bool) -> Self {
        Self {
            keeps_log_for_absent_members: keeps,
            ..self
        }
    }

    /// Runs `restore` where the node would create an empty cluster. It must call [`crate::Restore::run`] with the UUID that it
    /// gets. A node that belongs to a cluster, or finds one, ignores this.
    #[must_use]
    pub fn with_restore(self, restore: impl FnOnce(NodeUuid) -> Result<(), String> + Send + 'static) -> Self {
        Self {
            restore: Some(Box::new(restore)),
            ..self
        }
    }
}

impl From<NodeOptions> for NodeSetup {
    fn from(options: NodeOptions) -> Self {
        options.with_memory(MemoryBudget::UNLIMITED)
    }
}

/// Why a node did not open.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The data directory cannot be created.
    #[error("the data directory {path} cannot be created: {source}")]
    DataDir {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The node's identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// An address or the zone is invalid.
    #[error("{0:?} cannot be used: {1}")]
    Address(String, weir_meta::AddressError),
    /// The node must not take part with its disk.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The node should force a new cluster, but belongs to none.
    #[error("a new cluster cannot be forced: the data directory {0} belongs to no cluster")]
    NothingToForce(PathBuf),
    /// The data has this cluster version, in which the node does not serve, and automatic switches are turned off.
    #[error(
        "the data has cluster version {0}, and this release serves only from version {OLDEST_SERVED_VERSION} on. The switch \
         cannot be undone, and upgrade_after = \"0s\" forbids it. Take a backup with the old binary, and then start \
         this one once without that setting"
    )]
    MustSwitch(u32),
    /// The backend cannot be replicated.
    #[error("only redb can be replicated: a cluster of several nodes needs storage 'redb'")]
    NotReplicated,
    /// The node could not found or join a cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The journal cannot be opened.
    #[error("the journal cannot be opened: {0}{advice}", advice = advice(.0))]
    Journal(#[from] weir_journal::OpenError),
    /// The journal is missing, although the node had one.
    #[error("the journal in {0} is gone: restore it, or empty the data directory and let this node join as a new node")]
    JournalLost(PathBuf),
    /// A store or a replica cannot be opened.
    #[error("{0}")]
    Replica(String),
    /// The backup for a new cluster cannot be restored.
    #[error("the backup cannot be restored: {0}")]
    Restore(String),
    /// A thread could not be started.
    #[error("a thread cannot be started: {0}")]
    Thread(std::io::Error),
}

/// Why one attempt to open a node failed.
pub(super) enum Failure {
    /// The journal, the identity or the meta state is damaged. The node may be able to return as a new one.
    Damage(OpenError),
    Other(OpenError),
}

impl Failure {
    pub(super) fn new(message: String, is_damage: bool) -> Self {
        let error = OpenError::Replica(message);
        if is_damage {
            Self::Damage(error)
        } else {
            Self::Other(error)
        }
    }

    pub(super) fn into_error(self) -> OpenError {
        let (Self::Damage(error) | Self::Other(error)) = self;
        error
    }
}

impl<E: Into<OpenError>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error = error.into();
        match &error {
            OpenError::Journal(weir_journal::OpenError::Damaged(_)) | OpenError::JournalLost(_) => Self::Damage(error),
            OpenError::Identity(identity) if identity.is_damage() => Self::Damage(error),
            _ => Self::Other(error),
        }
    }
}

fn advice(error: &weir_journal::OpenError) -> String {
    match error {
        weir_journal::OpenError::Damaged(_) => format!(". {ADVICE}"),
        _ => String::new(),
    }
}

/// Why a node did not close cleanly. Acknowledged writes are durable nevertheless.
#[derive(Debug, Error)]
#[error("the node could not be closed: {0}")]
pub struct CloseError(pub(super) String);
