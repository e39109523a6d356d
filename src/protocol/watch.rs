//! Watches on the tails of streams.

use async_trait::async_trait;

use crate::offset::Offset;

/// An event of a [`TailWatch`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TailEvent {
    /// The stream's tail has moved, or the stream was closed.
    Tail {
        /// The tail.
        next_offset: Offset,
        /// Whether the stream is closed.
        closed: bool,
    },
    /// The stream was deleted, has expired, or has moved to another node: read it again.
    Gone,
}

/// A watch on one stream's tail.
#[async_trait]
pub trait TailWatch: Send {
    /// Waits for the next change since the last event, or since the watch began. An event may combine several changes,
    /// and then has the latest state. After [`TailEvent::Gone`] every call returns that at once.
    async fn changed(&mut self) -> TailEvent;
}
