//! Trims, retention and quotas across groups. The rules within a group are in `src/storage/retention`.
//!
//! | file | contents |
//! |---|---|
//! | `trim` | a client's trim |
//! | `sweep` | background work of leaders: trims the streams that are due, and applies changed policies |
//! | `boundary` | the message boundary for a trim |
//! | `policies` | reading and changing the policies, and keeping all groups' copies equal |
//! | `quota` | refusing writes below a prefix whose quota is used up |
//!
//! Invariants:
//! - A change of the policies is acknowledged after every group has it. The home group decides between concurrent changes.
//! - The highest revision wins, in whichever group it is: a backup copies groups at different moments.
//! - A quota refuses only writes that would store something.

mod boundary;
mod policies;
mod quota;
mod sweep;
mod trim;

pub(crate) use policies::{Copies, follow_policies};
pub(crate) use quota::Quotas;
pub(crate) use sweep::spawn_sweeps;
pub(crate) use trim::trim;
