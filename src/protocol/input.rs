//! What people type for a stream, a prefix or an offset. The protocol's own requests stay strict.
//!
//! A stream or a prefix is written as it is, as a percent-encoded path from the stream root on, or as a URL. Names may
//! contain `*`, `{` or `%`, so text that looks like a mistake is parsed literally, and comes with advice. The caller refuses
//! it if it matches nothing. `src/console/lib/input.ts` follows these rules in the browser.

use thiserror::Error;

use crate::name::{NameError, STREAM_ROOT, StreamName};
use crate::offset::{Offset, ReadFrom};

/// A parsed stream or prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Input<T> {
    /// The name or prefix, percent-decoded.
    pub value: T,
    /// What precedes the stream root, with a scheme, if the text is a URL.
    pub server: Option<String>,
    /// What was probably meant, in case nothing matches.
    pub advice: Option<String>,
}

/// Why a text can match no stream.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InputError {
    /// See [`NameError`].
    #[error(transparent)]
    Name(#[from] NameError),
    /// A URL has a query or a fragment.
    #[error("the URL has a query or a fragment: remove what follows the stream's name")]
    Query,
    /// A URL does not lead to streams.
    #[error("the URL has no {STREAM_ROOT}/ in it")]
    NoRoot,
    /// The text begins with a slash, but not with the stream root. This is what follows the slash.
    #[error("names do not begin with a slash: write '{0}'")]
    Slash(String),
}

/// Which names a prefix selects.
#[derive(Clone, Copy)]
enum Matching {
    Characters,
    Segments,
}

/// Parses a stream.
pub fn stream(text: &str) -> Result<Input<StreamName>, InputError> {
    parse(text, Matching::Characters, |name, is_encoded| {
        Ok(decode(name, is_encoded)?)
    })
}

/// Parses the beginning of names, as lists use it: `chat` also selects `chatter`, and the empty text all streams.
pub fn prefix(text: &str) -> Result<Input<String>, InputError> {
    parse(text, Matching::Characters, |prefix, is_encoded| {
        let complete_name = decode(prefix, is_encoded).map(|name| name.to_string());
        Ok(complete_name.or_else(|_| decode_beginning(prefix, is_encoded))?)
    })
}

/// Parses a path of whole segments, as policies use it: `chat` covers `chat/1`, but not `chatter`. The result has no slash
/// at either end, and is empty for `/`.
pub fn path(text: &str) -> Result<Input<String>, InputError> {
    let is_rooted = below_root(text).is_some();
    let text = if is_rooted {
        text
    } else {
        text.strip_prefix('/').unwrap_or(text)
    };
    parse(text, Matching::Segments, |path, is_encoded| match path {
        "" => Ok(String::new()),
        path => Ok(decode(path.strip_suffix('/').unwrap_or(path), is_encoded)?.to_string()),
    })
}

/// Parses an offset, which may lack its leading zeros as in the console, or `-1` or `now`.
#[must_use]
pub fn offset(text: &str) -> Option<ReadFrom> {
    let text = text.trim();
    let digits = text.strip_prefix("0000000000000000_").unwrap_or(text);
    if digits.len() <= 16 && digits.bytes().all(|byte| byte.is_ascii_digit()) {
        digits.parse().ok().and_then(Offset::new).map(ReadFrom::At)
    } else {
        ReadFrom::parse(text).ok()
    }
}

/// What was probably meant by a plain name that looks like a part of a URL.
#[must_use]
pub fn url_advice(name: &str) -> Option<String> {
    if let Some(below) = below_root(&format!("/{name}")) {
        return Some(format!("a stream's name is what follows {STREAM_ROOT}/: '{below}'"));
    }
    if name.trim() != name {
        return Some(format!("there is white space around the name '{}'", name.trim()));
    }
    if let Some((before, query)) = name.split_once('?').filter(|(_, query)| query.contains('=')) {
        return Some(format!("'{query}' belongs to a URL and not to the name '{before}'"));
    }
    let decoded = decode_beginning(name, true).ok()?;
    (decoded != name).then(|| format!("names are not percent-encoded here: '{decoded}'"))
}

/// What was probably meant by a pattern, or by a template such as `users/{sub}`.
fn pattern_advice(text: &str, matching: Matching) -> Option<String> {
    let placeholder = text.find('{').filter(|at| text[*at..].contains('}'));
    let at = text.find('*').into_iter().chain(placeholder).min()?;
    let kind = if Some(at) == placeholder {
        "placeholders"
    } else {
        "wildcards"
    };
    let before = &text[..at];
    if before.is_empty() {
        return Some(format!("{kind} are not supported here"));
    }
    let selection = match matching {
        Matching::Characters => "already selects all names that begin with it",
        Matching::Segments => "matches whole segments, as 'chat' covers 'chat/1' but not 'chat-1'",
    };
    Some(format!(
        "{kind} are not supported here: the prefix '{before}' {selection}"
    ))
}

fn decode(name: &str, is_encoded: bool) -> Result<StreamName, NameError> {
    if is_encoded {
        StreamName::from_url_path(name)
    } else {
        StreamName::new(name)
    }
}

/// Decodes text that a name can continue, such as `chat/` or `chat/.`.
fn decode_beginning(text: &str, is_encoded: bool) -> Result<String, NameError> {
    let mut longer = decode(&format!("{text}x"), is_encoded)?.to_string();
    longer.pop();
    Ok(longer)
}

/// `value` gets what follows the stream root, and whether that is percent-encoded.
fn parse<T>(
    text: &str,
    matching: Matching,
    value: impl Fn(&str, bool) -> Result<T, InputError>,
) -> Result<Input<T>, InputError> {
    let (server, path) = split_server(text)?;
    let Some(encoded) = below_root(path) else {
        if let Some(rest) = text.strip_prefix('/') {
            return Err(InputError::Slash(rest.trim_start_matches('/').to_owned()));
        }
        return Ok(Input {
            value: value(text, false)?,
            server,
            advice: url_advice(text).or_else(|| pattern_advice(text, matching)),
        });
    };
    if text.contains(['?', '#']) {
        return Err(InputError::Query);
    }
    Ok(Input {
        value: value(encoded, true)?,
        server,
        advice: pattern_advice(encoded, matching),
    })
}

/// What follows the stream root and its slash.
fn below_root(path: &str) -> Option<&str> {
    let rest = path.strip_prefix(STREAM_ROOT)?;
    if rest.is_empty() {
        return Some(rest);
    }
    rest.strip_prefix('/')
}

/// Splits a URL at the stream root. Without a scheme, it must begin with something like a host.
fn split_server(text: &str) -> Result<(Option<String>, &str), InputError> {
    let mut roots = text.match_indices(STREAM_ROOT).map(|(at, _)| text.split_at(at));
    let root = roots.find(|(_, path)| below_root(path).is_some());
    if text.contains("://") && !text.starts_with('/') {
        let (server, path) = root.ok_or(InputError::NoRoot)?;
        return Ok((Some(server.to_owned()), path));
    }
    Ok(match root.filter(|(server, _)| has_host(server)) {
        Some((server, path)) => (Some(format!("http://{server}")), path),
        None => (None, text),
    })
}

fn has_host(server: &str) -> bool {
    let authority = server.split('/').next().unwrap_or_default();
    let (host, port) = authority.rsplit_once(':').unwrap_or((authority, ""));
    !host.is_empty() && (host == "localhost" || host.contains('.') || port.parse::<u16>().is_ok())
}
