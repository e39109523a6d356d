//! Memory and queues that a node's clients share. Any layer reserves its part of a [`Budget`] before it takes it, and the
//! reservation counts for the [`Client`] whose request the current task serves.
//!
//! It is a part of `weir-http`, `weir-cluster` and `weir-server`, and has no stable interface of its own.
//!
//! | file | contents |
//! |---|---|
//! | `client` | whom a task works for, and the reservations that end with that work |
//! | `shares` | how much one client may take beside the others |
//! | `budget` | reservations, and the queue of those that wait |
//! | `pressure` | whether the process as a whole is short of memory, and the large work that waits for that to end |
//!
//! Invariants:
//! - Whatever one client holds, another one can make the largest reservation, and the rest can make small ones.
//! - Clients that wait take turns, however many requests each has.

mod budget;
mod client;
mod pressure;
mod shares;
#[cfg(test)]
mod tests;

pub use budget::{Budget, OverBudget, Reservation, hold};
pub use client::{Client, release_kept};
pub use pressure::{ADMITTED_FROM_BYTES, Pressure, Room, admission, room_for};
