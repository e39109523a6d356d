//! The cold tier's part in commands and reads. `features/tier` has its rules.
//!
//! | file | contents |
//! |---|---|
//! | `extent` | objects, and the extents of streams in them |
//! | `block` | the format of an extent's bytes |
//! | `blocks` | the blocks that a caller has fetched for a read |
//! | `boundary` | the query for a message boundary that needs no block |
//! | `command` | the arguments of commands |
//! | `recalled` | rows that have come back |

pub(crate) mod block;
mod blocks;
mod boundary;
mod command;
mod extent;
mod recalled;

pub use self::block::Block;
pub use self::blocks::{Blocks, Missing, TIERED};
pub use self::boundary::{BoundaryQuery, LocalBoundary};
pub use self::command::{Command, Part, Publish, Recall, Update};
pub(crate) use self::extent::GAP_BYTES;
pub use self::extent::{Extent, Object, ObjectId};
pub(crate) use self::recalled::Recalled;
