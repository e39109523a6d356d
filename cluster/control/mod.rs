//! The control plane: which nodes belong to the cluster, which replicas they host, and how both change.
//!
//! | file | contents |
//! |---|---|
//! | `identity` | the file with a node's identity and its membership in the cluster |
//! | `bootstrap` | the first start: bootstrapping a cluster, or joining one |
//! | `majority` | whether the cluster can do without a node's files |
//! | `succession` | an early election in a group whose leader has exited or stalled |
//! | `discovery` | which nodes respond at the known addresses |
//! | `reminder` | when to log that something is still missing |
//! | `locate` | finding nodes that came back at other addresses |
//! | `meta_group_state` | the meta group's state machine |
//! | `commands` | commands to the meta group, from any node |
//! | `reconcile`, `moves` | the meta group's leader brings each group to its intended members |
//! | `balance` | it also spreads the leaders over the nodes that may lead |
//! | `splits` | when the meta group's leader starts a split |
//! | `failure_detector` | which nodes respond, and which groups have a leader |
//! | `survey` | asks all nodes for their versions, clocks and fitness |
//! | `settings` | the settings that nodes compare; the record that they have authentication |
//! | `freshness` | whether this node's copy of the control plane's state is up to date |
//! | `monitor` | the loop that watches this node and the others |
//! | `progress`, `assess` | the facts by which `health` judges this node: its delays, and the state of its parts |
//! | `handover` | moving leadership to fitter nodes |
//! | `upgrade` | raising the cluster version |
//! | `openraft_suite` | openraft's own tests, on the journal and the meta group's state |
//!
//! Invariants:
//! - The data path works without the meta group's leader. Everything it needs is in the state that every node keeps.
//! - The reconciler can repeat every step, and decides each one from the current state. So another node can continue when
//!   the reconciler's node fails.

mod assess;
mod balance;
mod bootstrap;
mod commands;
mod discovery;
mod failure_detector;
mod freshness;
mod handover;
mod identity;
mod locate;
mod majority;
mod meta_group_state;
mod monitor;
mod moves;
#[cfg(test)]
mod openraft_suite;
mod progress;
mod reconcile;
mod reminder;
mod settings;
mod splits;
mod succession;
mod survey;
mod upgrade;

pub(crate) use assess::assess;
pub use bootstrap::BootstrapError;
pub(crate) use bootstrap::{NodeDescription, VISIT_TIME, bootstrap, check_restored, check_vacant};
pub use commands::CommandError;
pub(crate) use commands::Commands;
pub use discovery::DiskError;
pub(crate) use discovery::{Discovery, HelloResult, Process};
pub(crate) use failure_detector::{FailureDetector, leading_node};
pub(crate) use handover::{choose_successor, is_majority};
pub use identity::IdentityError;
pub(crate) use identity::{IDENTITY_FILE, Identity, Member};
pub(crate) use locate::Locator;
pub(crate) use majority::{StillNeeded, check_majorities};
pub(crate) use meta_group_state::{MetaGroupState, StateFile};
pub(crate) use monitor::Monitor;
pub(crate) use progress::Sampler;
pub(crate) use reconcile::{Reconciler, ReplicaHealth, run as reconcile};
pub(crate) use reminder::Reminder;
pub(crate) use settings::{AuthRecorder, differences};
pub use settings::{NodeSettings, OwnSettings, PeerProof, SharedSettings};
pub use splits::SplitOptions;
pub(crate) use survey::{Survey, Surveyed, in_use, newest_tiers, run as survey};
pub use upgrade::UpgradeError;
pub(crate) use upgrade::Upgrader;
