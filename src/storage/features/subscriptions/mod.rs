//! Subscriptions in a store: their entries, the commands that change them, and reads.
//!
//! | file | contents |
//! |---|---|
//! | `key` | the keys of all entries |
//! | `apply` | dispatches commands, and runs the state machine of `weir_subscription` |
//! | `stored` | loads and saves one subscription, up to version 6 |
//! | `indexed`, `index` | the same from version 7 on, with a bounded number of links; the classes of links |
//! | `queue` | the same for a worker subscription, with its streams by the time at which they are ready |
//! | `turns` | which pending streams a wake names, if they are too many |
//! | `excerpt`, `select` | loads some links of a subscription; reads of subscriptions |
//! | `watch` | watches, patterns and change notifications, in a stream's group |
//! | `secrets` | the cluster's keys |
//! | `repair` | recovers the links that earlier versions lost |
//! | `split` | where entries go when a group is split |
//! | `read` | other reads for requests and for a group's leader |

mod apply;
mod excerpt;
mod index;
mod indexed;
pub(crate) mod key;
mod queue;
mod read;
mod repair;
mod secrets;
mod select;
pub(crate) mod split;
mod stored;
#[cfg(test)]
mod tests;
mod turns;
pub(crate) mod watch;

pub(crate) use apply::apply;
pub use key::Queue;
pub use queue::signal_of;
pub use read::{
    QueueEntry, Registrations, conditions, has_work, linked, load, notes, notes_for, notes_from, queued, registrations,
    secrets, watches,
};
pub use repair::REPAIR_ID;
pub(crate) use repair::{is_repairing, upgrade};
pub use select::{Bounds, Filter, Selected, Selection, WAKE_BYTES, count_below, ids, select, select_page};
