//! zstd, for a store's rows, the cold tier's blocks and backups. Callers have checksums of their own.

use std::cell::RefCell;

use bytes::Bytes;
use zstd::bulk::Decompressor;

/// Begins every frame.
const MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

thread_local! {
    /// Creating one takes as long as decompressing several kilobytes.
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Compresses several inputs, one after the other.
pub struct Compressor(Option<zstd::bulk::Compressor<'static>>);

impl Default for Compressor {
    fn default() -> Self {
        Self(zstd::bulk::Compressor::new(1).ok())
    }
}

impl Compressor {
    /// Compresses `data` into one frame. `None` unless that saves a fifth: less is not worth decompressing it at every read.
    pub fn compress(&mut self, data: &[u8]) -> Option<Vec<u8>> {
        let frame = self.frame(data)?;
        (frame.len() <= data.len() / 5 * 4).then_some(frame)
    }

    /// Compresses `data` into one frame, whatever that saves.
    pub(crate) fn frame(&mut self, data: &[u8]) -> Option<Vec<u8>> {
        self.0.as_mut()?.compress(data).ok()
    }
}

/// Whether `data` begins with a frame.
#[must_use]
pub fn is_compressed(data: &[u8]) -> bool {
    data.starts_with(MAGIC)
}

/// The size of the frame that `data` begins with.
pub(crate) fn frame_bytes(data: &[u8]) -> Option<usize> {
    zstd::zstd_safe::find_frame_compressed_size(data).ok()
}

/// The content of one frame, or of several in a row. `None` if one is damaged, or if they have more than `max_bytes`.
#[must_use]
pub fn decompress(frames: &[u8], max_bytes: u64) -> Option<Bytes> {
    let mut bytes = 0_u64;
    let mut rest = frames;
    loop {
        bytes = bytes.checked_add(zstd::zstd_safe::get_frame_content_size(rest).ok()??)?;
        rest = rest.get(frame_bytes(rest)?..)?;
        if rest.is_empty() {
            break;
        }
    }
    if bytes > max_bytes {
        return None;
    }
    let bytes = usize::try_from(bytes).ok()?;
    let plain = DECOMPRESSOR.with_borrow_mut(|decompressor| decompressor.decompress(frames, bytes));
    plain.ok().map(Bytes::from)
}
