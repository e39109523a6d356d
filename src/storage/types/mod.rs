//! The data that all other layers share.
//!
//! | file | contents |
//! |---|---|
//! | `command/` | commands, their replies, and batches of them |
//! | `compression` | zstd, for blocks and backups |
//! | `damage` | reports of damage, and the scrub that looks for it |
//! | `disk_usage` | the disk space that a store takes and returns |
//! | `entry` | the ordered table in which subscriptions, retention and the tier keep their state |
//! | `erasure` | the progress of removing dropped bytes from the files |
//! | `error` | errors of a backend |
//! | `retention_state` | what a stream's record keeps for retention: earliest offset, freed ranges, times of writes |
//! | `limits` | sizes that are not configurable |
//! | `size_limits` | limits on the size of a store and of its streams |
//! | `memtable_budget` | the memory that the memtables of several stores share |
//! | `moment` | time on two clocks: wall clock for instants, steady clock for durations |
//! | `ranges` | sets of positions |
//! | `record` | a stream's record |
//! | `reference` | forks whose source is in another group |
//! | `row` | payload, cut into rows of consecutive bytes |
//! | `tracker` | what batches have changed, for a copy that follows the store |
//! | `version` | the version of the rules, which a command raises |
//! | `view` | the interface between rules and backend: a coherent view, and a set of changes to commit |
//! | `retention`, `usage` | policies; what the streams below a prefix store |
//! | `split`, `slots` | which slots a store owns, and the steps of a split |
//! | `tier/` | extents, blocks and commands of the cold tier |

pub mod command;
pub mod compression;
pub(crate) mod damage;
pub(crate) mod disk_usage;
pub(crate) mod entry;
pub(crate) mod erasure;
pub(crate) mod error;
pub(crate) mod limits;
pub(crate) mod memtable_budget;
pub(crate) mod moment;
pub(crate) mod ranges;
pub(crate) mod record;
pub(crate) mod reference;
pub(crate) mod retention;
pub(crate) mod retention_state;
pub(crate) mod row;
pub(crate) mod size_limits;
pub(crate) mod slots;
pub(crate) mod split;
pub(crate) mod tier;
pub(crate) mod tracker;
pub(crate) mod usage;
pub(crate) mod version;
pub(crate) mod view;
