//! The governor of a node's memory, queues and long computations.
//!
//! Any layer takes a [`Reservation`] from a [`Pool`] before it uses memory for a request, and drops it afterwards. All reservations
//! of a [`Client`] are entered in that client's one account, and one rule decides on them.
//!
//! This crate is a part of `weir-http`, `weir-cluster` and `weir-server`, and has no stable interface of its own.
//!
//! | file | contents |
//! |---|---|
//! | `rule` | the rule of fairness, as pure functions |
//! | `kind` | the kinds of pools, and why each is separate |
//! | `account` | the clients, and what each of them holds |
//! | `pool` | applies the rule, and queues those that wait |
//! | `reservation` | a client's part of a pool |
//! | `held` | results that own their memory |
//! | `pressure` | measures the process, and lets large work wait for room |
//! | `governor` | whether memory is short, and the pools that depend on that |
//! | `shortage_log` | tells the operator when and why it is short |
//! | `compute` | runs heavy work on a few threads of its own |
//!
//! Invariants:
//! - Whatever one client holds, another one can make the largest reservation, and the rest can make small ones.
//! - Clients that wait take turns, however many requests each has.
//! - A pool is locked before an account, and before the list of accounts.

mod account;
mod compute;
mod governor;
mod held;
mod kind;
mod pool;
mod pressure;
mod reservation;
mod rule;
mod shortage_log;
#[cfg(test)]
mod tests;

pub use account::Client;
pub use compute::{Cost, compute};
pub use governor::{ADMITTED_FROM_BYTES, Governor, Memory};
pub use held::Held;
pub use kind::Kind;
pub use pool::{OverBudget, Pool};
pub use pressure::MemoryRoom;
pub use reservation::{Reservation, hold};
pub use rule::{Holding, give_way};
