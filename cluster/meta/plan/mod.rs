//! Planners, which decide from the state what to do next. They are pure functions, so every node gets the same plan. The
//! reconciler carries it out.

mod alone;
mod dead;
mod leaders;
mod moves;
mod rebalance;
mod remove;
mod splits;
mod voters;

pub use alone::leave_others;
pub use dead::{assuming_lost, feasible_moves};
pub use leaders::leader_balance;
pub use moves::{is_stranded, next_moves};
pub use rebalance::rebalance_moves;
pub use remove::may_remove;
pub use splits::next_split;
pub use voters::meta_voters;
