//! Tests with real processes for every change: a valid run of each kind, and no leftovers.
//!
//! | file | what it holds |
//! |---|---|
//! | `ci` | Runs the profile `ci` |
//! | `leftovers` | Interrupts runs, and looks for leftovers |
//! | `undelete` | Deletes streams and brings them back, with kills |
//! | `programs` | Finds the programs to test |
//!
//! The tests need the machine for themselves. Cargo runs no other test program beside this one, and a lock lets its
//! tests take turns. `tests/all` runs them one by one, with only idle tests beside them.

#[cfg(test)]
mod ci;
#[cfg(test)]
mod leftovers;
#[cfg(test)]
mod programs;
#[cfg(test)]
mod undelete;
