//! Policies and retention across groups. The rules within a group are in `src/storage/features/retention`; a client's trims and the
//! check of quotas are in `streams/`.
//!
//! | file | contents |
//! |---|---|
//! | `sweep` | background work of leaders: trims the streams that are due, and applies changed policies |
//! | `ops` | commands and reads in one group |
//! | `policies` | reading and changing the policies, and keeping all groups' copies equal |
//!
//! Invariants:
//! - A change of the policies is acknowledged after every group has it. The home group decides between concurrent changes.
//! - The highest revision wins, in whichever group it is: a backup copies groups at different moments.

mod ops;
mod policies;
mod sweep;

pub(crate) use ops::{free_unpinned, has_policy_scans, serve_child_totals, serve_policies};
pub(crate) use policies::{Copies, follow_children, follow_policies};
pub(crate) use sweep::spawn_sweeps;
