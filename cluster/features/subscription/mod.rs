//! Subscriptions across groups: a subscription lives in the group of its id, and each stream in its own.
//!
//! | file | contents |
//! |---|---|
//! | `service` | shared state; the trait `SubscriptionApi` |
//! | `create`, `get`, `update`, `delete`, `link` | operations of clients |
//! | `quota` | the policies' limits on subscriptions |
//! | `claim`, `authenticate`, `acknowledge` | operations of workers |
//! | `queue` | operations of worker subscriptions |
//! | `duties`, `backoffs` | rounds of background work for the groups that this node leads; backoff of failed steps |
//! | `relay` | round: delivers change notifications to subscriptions |
//! | `upkeep` | round: sets watches, announces wakes, ends leases |
//! | `webhook`, `in_flight` | round: posts webhooks; limits on concurrent ones |
//! | `answers` | the last responses of webhooks, from all nodes |
//! | `watch`, `pattern` | watches and patterns in the groups of streams |
//! | `forget` | removes what is left of deleted streams and subscriptions, for an erasure |
//! | `restore` | updates subscriptions after a recovery |
//! | `announce` | appends events to wake streams |
//! | `positions`, `recheck` | fetches the positions of streams; updates them during a wake |
//! | `base_url` | the address at which receivers reach the cluster |
//! | `keys` | the cluster's secrets, and rotation of the signing key |
//! | `owner` | whether the permissions of a subscription's creator still cover it |
//! | `counters`, `conditions` | metrics of wakes, and of subscriptions |
//! | `ops` | commands and reads in one group |
//!
//! Invariants:
//! - Pending work is stored and done by the group's leader, so a crash loses none.
//! - A subscription that was read gives up its memory before any further read that may need some. Heads need none.
//! - Every step is idempotent.
//! - A slow receiver delays no other, and an unavailable group delays only the subscriptions that need it.

mod acknowledge;
mod announce;
mod answers;
mod authenticate;
mod backoffs;
mod base_url;
mod claim;
mod conditions;
mod counters;
mod create;
mod delete;
mod duties;
mod forget;
mod get;
mod in_flight;
mod keys;
mod link;
mod ops;
mod owner;
mod pattern;
mod positions;
mod queue;
mod quota;
mod recheck;
mod relay;
mod restore;
mod service;
mod update;
mod upkeep;
mod watch;
mod webhook;

pub use self::service::DeliveryOptions;
pub(crate) use duties::spawn;
pub use keys::NextKey;
pub(crate) use ops::serve_subscription;
pub(crate) use positions::seen;
pub(crate) use service::Service;
