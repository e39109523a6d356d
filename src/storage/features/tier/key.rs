//! The keys of the tier's entries. They begin with `T`. Numbers have 16 hexadecimal digits, so that they sort as text.

use std::ops::Range;

use super::ObjectId;
use crate::types::entry::{self, KeyRange};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Key {
    /// The [`super::BucketState`].
    Bucket,
    /// A copy of an [`super::Extent`] whose block is lost.
    Lost { stream_id: u64, end: u64 },
    /// A damaged object that has intact extents.
    Rewrite(ObjectId),
    /// The extents that an object was published with.
    Contents(ObjectId),
    /// An [`super::Object`].
    Object(ObjectId),
    /// The [`super::State`].
    State,
    /// Freed positions that may still have extents.
    DeadRange { stream_id: u64, start: u64 },
    /// An object that is small or mostly dead.
    Repack(ObjectId),
    /// An [`super::Extent`]. It sorts by its end, so the first key after a position has the extent that contains it.
    Extent { stream_id: u64, end: u64 },
    /// An object that has had no extents since `at`.
    Dead { at: u64, id: ObjectId },
}

impl Key {
    pub(crate) const PREFIX: &str = "T";
    pub(super) const OBJECTS: &str = "To";
    pub(crate) const EXTENTS: &str = "Tx";
    pub(crate) const LOST: &str = "Tl";

    pub(crate) fn encode(self) -> String {
        match self {
            Self::Bucket => "Tb".to_owned(),
            Self::Lost { stream_id, end } => format!("{}{stream_id:016x}{end:016x}", Self::LOST),
            Self::Rewrite(id) => format!("Tu{id}"),
            Self::Contents(id) => format!("Tc{id}"),
            Self::Object(id) => format!("{}{id}", Self::OBJECTS),
            Self::State => "Ts".to_owned(),
            Self::DeadRange { stream_id, start } => format!("Tv{stream_id:016x}{start:016x}"),
            Self::Repack(id) => format!("Tw{id}"),
            Self::Extent { stream_id, end } => format!("{}{stream_id:016x}{end:016x}", Self::EXTENTS),
            Self::Dead { at, id } => format!("Tz{at:016x}{id}"),
        }
    }

    /// The stream id in a [`Self::Extent`] or a [`Self::DeadRange`].
    pub(super) fn stream_of(key: &str) -> Option<u64> {
        let fields = key.strip_prefix(Self::EXTENTS).or_else(|| key.strip_prefix("Tv"))?;
        u64::from_str_radix(fields.get(..16)?, 16).ok()
    }

    /// The id in a [`Self::Object`] or a [`Self::Repack`].
    pub(super) fn object_of(key: &str) -> Option<ObjectId> {
        ObjectId::parse(key.strip_prefix(Self::OBJECTS).or_else(|| key.strip_prefix("Tw"))?)
    }

    pub(crate) fn objects() -> KeyRange {
        all(Self::OBJECTS)
    }

    pub(super) fn dead_ranges() -> KeyRange {
        all("Tv")
    }

    pub(super) fn dead_ranges_of(stream_id: u64) -> KeyRange {
        all(&format!("Tv{stream_id:016x}"))
    }

    pub(super) fn repacks() -> KeyRange {
        all("Tw")
    }

    pub(super) fn rewrites() -> KeyRange {
        all("Tu")
    }

    /// The lost extents after the one of this stream with this end.
    pub(super) fn lost_after(stream_id: u64, end: u64) -> KeyRange {
        (
            entry::successor(&Self::Lost { stream_id, end }.encode()),
            all(Self::LOST).1,
        )
    }

    /// A stream's extents that end after the start of `positions`, and not after their end.
    pub(super) fn extents(stream_id: u64, positions: Range<u64>) -> KeyRange {
        let after = |end| entry::successor(&Self::Extent { stream_id, end }.encode());
        (after(positions.start), after(positions.end))
    }

    /// The objects that died before `at`.
    pub(super) fn dead_before(at: u64) -> KeyRange {
        ("Tz".to_owned(), format!("Tz{at:016x}"))
    }
}

/// All keys in which digits follow `prefix`.
fn all(prefix: &str) -> KeyRange {
    (prefix.to_owned(), format!("{prefix}g"))
}
