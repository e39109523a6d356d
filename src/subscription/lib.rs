//! Subscriptions (protocol sections 6 and 7) as pure rules and types: no I/O, no clock, no randomness.
//!
//! A subscription is a durable set of cursors, one per linked stream. While a stream has data after its cursor, a
//! *wake* is in progress: one worker at a time holds its lease, acknowledges offsets, and ends it. A worker subscription,
//! which is Weir's own type, leases each stream by itself instead.
//!
//! | file | contents |
//! |---|---|
//! | `config` | the normalised configuration |
//! | `request/` | parses the bodies of requests |
//! | `headers` | a subscription's own headers for its webhooks |
//! | `glob` | patterns of stream names |
//! | `state` | the stored state: links, wake, lease |
//! | `queue` | the state and the commands of worker subscriptions, which lease streams one by one |
//! | `command` | commands and replies in the Raft log |
//! | `apply/` | the state machine: one file per group of commands |
//! | `rules` | the versions of its rules |
//! | `duty` | the leader's next work for a subscription, and when it is due |
//! | `watch` | watches, patterns and notifications in a stream's group |
//! | `secrets` | the cluster's keys, and rotation of the signing key |
//! | `token` | tokens that fence every worker but the current one |
//! | `signing` | the signature of webhooks, and the key set that verifies it |
//! | `target` | which URLs may be called |
//! | `root` | paths with a `__ds` of their own |
//! | `json/` | the JSON that clients, workers and receivers send and get |
//! | `render` | converts the state to that |
//! | `api` | the trait `SubscriptionApi`, between the front end and the cluster |
//! | `service` | the arguments and results of operations; the trait `Transport` |
//! | `error` | refusals, with the protocol's codes |
//! | `wording` | the messages that clients get for stored refusals |
//! | `limits` | fixed limits and intervals |
//!
//! Invariants:
//! - A generation has one holder: every takeover raises it.
//! - A cursor never moves back, except that a re-created stream is read from its start.
//! - A request's acks are applied atomically, and never beyond a known tail. Acks of re-created streams are dropped.
//! - Pending data always has a wake, or scheduled work that leads to one.

pub mod api;
mod apply;
mod command;
mod config;
mod duty;
mod error;
mod glob;
mod headers;
pub mod json;
mod limits;
mod queue;
mod render;
mod request;
mod root;
mod rules;
mod secrets;
mod service;
mod signing;
mod state;
mod target;
mod token;
mod watch;
mod wording;

pub use apply::{Change, Now};
pub use command::{
    Ack, Acknowledge, Action, Claim, Command, Create, Deliver, Delivery, Fence, Match, Nothing, Notify, Refused, Reply,
    Response, Rewatch, StreamPositions, Unlink, Update, Watched, Watching,
};
pub use config::{Config, Reach};
pub use duty::{Due, Duties};
pub use error::{Code, Refusal};
pub use error::{STILL_DELETING, SubscriptionFailure};
pub use glob::Glob;
pub use headers::Headers;
pub use limits::{
    MAX_ID_BYTES, MAX_LINKS, MAX_RESPONSE_BYTES, MAX_STREAMS, MAX_SUBSCRIPTIONS, MAX_TOLD, MAX_WAKE_STREAMS,
};
pub use queue::{Lease, Names, Progress, Queue, Report, Skip, Take, Work};
pub use render::{answered, claimed, described, event, refused, reported, taken, webhook_body};
pub use request::{FailingStream, Lints, parse_claim, parse_streams, parse_take};
pub use root::Root;
pub use rules::Rules;
pub use secrets::{Secrets, Seed};
pub use service::{Acknowledgement, Claimed, Created, ListOptions, Transport, Webhook};
pub use signing::SigningKey;
pub use state::{Answer, Condition, Linked, Owner, Pending, Subscription, Wake};
pub use target::{Networks, Target, is_public};
pub use token::{TokenKey, WakeToken};
pub use watch::{Details, Notification, Notifications, Page, Pattern, StreamPosition, Watcher};

/// Begins the id of the producer with which a subscription appends to its wake stream. Its number follows, in 16
/// hexadecimal digits.
pub const PRODUCER_PREFIX: &str = "subscription-";
