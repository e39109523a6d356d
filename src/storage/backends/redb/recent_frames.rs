//! The frames that a thread has decompressed last. A request for a page reads the same rows several times, and so do its neighbours.

use std::cell::RefCell;

use bytes::Bytes;

use crate::types::compression;
use crate::types::limits::MAX_ROW_BYTES;

/// A page usually lies within two rows.
const FRAMES: usize = 2;

thread_local! {
    /// Each frame with its content, the latest first. They are compared whole, so no change of a store can make them wrong.
    static RECENT: RefCell<[(Vec<u8>, Option<Bytes>); FRAMES]> = RefCell::default();
}

/// The content of a row's frame. `None` if the frame is damaged, or larger than a row.
pub(super) fn decompress(frame: &[u8]) -> Option<Bytes> {
    RECENT.with_borrow_mut(|recent| {
        let known = recent.iter().position(|(known, _)| known == frame);
        recent[..=known.unwrap_or(FRAMES - 1)].rotate_right(1);
        let (latest, content) = &mut recent[0];
        if known.is_none() {
            frame.clone_into(latest);
            *content = compression::decompress(frame, MAX_ROW_BYTES as u64);
        }
        content.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::compression::Compressor;

    #[test]
    fn only_the_last_frames_are_kept() {
        let frames = [b'a', b'b', b'c'].map(|byte| Compressor::default().compress(&[byte; 500]).unwrap());
        let [a, b] = [0, 1].map(|index| decompress(&frames[index]).unwrap());
        assert_eq!(decompress(&frames[0]).unwrap().as_ptr(), a.as_ptr());
        assert_eq!(decompress(&frames[2]).unwrap(), [b'c'; 500][..]);
        assert_eq!(decompress(&frames[0]).unwrap().as_ptr(), a.as_ptr());
        let again = decompress(&frames[1]).unwrap();
        assert!(again == b && again.as_ptr() != b.as_ptr());
        assert_eq!([decompress(&[]), decompress(&frames[1][..8])], [None, None]);
    }
}
