//! Numbers as text. Every response has some, and the formatter takes several times as long.

use std::fmt;

/// Writes a number into the end of `text`, and returns the part before its first digit.
pub(crate) fn prepend<const RADIX: u64>(text: &mut [u8], mut number: u64) -> &mut [u8] {
    let mut start = text.len();
    for digit in text.iter_mut().rev() {
        *digit = b"0123456789abcdef"[(number % RADIX) as usize];
        number /= RADIX;
        start -= 1;
        if number == 0 {
            break;
        }
    }
    &mut text[..start]
}

pub(crate) fn write(text: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(std::str::from_utf8(text).map_err(|_| fmt::Error)?)
}
