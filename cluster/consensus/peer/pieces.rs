//! Sends a large body in pieces.
//!
//! tonic copies each message into a buffer on either side, and keeps that buffer at its largest size for as long as the stream
//! lasts. With one stream per peer, direction and traffic class, a few large messages would take most of a small node's memory.

use std::iter;

use bytes::{Bytes, BytesMut};
use tonic::metadata::{MetadataMap, MetadataValue};
use weir_proto::peer::{Frames, Piece};

use crate::limits::{MAX_FRAMES_BYTES, MAX_MESSAGE_BYTES};

/// Sent when a stream opens, as the last release sends pieces only to a node that does.
const HEADER: &str = "weir-pieces";

const PIECE_BYTES: usize = 256 * 1024;

/// A message before it is cut. Only its last frame can be large, as packing ends there.
pub(super) struct Packed {
    pub(super) message: Frames,
    /// Follows the last frame's body.
    pub(super) tail: Bytes,
}

/// Whether a body of this size is sent in pieces.
pub fn is_large(bytes: usize) -> bool {
    bytes >= MAX_FRAMES_BYTES
}

pub(super) fn announce(headers: &mut MetadataMap) {
    headers.insert(HEADER, MetadataValue::from_static("1"));
}

impl Packed {
    /// The messages to send.
    pub(super) fn cut(self) -> impl Iterator<Item = Frames> {
        let Self { mut message, tail } = self;
        let mut parts = [Bytes::new(), Bytes::new()];
        if let Some(last) = message.frames.last_mut() {
            if is_large(last.body.len() + tail.len()) {
                parts = [std::mem::take(&mut last.body), tail];
            } else if !tail.is_empty() {
                last.body = [&last.body[..], &tail[..]].concat().into();
            }
        }
        let total_bytes = parts.iter().map(Bytes::len).sum::<usize>() as u64;
        let pieces = iter::from_fn(move || {
            let part = parts.iter_mut().find(|part| !part.is_empty())?;
            let data = part.split_to(part.len().min(PIECE_BYTES));
            Some(Frames {
                piece: Some(Piece { data, total_bytes }),
                ..Frames::default()
            })
        });
        pieces.chain([message])
    }
}

/// Joins the pieces of one stream.
#[derive(Default)]
pub(super) struct Joiner(BytesMut);

/// The pieces of a body are larger than any message may be, or than they have said.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a fragmented message is too large")]
pub(super) struct TooLarge;

impl Joiner {
    /// The size of the body whose first piece `message` is. One that is too large is left to [`Self::join`].
    pub(super) fn begun_by(&self, message: &Frames) -> Option<u64> {
        let total_bytes = message.piece.as_ref()?.total_bytes;
        (self.0.is_empty() && total_bytes <= MAX_MESSAGE_BYTES as u64).then_some(total_bytes)
    }

    /// Returns the message once it is whole.
    pub(super) fn join(&mut self, mut message: Frames) -> Result<Option<Frames>, TooLarge> {
        let Some(Piece { data, total_bytes }) = message.piece.take() else {
            if !self.0.is_empty()
                && let Some(last) = message.frames.last_mut()
            {
                last.body = std::mem::take(&mut self.0).freeze();
            }
            return Ok(Some(message));
        };
        let total_bytes = usize::try_from(total_bytes).map_err(|_| TooLarge)?;
        if total_bytes > MAX_MESSAGE_BYTES || self.0.len() + data.len() > total_bytes {
            return Err(TooLarge);
        }
        self.0.reserve(total_bytes - self.0.len());
        self.0.extend_from_slice(&data);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use weir_proto::peer::Frame;

    use super::*;

    fn message(bodies: &[&[u8]]) -> Frames {
        let frame = |body: &&[u8]| Frame {
            id: body.len() as u64 % 7,
            body: Bytes::copy_from_slice(body),
            ..Frame::default()
        };
        Frames {
            frames: bodies.iter().map(frame).collect(),
            ..Frames::default()
        }
    }

    #[test]
    fn pieces_are_small_and_join_to_the_message() {
        let large = Vec::from_iter((0..3 * MAX_FRAMES_BYTES + 5).map(|at| (at % 251) as u8));
        let mut joiner = Joiner::default();
        for (bytes, head_bytes) in [
            (large.len(), 9),
            (large.len(), large.len()),
            (MAX_FRAMES_BYTES, 0),
            (20, 9),
        ] {
            let whole = message(&[b"small", &large[..bytes]]);
            let mut message = whole.clone();
            let tail = message.frames[1].body.split_off(head_bytes);
            let sent = Vec::from_iter(Packed { message, tail }.cut());
            assert!(sent.iter().all(|message| message.encoded_len() < PIECE_BYTES + 100));
            let joined = sent.into_iter().filter_map(|message| joiner.join(message).unwrap());
            assert!(Vec::from_iter(joined) == [whole]);
        }
    }

    #[test]
    fn pieces_beyond_their_size_are_refused() {
        for total_bytes in [2, MAX_MESSAGE_BYTES as u64 + 1] {
            let data = Bytes::from_static(b"abc");
            let message = Frames {
                piece: Some(Piece { data, total_bytes }),
                ..Frames::default()
            };
            assert_eq!(Joiner::default().join(message), Err(TooLarge));
        }
    }
}
