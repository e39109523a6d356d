//! Earlier releases wrote a long stream in visible steps, and marked it with an empty stream meanwhile.

use weir_protocol::StreamName;

pub(super) const PREFIX: &str = "weir-restore-streams/";

pub(super) fn is_mark(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// The name of a stream's mark.
pub(super) fn mark_name(stream: &StreamName) -> String {
    let name = stream.as_str();
    format!("{PREFIX}{:08x}-{}", crc32c::crc32c(name.as_bytes()), name.len())
}
