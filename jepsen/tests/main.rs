//! Tests with real processes for every change: a valid run of each kind, and no leftovers.
//!
//! | file | what it holds |
//! |---|---|
//! | `ci` | Runs the profile `ci` |
//! | `leftovers` | Interrupts runs, and looks for leftovers |
//! | `undelete` | Deletes streams and brings them back, with kills |
//! | `programs` | Finds the programs to test |
//!
//! The tests need the machine for themselves. Neither Cargo nor `tests/all` runs another test program of equal priority
//! beside this one, and a lock lets its tests take turns.

#[cfg(test)]
mod ci;
#[cfg(test)]
mod leftovers;
#[cfg(test)]
mod programs;
#[cfg(test)]
mod undelete;
