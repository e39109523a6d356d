//! Subscriptions between groups: a subscription lives in the group of its id, its streams in theirs.
//!
//! | file | what it holds |
//! |---|---|
//! | `service` | shared state; the trait `Subscriptions` |
//! | `create`, `get`, `update`, `delete`, `link` | operations of clients |
//! | `claim`, `authenticate`, `acknowledge` | operations of workers |
//! | `duties`, `pauses` | rounds of background work for the groups that this node leads; backoff of failed steps |
//! | `relay` | round: delivers change notifications to subscriptions |
//! | `upkeep` | round: sets watches, announces wakes, ends leases |
//! | `webhook`, `in_flight` | round: posts webhooks; limits on concurrent ones |
//! | `watch`, `pattern` | watches and patterns in the groups of streams |
//! | `announce` | appends events to wake streams |
//! | `positions`, `recheck` | fetches the positions of streams; updates them during a wake |
//! | `base_url` | the address at which receivers reach the cluster |
//! | `keys` | the cluster's secrets, and replacing the key that signs webhooks |
//! | `owner` | whether the rights of a subscription's creator still cover it |
//! | `counters` | metrics of wakes |
//!
//! Invariants:
//! - Pending work is stored, and the group's leader does it. A crash loses none.
//! - Every step may be done twice.
//! - A slow receiver holds up nobody else, and a group that does not respond only those who need it.

mod acknowledge;
mod announce;
mod authenticate;
mod base_url;
mod claim;
mod counters;
mod create;
mod delete;
mod duties;
mod get;
mod in_flight;
mod keys;
mod link;
mod owner;
mod pattern;
mod pauses;
mod positions;
mod recheck;
mod relay;
mod service;
mod update;
mod upkeep;
mod watch;
mod webhook;

pub(crate) use duties::spawn;
pub use keys::NextKey;
pub(crate) use positions::seen;
pub(crate) use service::Service;
