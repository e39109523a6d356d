//! The arguments of the commands that change the cold tier.

use bytes::Bytes;

use super::{Extent, ObjectId};

/// Changes which payload is in the cold tier, which only the redb backend has. Its parts are applied in this order.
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

/// An object that is stored and verified.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Publish {
    /// Its name.
    #[prost(message, required, tag = "1")]
    pub id: ObjectId,
    /// Its size.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// See [`Object::checksum`].
    #[prost(fixed32, tag = "3")]
    pub checksum: u32,
    /// Its blocks, in order.
    #[prost(message, repeated, tag = "4")]
    pub parts: Vec<Part>,
}

/// A block of a new object.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Part {
    /// The new extent.
    #[prost(message, required, tag = "1")]
    pub extent: Extent,
    /// The stream whose rows it replaces, or whose block it is cut from. Empty if it is moved.
    #[prost(string, tag = "2")]
    pub stream: String,
    /// The object from which it is moved or cut.
    #[prost(message, optional, tag = "3")]
    pub from: Option<ObjectId>,
}

/// An extent with its block.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Recall {
    /// The stream's name.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// See [`Extent::end`].
    #[prost(uint64, tag = "2")]
    pub end: u64,
    /// See [`Block::encoded`], and from version 6 on [`Block::masked`].
    #[prost(bytes = "bytes", tag = "3")]
    pub block: Bytes,
}

/// Records what a bucket has. Its parts are applied in this order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Update {
    /// The bucket that the sender uses. If the group's objects are in another one, the parts after `relocate` are ignored.
    #[prost(string, tag = "1")]
    pub location: String,
    /// Begins this [lineage](ObjectId::lineage), and sets [`BucketState::is_shared`].
    #[prost(uint32, optional, tag = "2")]
    pub begin_lineage: Option<u32>,
    /// Adds to [`BucketState::uploads`], before that object is stored.
    #[prost(fixed64, optional, tag = "16")]
    pub begin_upload: Option<u64>,
    /// Clears [`BucketState::is_shared`].
    #[prost(bool, tag = "3")]
    pub unshare: bool,
    /// Records `location` as the group's.
    #[prost(bool, tag = "4")]
    pub relocate: bool,
    /// An object that is stored and verified. The first one sets the location. During a recall it may only move blocks.
    #[prost(message, optional, tag = "5")]
    pub publish: Option<Publish>,
    /// Extents whose blocks are missing or damaged. Those that have moved meanwhile are ignored.
    #[prost(message, repeated, tag = "6")]
    pub lost: Vec<Extent>,
    /// Extents whose blocks are intact again.
    #[prost(message, repeated, tag = "7")]
    pub found: Vec<Extent>,
    /// Objects that differ from what was stored. They are queued for a rewrite.
    #[prost(message, repeated, tag = "8")]
    pub damaged: Vec<ObjectId>,
    /// Sets [`BucketState::unknown_objects`].
    #[prost(uint64, optional, tag = "9")]
    pub unknown_objects: Option<u64>,
    /// Sets [`BucketState::scrubbed_at`], and begins a verification unless one is in progress.
    #[prost(bool, tag = "10")]
    pub begin_scrub: bool,
    /// Sets [`BucketState::verify_from`].
    #[prost(message, optional, tag = "11")]
    pub verify_from: Option<ObjectId>,
    /// Clears [`BucketState::verify_from`].
    #[prost(bool, tag = "12")]
    pub end_scrub: bool,
    /// Sets [`BucketState::erased_at`].
    #[prost(uint64, optional, tag = "13")]
    pub erased_at: Option<u64>,
    /// Removed from [`BucketState::suspects`].
    #[prost(message, repeated, tag = "14")]
    pub cleared: Vec<ObjectId>,
    /// Added to [`BucketState::suspects`], up to its limit.
    #[prost(message, repeated, tag = "15")]
    pub suspected: Vec<ObjectId>,
}
