//! Encoding of the files. `README.md` has the layout. All integers are little-endian.

pub(crate) mod frame;
pub(crate) mod header;
pub(crate) mod record;
pub(crate) mod summary;

/// Checksum seed for an offset in a segment. Stale bytes in a recycled segment, and bytes copied from elsewhere, fail
/// their checksum under it.
pub(crate) fn position_seed(segment_seed: u32, offset: u64) -> u32 {
    crc32c::crc32c_append(segment_seed, &offset.to_le_bytes())
}

/// Reads a fixed-size array at offset `at` of `bytes`.
pub(crate) fn take<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

pub(crate) fn take_u32(bytes: &[u8], at: usize) -> Option<u32> {
    take(bytes, at).map(u32::from_le_bytes)
}

pub(crate) fn take_u64(bytes: &[u8], at: usize) -> Option<u64> {
    take(bytes, at).map(u64::from_le_bytes)
}
