//! The cold tier in a store: which payload is in which object of a bucket. The store never talks to the bucket.
//!
//! | file | contents |
//! |---|---|
//! | `key` | the keys of entries |
//! | `index` | extents, objects and their totals |
//! | `block` | the format of an extent's bytes |
//! | `scan` | finds the streams that have something to upload or to recall |
//! | `pack` | builds an object |
//! | `publish` | adds an uploaded object to the index, and frees the rows that it replaces |
//! | `collect` | drops the extents of trimmed and removed streams, and forgets deleted objects |
//! | `recall` | turns extents into rows again |
//! | `read` | reads through blocks that the caller has fetched |
//!
//! Invariants:
//! - A stream's tiered bytes are a prefix of its own bytes. Each of them that is not freed is in exactly one extent.
//! - An object is published only in the epoch that its id names. So one of an earlier epoch that the index lacks is an orphan
//!   for good.
//! - An object without extents never gets one again, so any node may delete it.

mod block;
mod collect;
mod index;
mod key;
pub(crate) mod pack;
mod publish;
pub(crate) mod read;
pub(crate) mod recall;
pub(crate) mod scan;

pub use self::block::Block;
pub use self::collect::{dead_objects, has_dead_ranges};
pub(crate) use self::collect::{freed, removed};
pub(crate) use self::index::Indexed;
pub use self::index::{Extent, Object, ObjectId, State, extents_in, live_objects, object, repack_queue, state};
pub(crate) use self::key::Key;
pub use self::pack::{OBJECT_BYTES, OBJECT_EXTENTS, Pack};
pub use self::publish::{Part, Publish};
pub use self::read::{Blocks, Missing, TIERED};
pub use self::recall::{Recall, last_extents};
pub use self::scan::{Candidate, ScanPage};
use crate::entry;
use crate::error::StorageError;
use crate::moment::Moment;
use crate::overlay::Overlay;
use crate::rows::Rows;

/// The argument of [`crate::Op::Tier`]. Its parts are applied in this order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// Sets [`State::recalls`]. A change begins a new epoch.
    #[prost(bool, optional, tag = "1")]
    pub set_recalls: Option<bool>,
    /// Begins a new epoch, so that no upload in flight can be published.
    #[prost(bool, tag = "2")]
    pub fence: bool,
    /// Raises [`State::held_until`] to this many milliseconds from now.
    #[prost(uint64, tag = "3")]
    pub hold_ms: u64,
    /// An object that is stored and verified.
    #[prost(message, optional, tag = "4")]
    pub publish: Option<Publish>,
    /// Extents that become rows again, each stream's last one first.
    #[prost(message, repeated, tag = "5")]
    pub recalls: Vec<Recall>,
    /// Drops up to this many extents of trimmed and removed streams.
    #[prost(uint32, tag = "6")]
    pub collect: u32,
    /// Dead objects that the bucket no longer has.
    #[prost(message, repeated, tag = "7")]
    pub forget: Vec<ObjectId>,
}

/// One command's access to the index.
struct Index<'a, 'b, R: Rows> {
    overlay: &'a mut Overlay<'b, R>,
    state: State,
    /// The steady clock, in milliseconds.
    now: u64,
}

pub(crate) fn apply(overlay: &mut Overlay<'_, impl Rows>, command: Command, at: Moment) -> Result<(), StorageError> {
    let before: State = overlay.entry(&Key::State.encode())?.unwrap_or_default();
    let (mut state, now) = (before, at.steady.as_millis());
    state.recalls = command.set_recalls.unwrap_or(state.recalls);
    state.epoch += u64::from(command.fence || state.recalls != before.recalls);
    if command.hold_ms > 0 {
        state.held_until = state.held_until.max(now.saturating_add(command.hold_ms));
    }
    let mut index = Index { overlay, state, now };
    if let Some(publish) = command.publish {
        index.publish(publish)?;
    }
    for recall in command.recalls {
        index.recall(recall)?;
    }
    index.collect(command.collect as usize)?;
    for id in command.forget {
        index.forget(id)?;
    }
    if index.state != before {
        // The initial state has no entry, however a group came to it.
        let value = entry::encode(&index.state).filter(|value| !value.is_empty());
        index.overlay.put_entry(Key::State.encode(), value);
    }
    Ok(())
}
