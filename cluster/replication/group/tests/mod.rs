//! Tests of groups with a simulated leader, a stalled disk, or files that a process has left.

mod barrier;
mod batches;
mod neighbours;
mod open;
pub(super) mod remote;
mod retries;
mod stalled_disk;
