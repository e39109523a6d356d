//! The tier's decisions, as pure functions from facts to a result. They do no I/O, and read no clock.
//!
//! | file | decides |
//! |---|---|
//! | `upload` | when to scan for old payload, and whether enough is due for an object |
//! | `repack` | which objects move into a new one |
//! | `delete` | whether an object may be deleted |
//! | `owner` | whether a bucket is the right one, and this cluster's alone |
//! | `ownership` | what a process may do with its bucket, after each check |
//! | `loss` | whether an object that cannot be read is recorded as lost |
//! | `scrub` | when to compare the bucket with the index, and when to verify checksums |
//!
//! Each file ends with its table of cases. `tests` checks `delete` against random histories of a real index.

pub(super) mod delete;
pub(super) mod loss;
pub(super) mod owner;
pub(super) mod ownership;
pub(super) mod repack;
pub(super) mod scrub;
#[cfg(test)]
mod tests;
pub(super) mod upload;
