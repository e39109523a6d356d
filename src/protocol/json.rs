//! JSON mode (protocol section 9.1).

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use serde::de::{Deserializer as _, SeqAccess, Visitor};
use serde_json::value::RawValue;
use thiserror::Error;

use crate::lengths::Packer;
use crate::payload::Payload;

/// How deeply arrays and objects may be nested in one message.
///
/// A page adds one more level, and parsers have limits of their own: PHP's is 512, those of Java's Jackson and Python's
/// `json` are near 1,000. A deeper message would make its page unreadable for all readers, permanently.
pub const MAX_JSON_DEPTH: usize = 500;

/// Some editors put this before a text. JSON forbids it (RFC 8259, section 8.1), and it is invisible.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Why a JSON body is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JsonError {
    /// Not valid JSON. The text says where.
    #[error("the body is not valid JSON: {0}")]
    Invalid(String),
    /// Nested more than [`MAX_JSON_DEPTH`] levels deep.
    #[error("a message may nest arrays and objects at most {MAX_JSON_DEPTH} levels deep")]
    TooDeep,
    /// A single message of 4 GiB or more.
    #[error("a JSON message is too large")]
    TooLarge,
}

/// Splits a body into messages: the elements of a top-level array (flattened one level), or the single value.
///
/// Each message keeps the client's bytes; white space around messages is dropped. An empty array gives an empty
/// payload, and the operation decides whether that is allowed (section 9.1.3).
///
/// # Errors
/// [`JsonError::Invalid`] unless the whole body is one JSON value, [`JsonError::TooDeep`] if readers could not parse a
/// message, [`JsonError::TooLarge`] if a message is too large.
pub fn split(body: &Bytes) -> Result<Payload, JsonError> {
    let invalid = |error: serde_json::Error| {
        if body.starts_with(BYTE_ORDER_MARK) {
            JsonError::Invalid("it begins with a byte order mark: send UTF-8 without the mark".to_owned())
        } else {
            JsonError::Invalid(error.to_string())
        }
    };
    // In an array, a comma or bracket follows each message and makes room for its framing comma. A single value
    // needs one more byte.
    let mut framing = Framing::with_capacity(body.len() + 1);
    let first = body.iter().find(|byte| !matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
    if first == Some(&b'[') {
        let mut parser = serde_json::Deserializer::from_slice(body);
        parser.deserialize_seq(&mut framing).map_err(invalid)?;
        parser.end().map_err(invalid)?;
    } else {
        framing.add(serde_json::from_slice(body).map_err(invalid)?);
    }
    framing.finish()
}

/// Frames each message of a payload as one JSON value, which may have its comma already.
pub(crate) fn frame(payload: &Payload) -> Result<Payload, JsonError> {
    let mut framing = Framing::with_capacity(payload.bytes().len() + payload.lengths().len());
    let mut rest = &payload.bytes()[..];
    for length in payload.lengths().iter() {
        let message = rest.split_off(..length as usize).unwrap_or_default();
        let value = serde_json::from_slice(message.strip_suffix(b",").unwrap_or(message));
        framing.add(value.map_err(|error| JsonError::Invalid(error.to_string()))?);
    }
    framing.finish()
}

/// Frames messages while they are parsed. A list of their positions would take eight times as much memory as a body of
/// numbers.
struct Framing {
    bytes: BytesMut,
    lengths: Packer,
    has_too_large: bool,
    has_too_deep: bool,
}

impl Framing {
    fn with_capacity(bytes: usize) -> Self {
        Self {
            bytes: BytesMut::with_capacity(bytes),
            lengths: Packer::default(),
            has_too_large: false,
            has_too_deep: false,
        }
    }

    fn finish(self) -> Result<Payload, JsonError> {
        if self.has_too_deep {
            return Err(JsonError::TooDeep);
        }
        if self.has_too_large {
            return Err(JsonError::TooLarge);
        }
        Payload::from_parts(self.bytes.freeze(), self.lengths.finish()).ok_or(JsonError::TooLarge)
    }

    fn add(&mut self, message: &RawValue) {
        let text = message.get().as_bytes();
        let length = u32::try_from(text.len() + 1);
        self.has_too_large |= length.is_err();
        self.has_too_deep |= is_too_deep(text);
        self.lengths.push(length.unwrap_or(u32::MAX));
        self.bytes.put_slice(text);
        self.bytes.put_u8(b',');
    }
}

/// Whether valid JSON is nested more than [`MAX_JSON_DEPTH`] levels deep. The length alone rules that out for most
/// messages, and the number of opening brackets for nearly all others.
fn is_too_deep(text: &[u8]) -> bool {
    let opens = |byte: &u8| matches!(byte, b'[' | b'{');
    if text.len() <= 2 * MAX_JSON_DEPTH || text.iter().filter(|byte| opens(byte)).count() <= MAX_JSON_DEPTH {
        return false;
    }
    let mut depth = 0;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b'"' => skip_string(&mut bytes),
            _ => {}
        }
        if depth > MAX_JSON_DEPTH {
            return true;
        }
    }
    false
}

/// Skips to the byte after the closing quote.
fn skip_string(bytes: &mut std::slice::Iter<'_, u8>) {
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => return,
            b'\\' => {
                bytes.next();
            }
            _ => {}
        }
    }
}

impl<'de> Visitor<'de> for &mut Framing {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(message) = elements.next_element()? {
            self.add(message);
        }
        Ok(())
    }
}

/// The chunks of a JSON array of stored messages: `[`, the given chunks without the last comma, `]`.
///
/// `chunks` are consecutive ranges of whole stored messages, as a read returns them. Each ends with a comma.
#[must_use]
pub fn array(chunks: Vec<Bytes>) -> Vec<Bytes> {
    let mut pieces = Vec::with_capacity(chunks.len() + 2);
    pieces.push(Bytes::from_static(b"["));
    pieces.extend(chunks.into_iter().filter(|chunk| !chunk.is_empty()));
    if let Some(last) = pieces.last_mut().filter(|last| last.ends_with(b",")) {
        last.truncate(last.len() - 1);
    }
    pieces.push(Bytes::from_static(b"]"));
    pieces
}
