//! Streams and prefixes on the command line, as [`weir_protocol::input`] parses them.

use std::fmt;
use std::ops::Deref;

use reqwest::Url;
use weir_protocol::StreamName;
use weir_protocol::input::{self, Input, InputError};

use crate::client::error::ClientError;

/// A stream given on the command line.
#[derive(Debug, Clone)]
pub(crate) struct StreamArg {
    name: StreamName,
    /// The server's address, if a full URL was given.
    pub(crate) server: Option<String>,
}

impl Deref for StreamArg {
    type Target = StreamName;

    fn deref(&self) -> &StreamName {
        &self.name
    }
}

impl fmt::Display for StreamArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// The beginning of the names of streams.
pub(crate) type Prefix = Input<String>;

/// Parses a stream that may exist already, whatever its name.
pub(crate) fn existing(text: &str) -> Result<StreamArg, String> {
    let Input { value, server, .. } = checked(input::stream(text))?;
    Ok(StreamArg { name: value, server })
}

/// Parses a stream to create. Refuses names that look like a part of a URL, as nobody would find such a stream again.
pub(super) fn new(text: &str) -> Result<StreamArg, String> {
    let named = existing(text)?;
    if named.as_str() == text
        && let Some(advice) = input::url_advice(text)
    {
        return Err(advice);
    }
    Ok(named)
}

pub(crate) fn prefix(text: &str) -> Result<Prefix, String> {
    checked(input::prefix(text))
}

/// Whether a command that changes data selects a name by this prefix. `users/4` must not reach `users/42`, so a prefix that ends
/// in a letter or digit matches whole segments.
pub(crate) fn selects(prefix: &Prefix, name: &str) -> bool {
    let ends_word =
        |rest: &str| rest.is_empty() || rest.starts_with('/') || !prefix.value.ends_with(char::is_alphanumeric);
    name.strip_prefix(&prefix.value).is_some_and(ends_word)
}

/// Keeps the listed names that a prefix [`selects`]. Fails if it selects none, and looks like a mistake.
pub(super) fn select(prefix: &Prefix, mut names: Vec<StreamName>) -> Result<Vec<StreamName>, ClientError> {
    let Some(first) = names.first().cloned() else {
        return refuse_mistake(prefix).map(|()| names);
    };
    names.retain(|name| selects(prefix, name.as_str()));
    if names.is_empty() {
        return Err(ClientError::Argument(format!(
            "no stream is at or below '{}'; only whole segments match, so '{first}' does not",
            prefix.value
        )));
    }
    Ok(names)
}

/// For a prefix that has matched nothing: fails if it looks like a mistake.
pub(crate) fn refuse_mistake(prefix: &Prefix) -> Result<(), ClientError> {
    let Some(advice) = &prefix.advice else {
        return Ok(());
    };
    let text = format!("no stream's name begins with '{}'; {advice}", prefix.value);
    Err(ClientError::Argument(text))
}

/// Normalises the server's address, so that two of them can be compared.
fn checked<T>(input: Result<Input<T>, InputError>) -> Result<Input<T>, String> {
    let mut input = input.map_err(|error| error.to_string())?;
    if let Some(server) = &mut input.server {
        *server = Url::parse(server).map_err(|error| error.to_string())?.into();
    }
    Ok(input)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_name_rejects_url_parts() {
        for (text, meant) in [
            ("v1/stream/x", "'x'"),
            ("a%20b", "'a b'"),
            ("x?offset=-1", "'x'"),
            ("x ", "'x'"),
        ] {
            let refused = new(text).expect_err(text);
            assert!(refused.ends_with(meant), "{refused}");
            // A stream with this name may exist already.
            assert_eq!(existing(text).unwrap().as_str(), text);
        }
        for text in ["100%", "why?", "a#b", "50% off", "a/*"] {
            assert_eq!(new(text).unwrap().as_str(), text);
        }
        let named = new("HTTP://Proxy:80/v1/stream/a%20b").unwrap();
        assert_eq!(
            (named.as_str(), named.server.as_deref()),
            ("a b", Some("http://proxy/"))
        );
    }
}
