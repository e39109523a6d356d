//! Prints messages and reports.

use std::fmt::Display;
use std::io::{self, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use weir_auth::secret::redact;
use weir_server::text;

use crate::advice;
use crate::client::error::ClientError;

/// Prints one line: JSON for programs, or the text for people.
///
/// # Errors
/// When stdout cannot be written to.
pub(crate) fn report(json: bool, value: &Value, text: &str) -> Result<(), ClientError> {
    let mut out = io::stdout().lock();
    if json {
        writeln!(out, "{value}")?;
    } else {
        writeln!(out, "{}", advice::complete(text))?;
    }
    Ok(out.flush()?)
}

/// Prints a message on stderr, without secrets. Failures are ignored, as stderr may be closed.
pub(crate) fn print_stderr(text: impl Display) {
    let text = advice::complete(&text.to_string());
    let _ = writeln!(io::stderr(), "{}", text::shown_lines(&redact(&text)));
}

/// Converts a page of a JSON stream to lines, one per message, with each message's original bytes. Only white space between
/// tokens can contain a line break, so a space replaces it.
///
/// # Errors
/// When the page is not a JSON array.
pub(crate) fn json_lines(page: &[u8]) -> Result<Vec<Vec<u8>>, ClientError> {
    if page.is_empty() {
        return Ok(Vec::new());
    }
    let messages: Vec<&RawValue> =
        serde_json::from_slice(page).map_err(|_| ClientError::NoStreamServer("JSON array as its body"))?;
    let line = |message: &&RawValue| {
        let mut line = message.get().replace(['\n', '\r'], " ").into_bytes();
        line.push(b'\n');
        line
    };
    Ok(messages.iter().map(line).collect())
}

/// Prints a page: JSON messages as lines, other content unchanged.
///
/// # Errors
/// When stdout cannot be written to, or the page does not match its type.
pub(crate) fn page(is_json: bool, body: &[u8]) -> Result<(), ClientError> {
    let mut out = io::stdout().lock();
    if is_json {
        out.write_all(&json_lines(body)?.concat())?;
    } else {
        out.write_all(body)?;
    }
    Ok(out.flush()?)
}

/// Prints a part of a stream that is not JSON as one object, with `text` if it is UTF-8 and `base64` otherwise.
///
/// # Errors
/// When stdout cannot be written to.
pub(crate) fn bytes_as_json(bytes: &[u8]) -> Result<(), ClientError> {
    let value = match str::from_utf8(bytes) {
        Ok("") => return Ok(()),
        Ok(text) => json!({ "text": text }),
        Err(_) => json!({ "base64": BASE64_STANDARD.encode(bytes) }),
    };
    report(true, &value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_lines_keep_original_bytes() {
        let lines = json_lines(b"[{\"a\":\r\n 1.0},\"x\\ny\" ,[1, 2]]").unwrap();
        assert_eq!(lines.concat(), b"{\"a\":   1.0}\n\"x\\ny\"\n[1, 2]\n");
        assert!(json_lines(b"").unwrap().is_empty());
        assert!(json_lines(b"{}").is_err());
    }
}
