//! Parses a stream's name, or a URL or path that contains it.

use std::fmt;
use std::ops::Deref;

use reqwest::Url;
use weir_protocol::StreamName;

/// A stream given on the command line.
#[derive(Debug, Clone)]
pub(crate) struct Named {
    name: StreamName,
    /// The server's address, if a whole URL was given.
    pub(crate) server: Option<String>,
}

impl Deref for Named {
    type Target = StreamName;

    fn deref(&self) -> &StreamName {
        &self.name
    }
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// Parses a stream that may exist already, whatever its name.
pub(crate) fn existing(text: &str) -> Result<Named, String> {
    if let Some((server, path)) = server_and_path(text)? {
        let name = StreamName::from_url_path(&path).map_err(|error| error.to_string())?;
        return Ok(Named { name, server });
    }
    let name = StreamName::new(text).map_err(|error| error.to_string())?;
    Ok(Named { name, server: None })
}

/// Parses a stream to create. Refuses names that look like a part of a URL, as nobody would find such a stream again.
pub(super) fn new(text: &str) -> Result<Named, String> {
    let named = existing(text)?;
    if named.server.is_none()
        && !text.starts_with('/')
        && let Some(advice) = advice(text)
    {
        return Err(advice);
    }
    Ok(named)
}

/// What the user probably meant by such a name.
pub(super) fn advice(name: &str) -> Option<String> {
    if let Some(below) = name
        .strip_prefix(&weir_http::STREAM_ROOT[1..])
        .and_then(|rest| rest.strip_prefix('/'))
    {
        return Some(format!(
            "a stream's name is what follows {}/: '{below}'",
            weir_http::STREAM_ROOT
        ));
    }
    if name.trim() != name {
        return Some(format!("there are blanks around the name '{}'", name.trim()));
    }
    if let Some((before, query)) = name.split_once('?').filter(|(_, query)| query.contains('=')) {
        return Some(format!("'{query}' belongs to a URL and not to the name '{before}'"));
    }
    let decoded = StreamName::from_url_path(name).ok()?;
    (decoded.as_str() != name).then(|| format!("names are not percent-encoded here: '{decoded}'"))
}

/// Splits a URL, or its path from the stream root on. Returns `None` for a plain name, which never begins with a slash.
fn server_and_path(text: &str) -> Result<Option<(Option<String>, String)>, String> {
    let root = format!("{}/", weir_http::STREAM_ROOT);
    let with_scheme = has_host(text, &root).then(|| format!("http://{text}"));
    let text = with_scheme.as_deref().unwrap_or(text);
    let is_url = text.starts_with(&root) || text.contains("://");
    if is_url && text.contains(['?', '#']) {
        return Err("leave away what follows the stream's name in the URL".to_owned());
    }
    if let Some(path) = text.strip_prefix(&root) {
        return Ok(Some((None, path.to_owned())));
    }
    if !is_url {
        return Ok(None);
    }
    let url = Url::parse(text).map_err(|error| error.to_string())?;
    let (above, path) = url
        .path()
        .split_once(&root)
        .ok_or_else(|| format!("the URL has no {root} in it"))?;
    let mut server = url.clone();
    server.set_path(above);
    Ok(Some((Some(server.to_string()), path.to_owned())))
}

/// Whether a text is a URL without its scheme: a host, and further on the stream root.
fn has_host(text: &str, root: &str) -> bool {
    let before = text.split_once(root).map_or("", |(before, _)| before);
    let authority = before.split('/').next().unwrap_or_default();
    let (host, port) = authority.rsplit_once(':').unwrap_or((authority, ""));
    !host.is_empty() && (host == "localhost" || host.contains('.') || port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_a_path_and_a_url_mean_the_same_stream() {
        for (text, server) in [
            ("a/b c", None),
            ("/v1/stream/a/b%20c", None),
            (
                "http://127.0.0.1:4437/v1/stream/a/b%20c",
                Some("http://127.0.0.1:4437/"),
            ),
            ("http://proxy/ds/v1/stream/a/b%20c", Some("http://proxy/ds")),
            ("localhost:4437/v1/stream/a/b%20c", Some("http://localhost:4437/")),
            ("[::1]:4437/v1/stream/a/b%20c", Some("http://[::1]:4437/")),
            ("example.org/ds/v1/stream/a/b%20c", Some("http://example.org/ds")),
        ] {
            let named = new(text).unwrap();
            assert_eq!((named.as_str(), named.server.as_deref()), ("a/b c", server), "{text}");
        }
        for text in [
            "",
            "a//b",
            "/a",
            "http://127.0.0.1:4437/a",
            "/v1/stream/a?offset=-1",
            "localhost:4437/v1/stream/a?offset=-1",
        ] {
            assert!(existing(text).is_err(), "{text}");
        }
        for name in ["notes/v1/stream/a", "10:30/log", "example.org/a"] {
            let named = existing(name).unwrap();
            assert_eq!((named.as_str(), named.server.as_deref()), (name, None));
        }
    }

    #[test]
    fn a_new_stream_has_no_part_of_a_url_for_its_name() {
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
        for text in ["100%", "why?", "a#b", "50% off"] {
            assert_eq!(new(text).unwrap().as_str(), text);
        }
    }
}
