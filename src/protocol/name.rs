//! Stream names.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use thiserror::Error;

/// The longest name, in bytes of UTF-8 after percent-decoding.
pub const MAX_NAME_BYTES: usize = 1024;

/// The URL path under which all streams are.
pub const STREAM_ROOT: &str = "/v1/stream";

/// First path segment that the protocol reserves for its control APIs (protocol section 6).
pub const RESERVED_SEGMENT: &str = "__ds";

/// A valid stream name: the path below the stream root, percent-decoded, without a leading slash.
///
/// It consists of non-empty segments joined by `/`. It has no control characters, no `.` or `..` segment, and at most
/// [`MAX_NAME_BYTES`] bytes, and is not under [`RESERVED_SEGMENT`]. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(Arc<str>);

/// Why a text is not a stream name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum NameError {
    /// The path ends at the stream root.
    #[error("the stream name is empty")]
    Empty,
    /// Longer than [`MAX_NAME_BYTES`].
    #[error("the stream name is longer than {MAX_NAME_BYTES} bytes")]
    TooLong,
    /// Two slashes in a row, or a slash at either end.
    #[error("the stream name has an empty segment")]
    EmptySegment,
    /// A `.` or `..` segment.
    #[error("the stream name has a '.' or '..' segment")]
    DotSegment,
    /// A control character, such as a NUL or a line break.
    #[error("the stream name has a control character")]
    ControlCharacter,
    /// The percent-encoding is invalid, does not decode to UTF-8, or leaves a `?` or `#` unencoded, which would end a
    /// URL's path.
    #[error("the stream name is not percent-encoded UTF-8")]
    Encoding,
    /// The first segment is `__ds`.
    #[error("the stream name is reserved: its first segment is '{RESERVED_SEGMENT}'")]
    Reserved,
}

impl StreamName {
    /// Checks a name that is already percent-decoded.
    ///
    /// # Errors
    /// The first rule of [`StreamName`] that the text violates.
    pub fn new(name: &str) -> Result<Self, NameError> {
        if name.is_empty() {
            return Err(NameError::Empty);
        }
        if name.len() > MAX_NAME_BYTES {
            return Err(NameError::TooLong);
        }
        if !is_plain(name.as_bytes()) {
            check_segments(name)?;
        }
        if name
            .strip_prefix(RESERVED_SEGMENT)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        {
            return Err(NameError::Reserved);
        }
        Ok(Self(name.into()))
    }

    /// Percent-decodes a raw URL path (without its leading slash) and checks it.
    ///
    /// # Errors
    /// As [`StreamName::new`], and [`NameError::Encoding`].
    pub fn from_url_path(raw: &str) -> Result<Self, NameError> {
        if raw.len() > MAX_NAME_BYTES * 3 {
            return Err(NameError::TooLong);
        }
        if memchr::memchr3(b'%', b'?', b'#', raw.as_bytes()).is_none() {
            return Self::new(raw);
        }
        if raw.contains(['?', '#']) {
            return Err(NameError::Encoding);
        }
        Self::new(&percent_decode(raw)?)
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name percent-encoded for a URL path; slashes stay.
    #[must_use]
    pub fn to_url_path(&self) -> String {
        utf8_percent_encode(&self.0, ESCAPED_IN_PATH).to_string()
    }
}

/// Whether a name is printable ASCII, and no segment is empty or begins with a dot. Every replica checks the name of every
/// write, so this loop has no early exit, which lets it use vector instructions.
fn is_plain(name: &[u8]) -> bool {
    let fits = |before: u8, byte: u8| matches!(byte, b' '..=b'~') & !((before == b'/') & matches!(byte, b'.' | b'/'));
    let [first, rest @ ..] = name else { return false };
    let ends_fit = fits(b'/', *first) && !name.ends_with(b"/");
    name.iter()
        .zip(rest)
        .fold(ends_fit, |all, (before, byte)| all & fits(*before, *byte))
}

fn check_segments(name: &str) -> Result<(), NameError> {
    if name.chars().any(char::is_control) {
        return Err(NameError::ControlCharacter);
    }
    name.split('/').try_for_each(|segment| match segment {
        "" => Err(NameError::EmptySegment),
        "." | ".." => Err(NameError::DotSegment),
        _ => Ok(()),
    })
}

/// All but the characters of a path in RFC 3986.
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/')
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=')
    .remove(b':')
    .remove(b'@');

fn percent_decode(raw: &str) -> Result<String, NameError> {
    // The library would keep a malformed escape as it is.
    let is_escape =
        |rest: &str| matches!(rest.as_bytes(), [high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit());
    if !raw.split('%').skip(1).all(is_escape) {
        return Err(NameError::Encoding);
    }
    let decoded = percent_decode_str(raw).decode_utf8();
    decoded.map(String::from).map_err(|_| NameError::Encoding)
}

impl Borrow<str> for StreamName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}
