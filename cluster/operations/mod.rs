//! What keeps a cluster whole, and what its operators do.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 4 | `admin` | what operators see and do; a node's metrics |
//! | 3 | `erasure` | erasing deleted data from files and objects |
//! | 3 | `recovery` | continuing with the surviving nodes |
//! | 2 | `backup` | backups of a running cluster, and restoring them |
//! | 2 | `repair` | scrubs; gets a new store for each replica that is behind, damaged or out of space |
//! | 1 | `split` | splitting a group in two |
//! | 1 | `copy` | copies a replica's store from another node, whatever the reason |

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod copy;
pub(crate) mod erasure;
pub(crate) mod recovery;
pub(crate) mod repair;
pub(crate) mod split;
