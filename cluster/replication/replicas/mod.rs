//! All groups that this node knows, and its replicas of them.
//!
//! | file | contents |
//! |---|---|
//! | `manager` | opens and removes this node's replicas, as the meta group's state says |
//! | `child` | the files of a replica that a split has built |
//! | `recovered` | what the last recovery means for them |
//! | `inclusion` | whether a group has all that a former replica has committed |
//! | `first_election` | the first election of a group that was bootstrapped with the cluster |
//! | `router` | finds the group of a stream |
//! | `write` | proposes a client's write with its precondition, and unpacks the outcome |
//! | `totals` | reads the totals of quotas from all groups, through splits and outages |
//! | `calls` | calls to a group's replicas, on any node |
//!
//! A replica's files are deleted only if the state is new enough to know the replica's id, and has no such replica.

pub(crate) mod calls;
mod child;
mod first_election;
mod inclusion;
mod manager;
mod recovered;
mod router;
pub(crate) mod totals;
mod write;

pub(crate) use child::{building_file, built_file, first_position};
pub(crate) use inclusion::{Inclusion, inclusion};
pub use manager::StorageKind;
pub(crate) use manager::{
    GROUPS_DIR, HostError, ReplicaManager, StoreOptions, addresses, replica_dir, routing_table, store_file,
};
pub(crate) use recovered::{is_marked_as_kept, mark_as_kept};
pub(crate) use router::{NO_GROUP, RerouteDeadline, Router};
