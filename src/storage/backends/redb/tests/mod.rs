//! Stores whose locks are held, or whose disk is slow or nearly full.

mod budget;
mod cached_read;
pub(super) mod may_block;
#[cfg(target_os = "linux")]
mod reclaim;
mod waiting;
