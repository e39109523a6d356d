//! The control plane: which nodes belong to the cluster, which replicas they host, and how both change.
//!
//! | file | contents |
//! |---|---|
//! | `serve` | dispatches the requests of other nodes, for the data path as well |
//! | `identity` | the file with a node's identity and its place in the cluster |
//! | `bootstrap` | the first start: bootstrapping a cluster, or joining one |
//! | `rejoin` | whether a node with damaged files may return as a new one |
//! | `majority` | whether the cluster can do without a node's files |
//! | `first_election` | the first election of a group that was bootstrapped with the cluster |
//! | `succession` | another leader for a group whose leader's process has ended |
//! | `discovery` | which nodes respond at the known addresses |
//! | `reminder` | when to log that something is still missing |
//! | `locate` | finding nodes that came back at other addresses |
//! | `meta_group_state` | the meta group's state machine |
//! | `commands` | commands to the meta group, from any node |
//! | `replica_manager` | opens and removes this node's replicas, as the meta group's state says |
//! | `reconcile`, `moves` | what the meta group's leader does about groups that are not as they should be |
//! | `group_calls` | calls to a group's replicas, on any node |
//! | `survey` | asks all nodes for their versions, clocks and fitness |
//! | `fitness` | whether this node should lead groups |
//! | `upgrade` | raising the cluster version |
//!
//! Invariants:
//! - The data path works without the meta group's leader. Everything it needs is in the state that every node keeps.
//! - The reconciler can repeat every step, and decides each one from the current state. So another node can continue when
//!   the reconciler's node fails.
//! - A replica's files are deleted only if the state is new enough to know the replica's id, and has no such replica.

mod bootstrap;
mod commands;
mod discovery;
mod first_election;
mod fitness;
mod group_calls;
mod identity;
mod locate;
mod majority;
mod meta_group_state;
mod moves;
mod reconcile;
mod rejoin;
mod reminder;
mod replica_manager;
mod serve;
mod succession;
mod survey;
mod upgrade;

pub use bootstrap::BootstrapError;
pub(crate) use bootstrap::{Introduced, bootstrap, check_restored};
pub use commands::CommandError;
pub(crate) use commands::Commands;
pub(crate) use discovery::Discovery;
pub use discovery::DiskError;
pub(crate) use fitness::{ENDING, Fitness, run as watch_fitness, target as transfer_target};
pub(crate) use group_calls::{group_status, transfer_leadership};
pub use identity::IdentityError;
pub(crate) use identity::{IDENTITY_FILE, Identity, Member, read, seal, unseal, write_atomically};
pub(crate) use locate::Locator;
pub(crate) use majority::{Needed, check_majorities};
pub(crate) use meta_group_state::{MetaGroupState, Place};
pub(crate) use reconcile::{Reconciler, run as reconcile};
pub(crate) use reminder::Reminder;
pub use replica_manager::StorageKind;
pub(crate) use replica_manager::{
    GROUPS_DIR, HostError, ReplicaManager, StoreOptions, addresses, replica_dir, routing_table, store_file,
};
pub(crate) use serve::{Dispatcher, Hello, MemberParts, Process, SharedDispatcher};
pub(crate) use succession::succeed;
pub(crate) use survey::{Survey, in_use, run as survey};
pub use upgrade::UpgradeError;
pub(crate) use upgrade::Upgrader;
