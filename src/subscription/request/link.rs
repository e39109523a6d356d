//! Parses names of streams.

use std::collections::{BTreeMap, BTreeSet};

use weir_protocol::StreamName;

use super::json::{Fields, scalar};
use super::{Lints, excerpt};
use crate::command::StreamPositions;
use crate::error::Refusal;
use crate::limits::MAX_STREAMS;

/// Parses the body of `/streams`: names.
pub fn parse_streams(body: &[u8]) -> Result<StreamPositions, Refusal> {
    let names = Fields::of_body(body)?.array("streams", MAX_STREAMS)?;
    let names = names.ok_or_else(|| Refusal::invalid("the field streams is missing"))?;
    let mut lints = Lints::default();
    let named = names_of(&names, &mut lints)?;
    lints.check()?;
    Ok(named)
}

/// Parses a stream's name, written as a URL path relative to the base URL.
pub(super) fn stream_name(text: &str) -> Result<StreamName, Refusal> {
    let text = text.trim_matches('/');
    StreamName::from_url_path(text).map_err(|error| Refusal::invalid(format!("{:?}: {error}", excerpt(text))))
}

/// Whether a name is a valid URL path as written (RFC 3986 section 3.3). Workers append it to the base URL.
fn is_url_path(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/%".contains(&byte);
    text.bytes().all(is_plain)
}

/// Parses an array of names into a sorted set.
pub(super) fn names_of(names: &[&str], lints: &mut Lints) -> Result<StreamPositions, Refusal> {
    let mut spellings = BTreeMap::new();
    let mut streams = BTreeSet::new();
    for written in names {
        let written: String = scalar("each item in streams", written, "a string")?;
        lints.name(&written);
        let written = written.trim_matches('/');
        let name = stream_name(written)?;
        if is_url_path(written) && name.to_url_path() != written {
            spellings.insert(name.as_str().to_owned(), written.to_owned());
        }
        streams.insert(name.as_str().to_owned());
    }
    Ok(StreamPositions {
        streams: streams.into_iter().collect(),
        seen: Vec::new(),
        spellings,
    })
}
