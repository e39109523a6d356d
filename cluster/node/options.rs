//! How to open a node, and why it can fail to open or close.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use weir_consensus::raft::{ADVICE, LogRoom};
use weir_consensus::version::Versions;
use weir_meta::NodeUuid;
use weir_protocol::Clock;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::Platform;
use super::memory::MemoryBudget;
use crate::base::time::SystemClock;
use crate::control::{BootstrapError, DiskError, IdentityError, OwnSettings, SplitOptions};
use crate::features::subscription::DeliveryOptions;
use crate::features::tier::TierOptions;
use crate::replication::replicas::StorageKind;

/// Whoever sets [`NodeOptions::keep_log_bytes`] below this wants a short log, also while a member is away.
const DEFAULT_KEEP_LOG_BYTES: u64 = 64 << 20;

/// How to open a node.
#[derive(Clone)]
pub struct NodeOptions {
    /// The storage backend.
    pub storage: StorageKind,
    /// The data directory. Created if it is missing. Not used by [`StorageKind::Memory`].
    pub data_dir: PathBuf,
    /// Memory for the backend's page cache, in bytes.
    pub cache_bytes: usize,
    /// Sizes the node's memtables, journal and peer buffers.
    pub memory: MemoryBudget,
    /// The machine's clock.
    pub clock: Arc<dyn Clock>,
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
    /// Names, each as `host:port`, whose addresses the listed nodes ask before they form a cluster. They wait until all have
    /// responded, and join a cluster that they find there.
    pub discover: Vec<String>,
    /// Whether the node becomes a cluster of its own, after the others have lost their disks for good. Writes that it had not
    /// received are lost. The start fails while another node of the cluster responds.
    pub forces_new_cluster: bool,
    /// Runs where the node would create an empty cluster. A node that belongs to a cluster, or finds one, ignores it.
    pub restore: Option<RestoreHook>,
    /// Number of groups in a new cluster.
    pub groups: u64,
    /// When groups are split.
    pub splits: SplitOptions,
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
    /// Keeps the log for a member that is away even if `keep_log_bytes` is small, as in tests with small stores.
    pub always_keeps_log_for_members: bool,
    /// The cold tier.
    pub tier: Option<TierOptions>,
    /// How subscriptions reach their receivers and workers.
    pub delivery: DeliveryOptions,
    /// The settings that the node compares with those of the others.
    pub settings: OwnSettings,
    /// How long all nodes must have supported a newer cluster version before it is raised automatically. Zero: never.
    pub upgrade_after: Duration,
    /// The cluster versions that the node supports: those of the program, unless a test simulates an older one.
    pub versions: Versions,
    /// The disk, the network and the threads.
    pub platform: Platform,
}

/// A node of its own in memory, with the default timing.
impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            storage: StorageKind::Memory,
            data_dir: PathBuf::new(),
            cache_bytes: 16 << 20,
            memory: MemoryBudget::UNLIMITED,
            clock: Arc::new(SystemClock),
            peer_address: "127.0.0.1:4436".to_owned(),
            client_address: "127.0.0.1:4437".to_owned(),
            admin_address: "127.0.0.1:4439".to_owned(),
            zone: String::new(),
            nodes: Vec::new(),
            join: Vec::new(),
            discover: Vec::new(),
            forces_new_cluster: false,
            restore: None,
            groups: 1,
            splits: SplitOptions::default(),
            replication_factor: 3,
            heartbeat: Duration::from_millis(300),
            election_timeout: Duration::from_millis(1500),
            keep_log_bytes: DEFAULT_KEEP_LOG_BYTES,
            always_keeps_log_for_members: false,
            tier: None,
            delivery: DeliveryOptions::default(),
            settings: OwnSettings::default(),
            upgrade_after: Duration::ZERO,
            versions: Versions::KNOWN,
            platform: Platform::default(),
        }
    }
}

impl NodeOptions {
    /// The most log that these options let a replica keep.
    pub(super) fn log_room(&self) -> LogRoom {
        if self.always_keeps_log_for_members || self.keep_log_bytes >= DEFAULT_KEEP_LOG_BYTES {
            LogRoom::ForMembers
        } else {
            LogRoom::ForCopies
        }
    }
}

/// Fills the data directory for the node with this UUID, by [`crate::Restore::run`]. It blocks.
pub type RestoreHook = Arc<dyn Fn(NodeUuid) -> Result<(), String> + Send + Sync>;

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
