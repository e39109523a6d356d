//! Media types (protocol section 9).

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

/// The longest content type, in bytes.
pub const MAX_CONTENT_TYPE_BYTES: usize = 255;

/// A stream's media type as it is stored and returned. Type and subtype are in lower case. Parameters stay as they were
/// sent, as the case of a value may matter (a multipart boundary).
///
/// [`ContentType::same_media_type`] ignores parameters, as the protocol's comparison does. `==` compares them as well.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ContentType(Text);

/// Every append has a content type, and most have a common one, which needs no allocation or reference count.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Text {
    Common(&'static str),
    /// Never a common one, so that equal texts are equal values.
    Other(Arc<str>),
}

const JSON: &str = "application/json";
const OCTET_STREAM: &str = "application/octet-stream";

const WHITE_SPACE: [char; 2] = [' ', '\t'];

/// The text is not a media type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a media type must look like 'text/plain' or 'text/plain; charset=utf-8'")]
pub struct ContentTypeError;

impl ContentType {
    /// Parses a `Content-Type` header's value: `type "/" subtype *( ";" parameter )` of RFC 9110 section 8.3.1.
    ///
    /// # Errors
    /// [`ContentTypeError`] if type or subtype is missing or not a token, if a parameter is not `name=token` or
    /// `name="text"`, on characters outside printable ASCII, or beyond [`MAX_CONTENT_TYPE_BYTES`].
    pub fn parse(text: &str) -> Result<Self, ContentTypeError> {
        if let Some(common) = Self::common(text) {
            return Ok(common);
        }
        let text = text.trim_matches(WHITE_SPACE);
        if text.len() > MAX_CONTENT_TYPE_BYTES || !text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t')) {
            return Err(ContentTypeError);
        }
        let essence = essence(text);
        let (kind, subtype) = essence.split_once('/').ok_or(ContentTypeError)?;
        let parameters = text.get(essence.len()..).unwrap_or_default();
        if is_token(kind) && is_token(subtype) && are_parameters(parameters) {
            let text: Arc<str> = if essence.bytes().any(|byte| byte.is_ascii_uppercase()) {
                format!("{}{parameters}", essence.to_ascii_lowercase()).into()
            } else {
                text.into()
            };
            Ok(Self::common(&text).unwrap_or(Self(Text::Other(text))))
        } else {
            Err(ContentTypeError)
        }
    }

    fn common(text: &str) -> Option<Self> {
        let common = [JSON, OCTET_STREAM, "text/plain"]
            .into_iter()
            .find(|common| *common == text)?;
        Some(Self(Text::Common(common)))
    }

    /// `application/octet-stream`, the type of a stream whose creator named none.
    #[must_use]
    pub fn octet_stream() -> Self {
        Self(Text::Common(OCTET_STREAM))
    }

    /// The type as text, with its parameters.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Text::Common(text) => text,
            Text::Other(text) => text,
        }
    }

    /// The media type without parameters, lower-case.
    #[must_use]
    pub fn essence(&self) -> &str {
        essence(self.as_str())
    }

    /// Whether both are the same media type, ignoring parameters.
    #[must_use]
    pub fn same_media_type(&self, other: &Self) -> bool {
        self.0 == other.0 || self.essence() == other.essence()
    }

    /// Whether the stream is in JSON mode (protocol section 9.1).
    #[must_use]
    pub fn is_json(&self) -> bool {
        self.as_str().starts_with(JSON) && self.essence() == JSON
    }

    /// Whether SSE sends this type as text. Every other type is base64-encoded (protocol section 5.8).
    #[must_use]
    pub fn is_sse_text(&self) -> bool {
        self.is_json() || self.essence().starts_with("text/")
    }
}

/// `text` must not end in white space.
fn essence(text: &str) -> &str {
    let end = text.bytes().position(|byte| byte == b';');
    end.map_or(text, |end| text[..end].trim_end_matches(WHITE_SPACE))
}

fn is_token(text: &str) -> bool {
    !text.is_empty() && text.chars().all(is_token_char)
}

fn is_token_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(char)
}

/// Whether `rest`, the text after the subtype, is `*( OWS ";" OWS [ parameter ] )`.
fn are_parameters(rest: &str) -> bool {
    let mut rest = rest.trim_start_matches(WHITE_SPACE);
    while !rest.is_empty() {
        let Some(after) = rest.strip_prefix(';') else {
            return false;
        };
        rest = after.trim_start_matches(WHITE_SPACE);
        if !rest.is_empty() && !rest.starts_with(';') {
            let Some(after) = after_parameter(rest) else {
                return false;
            };
            rest = after.trim_start_matches(WHITE_SPACE);
        }
    }
    true
}

/// The text after the parameter at the beginning of `text`. `None` if there is no parameter.
fn after_parameter(text: &str) -> Option<&str> {
    let (_, value) = text.split_once('=').filter(|(name, _)| is_token(name))?;
    if let Some(quoted) = value.strip_prefix('"') {
        return after_quoted(quoted);
    }
    let rest = value.trim_start_matches(is_token_char);
    (rest.len() < value.len()).then_some(rest)
}

/// The text after the closing quote. A backslash escapes the next character.
fn after_quoted(text: &str) -> Option<&str> {
    let mut escaped = false;
    for (at, char) in text.char_indices() {
        match char {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return text.get(at + 1..),
            _ => {}
        }
    }
    None
}

impl fmt::Display for ContentType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for ContentType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}
