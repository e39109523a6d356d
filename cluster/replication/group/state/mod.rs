//! The replicated state machine.
//!
//! | file | contents |
//! |---|---|
//! | `streams_state` | applies log entries to the store |
//! | `dedup_table` | recent replies, for retries |
//! | `cascades` | when releases last removed a fork, for erasures |
//! | `snapshot` | the view of a store that another replica copies |
//! | `leftovers` | the files of copies that a crash has interrupted |
//! | `mutant` | a planted bug, in builds for fault tests only |
//! | `watch` | wakes the watches of a stream when it changes |
//! | `store_kind` | how a group's store is opened |

pub(super) mod cascades;
mod dedup_table;
pub(super) mod leftovers;
#[cfg(any(test, feature = "mutants"))]
mod mutant;
pub(super) mod snapshot;
pub(super) mod store_kind;
pub(super) mod streams_state;
pub(super) mod watch;
