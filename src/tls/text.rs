//! Text files as editors and shells on Windows write them.

use encoding_rs::UTF_8;

/// Decodes UTF-8, or UTF-16 with a byte order mark, and removes all such marks: concatenated files have several. `None` for
/// anything else.
#[must_use]
pub fn decode_text(bytes: &[u8]) -> Option<String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    (!is_malformed).then(|| text.replace('\u{feff}', ""))
}
