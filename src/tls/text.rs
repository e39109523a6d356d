//! Text files as editors and shells on Windows write them.

/// Decodes UTF-8, or UTF-16 with a byte order mark, and removes all such marks: concatenated files have several. `None` for
/// anything else.
#[must_use]
pub fn decode_text(bytes: &[u8]) -> Option<String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = bytes.as_chunks() else { return None };
        String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>()).ok()
    };
    let text = match bytes {
        [0xff, 0xfe, _, 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, 0, ..] => utf16(u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).ok()?.to_owned(),
    };
    Some(text.replace('\u{feff}', ""))
}
