//! Fault tests in the manner of Jepsen (not Jepsen, and not by its authors). README.md describes faults and checkers.
//!
//! | Path | What |
//! |---|---|
//! | `history/` | The record of a run: events, outcomes, faults; writer and reader |
//! | `check/` | The checkers: pure functions from a history to a verdict |
//! | `report/` | The HTML report of a run |
//! | `cli/` | The commands on a recorded history: check, export |
//! | `run/` | One run from start to end |
//! | `profile/` | Several runs in a row |
//! | `mutants/` | Checks that the runs find bugs planted in Weir |
//! | `cluster/` | Real `weir` processes, their namespaces and disks |
//! | `net/` | The network between the nodes, and its faults |
//! | `nemesis/` | The faults: what, when and on which nodes |
//! | `sick/` | The kinds of sick node, and the probe that samples the service meanwhile |
//! | `workload/` | The load that clients generate meanwhile |
//! | `client/` | A protocol client that classifies outcomes conservatively |
//! | `doctor/` | Checks which faults this machine supports |
//! | `sim/` | The deterministic simulation, a package of its own |
//! | `tests/` | The profile `ci`, and a test that interrupted runs leave nothing behind |
//!
//! # Invariants
//! - Checkers see nothing but the history: everything that a verdict depends on is in the file.
//! - `history/`, `check/`, `sick/`, `workload/` and `client/` do not depend on where nodes run: the simulation uses them too.
//! - A time-out, a reset or a 5xx is an unknown outcome, never a failure ([`history::Recorder`] enforces it).

pub mod check;
pub mod cli;
pub mod client;
pub mod doctor;
pub mod history;
pub mod mutants;
pub mod net;
pub mod profile;
pub mod report;
pub mod run;
pub mod sick;
pub mod workload;

mod cluster;
mod nemesis;
