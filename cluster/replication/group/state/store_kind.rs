//! How a group's store is opened.

use crate::base::disk::StoreFile;

/// How a group's store is opened, and whether a copy can replace it.
#[derive(Debug, Clone)]
pub(crate) enum StoreKind {
    /// An open store that a copy cannot replace.
    Fixed,
    Replaceable(StoreFile),
}
