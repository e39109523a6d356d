//! All that depends on redb's private file format, or on how redb uses its file. `README.md` lists the files.

pub(super) mod allocator;
pub(super) mod backend;
pub(super) mod cached_read;
pub(super) mod containment;
mod deferred;
mod page_format;
mod page_set;
mod pages;
mod pieces;
pub(super) mod read_ahead;
pub(super) mod reclaim;
pub(super) mod scrub;
mod walk;
