//! The hash that spreads streams over a cluster. Its results are stored, so it never changes.

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of slots.
pub const SLOTS: u16 = 4096;

const SEED: u64 = 0x5745_4952_6e61_6d65;

/// The slot of a stream name, which is given percent-decoded and without a leading slash.
#[must_use]
pub fn of_name(name: &str) -> u16 {
    // The remainder is below SLOTS, which is a u16.
    (xxh3_64_with_seed(name.as_bytes(), SEED) % u64::from(SLOTS)) as u16
}

/// The slot of a subscription, or of whatever else is named by a path below `__ds/`.
#[must_use]
pub fn of_control_path(path: &str) -> u16 {
    of_name(&format!("__ds/{path}"))
}
