//! Planners, which decide from the state what to do next. They are pure functions, so every node gets the same plan. The
//! reconciler carries it out.

mod dead;
mod drops;
mod exchange;
mod leaders;
mod moves;
mod rebalance;
mod recovery;
mod remove;
mod splits;
mod survivors;
mod transfers;
mod voters;

pub use dead::{assuming_lost, startable_moves};
pub use exchange::leader_exchange;
pub use leaders::{IsAllowed, Leaders, Transfer, leader_balance};
pub use moves::{groups_without_room, is_stranded, necessary_moves};
pub use rebalance::optional_moves;
pub use recovery::{GroupPlan, Loss, PlanError, RecoveryOptions, RecoveryPlan, ReplicaSummary, recovery};
pub use remove::may_remove;
pub use splits::next_splits;
pub use transfers::leader_transfers;
pub use voters::meta_voters;
