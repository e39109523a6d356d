//! Cleans up text that people and programs wrote: quotes and comments around a value, byte order marks, and control
//! characters in messages.

use std::borrow::Cow;
use std::io;
use std::path::Path;

/// Where a value was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// An environment variable. Some programs pass on the lines of an env file unchanged, with quotes and comments that a
    /// shell would remove.
    Environment,
    /// A place with its own syntax for comments and quotes, so that everything inside belongs to the value.
    Elsewhere,
}

const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// Removes white space and one pair of quotes around a value, and in a variable also ` # a comment` after it.
pub fn value(written: &str, place: Place) -> &str {
    let text = trim(written);
    let (inner, rest) = match quoted(text) {
        Some(parts) => parts,
        None if place == Place::Environment => (before_comment(text), ""),
        None => (text, ""),
    };
    let is_comment =
        place == Place::Environment && rest.starts_with(char::is_whitespace) && trim(rest).starts_with('#');
    if rest.is_empty() || is_comment {
        trim(inner)
    } else {
        text
    }
}

fn trim(text: &str) -> &str {
    text.trim_matches(|char: char| char.is_whitespace() || char == '\u{feff}')
}

/// The text between quotes at the beginning, and what follows them.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let (open, close) = QUOTES.into_iter().find(|(open, _)| text.starts_with(*open))?;
    text[open.len_utf8()..].split_once(close)
}

fn before_comment(text: &str) -> &str {
    let begins = |(at, _): &(usize, &str)| text[..*at].ends_with(char::is_whitespace);
    text.match_indices('#').find(begins).map_or(text, |(at, _)| &text[..at])
}

/// Escapes control characters. A carriage return, for example, would make a terminal overwrite the beginning of the
/// message.
pub fn shown(text: &str) -> Cow<'_, str> {
    if !text.contains(char::is_control) {
        return Cow::Borrowed(text);
    }
    let show = |char: char| {
        if char.is_control() {
            char.escape_default().to_string()
        } else {
            char.to_string()
        }
    };
    Cow::Owned(text.chars().map(show).collect())
}

/// Like [`shown`], but keeps line breaks.
pub fn shown_lines(text: &str) -> String {
    text.split('\n').map(shown).collect::<Vec<_>>().join("\n")
}

/// Reads a file with a token, a key or a certificate, as [`weir_tls::decode_text`] decodes it.
pub fn read(path: &Path) -> io::Result<String> {
    let text = weir_tls::decode_text(&std::fs::read(path)?);
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is not text"))
}

/// The length of the UTF-8 byte order mark at the beginning of a text, or 0.
///
/// # Errors
/// The name of another encoding, if the text has one. Without a mark, a zero byte reveals it, as neither JSON nor TOML
/// contains any.
pub fn mark_bytes(text: &[u8]) -> Result<usize, &'static str> {
    match text {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => Err("UTF-32"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] => Err("UTF-16"),
        [0xef, 0xbb, 0xbf, ..] => Ok(3),
        _ => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_strips_white_space_quotes_and_comments() {
        for written in [
            "/data",
            " /data\r\n",
            "\"/data\"",
            "'/data' ",
            "“/data”",
            "\" /data\n\"",
            "\u{feff}/data\u{a0}",
        ] {
            assert_eq!(value(written, Place::Elsewhere), "/data", "{written:?}");
            assert_eq!(value(written, Place::Environment), "/data", "{written:?}");
        }
        for written in ["/data # the volume", "\"/data\"\t# the volume", "/data #"] {
            assert_eq!(value(written, Place::Environment), "/data", "{written:?}");
            assert_eq!(value(written, Place::Elsewhere), written);
        }
        for written in ["a#b", "\"a\" b", "\"a", "a \"b\" c", "\"a\",\"b\"", "\"a\"#b"] {
            assert_eq!(value(written, Place::Environment), written);
        }
        assert_eq!(value("# nothing", Place::Environment), "# nothing");
        assert_eq!(value(" \"\" ", Place::Environment), "");
    }

    #[test]
    fn shown_escapes_control_characters() {
        assert_eq!(shown("redb\r\n\u{1b}[2J ä"), "redb\\r\\n\\u{1b}[2J ä");
        assert_eq!(shown_lines("a\r\nb"), "a\\r\nb");
        assert!(matches!(shown("plain ä"), Cow::Borrowed("plain ä")));
    }

    #[test]
    fn mark_bytes_detects_encoding() {
        let cases: [(&[u8], Result<usize, &str>); 10] = [
            (b"", Ok(0)),
            (b"1", Ok(0)),
            (b"\xef\xbb\xbf1", Ok(3)),
            (b"\xff\xfe1\0", Err("UTF-16")),
            (b"\xfe\xff\x001", Err("UTF-16")),
            (b"{\0\"\0", Err("UTF-16")),
            (b"\0{\0\"", Err("UTF-16")),
            (b"\xff\xfe\0\0{\0\0\0", Err("UTF-32")),
            (b"\0\0\xfe\xff\0\0\0{", Err("UTF-32")),
            (b"\0\0\0{", Err("UTF-32")),
        ];
        for (text, expected) in cases {
            assert_eq!(mark_bytes(text), expected, "{text:?}");
        }
    }
}
