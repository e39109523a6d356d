//! Deterministic simulation of whole Weir clusters. README.md describes faults and invariants.
//!
//! | file | what it holds |
//! |---|---|
//! | `runner/` | The commands, and seeds in their own processes |
//! | `seed` | Runs one seed in this process |
//! | `plan`, `fault` | What the seed determines: the cluster, the load, and the faults with their times |
//! | `one_clock` | Seeds in which one clock is wrong, and clients name instants |
//! | `upgrade` | Rolling upgrades to a newer program |
//! | `window` | Kills leaders between two steps of the work for subscriptions |
//! | `tier`, `bucket` | Faults in each step of the cold tier's work, and its invariants; a bucket that fails |
//! | `split` | An operator who splits groups, and faults in each step of that |
//! | `disaster/` | Seeds in which a cluster goes back in time or exists twice: their clients and checks |
//! | `damage` | Seeds in which a node's files are damaged |
//! | `sick` | Seeds in which a node is sick but not dead |
//! | `large/` | Seeds in which a copy of a replica takes long: their load and checks |
//! | `world` | The simulation step by step: faults, restarts, phases |
//! | `cost` | What the nodes of a large cluster send each other |
//! | `node` | One node: its hardware and its process |
//! | `admin` | A node's admin API for readiness, policies and usage |
//! | `script` | The clients |
//! | `jobs` | Runs an operator's command, or a client, on a host |
//! | `judge` | Runs the checkers on the history |
//! | `invariant/` | Invariants that are checked after every step |
//! | `alarms` | Fails a simulation whose nodes raise an alarm without a fault |
//! | `files` | The files of redb, on the disk that loses unsynced data (`../disk`) |
//! | `network`, `links` | Connections, and the partitions between hosts |
//! | `bandwidth`, `paced` | The bandwidth of a disk or a link, and connections that keep to it |
//! | `webhook` | Webhooks from the nodes to the clients' host |
//! | `encryption` | Encrypted connections between nodes |
//! | `journal` | Runs a journal and blocking calls without threads, step by step |
//! | `clock`, `panics`, `trace` | Time, panics, and a record of everything |
//! | `tests/` | Runs seeds by the `sim` program |
//!
//! Invariants:
//! - Everything follows from the seed. Nothing here or below reads the machine's clock or randomness, or runs on another
//!   thread. Two runs of a seed give the same trace and the same history, byte for byte.
//! - A process runs only one seed.
//! - Each node is complete: front end, forwarding, groups, meta group, journal, redb. Only `weir_cluster::Platform` differs
//!   from production.

mod admin;
mod alarms;
pub mod bandwidth;
pub mod bucket;
pub mod clock;
pub mod cost;
pub mod damage;
pub mod disaster;
pub mod encryption;
pub mod fault;
pub mod files;
pub mod invariant;
pub mod jobs;
pub mod journal;
pub mod judge;
pub mod large;
mod links;
pub mod network;
pub mod node;
pub mod one_clock;
mod paced;
mod panics;
pub mod plan;
pub mod runner;
pub mod script;
pub mod seed;
pub mod sick;
pub mod split;
pub mod tier;
pub mod trace;
pub mod upgrade;
pub mod webhook;
pub mod window;
pub mod world;

pub use weir_sim_disk::{self as disk, rng};
