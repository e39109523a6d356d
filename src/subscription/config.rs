//! A subscription's configuration, normalised: two requests for the same subscription become equal.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use weir_protocol::StreamName;

use crate::command::StreamPositions;
use crate::error::Refusal;
use crate::glob::Glob;
use crate::limits::{DEFAULT_LEASE_MS, LEASE_MS, MAX_DESCRIPTION_BYTES, MAX_STREAMS, MAX_URL_BYTES};

/// A subscription's configuration. Links that are added or removed later do not change it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Config {
    /// Where wakes are posted. Without it workers are told through `wake_stream`.
    #[prost(string, optional, tag = "1")]
    pub webhook_url: Option<String>,
    /// The stream that gets wake events.
    #[prost(string, optional, tag = "2")]
    pub wake_stream: Option<String>,
    /// As the client wrote it, without slashes at its ends.
    #[prost(string, optional, tag = "3")]
    pub pattern: Option<String>,
    /// Names, sorted, each once.
    #[prost(string, repeated, tag = "4")]
    pub streams: Vec<String>,
    /// How long a worker may be silent, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub lease_ttl_ms: u64,
    /// For people.
    #[prost(string, optional, tag = "6")]
    pub description: Option<String>,
    /// See [`crate::StreamPositions::spellings`]. Links keep them, so a stored configuration has none.
    #[prost(btree_map = "string, string", tag = "7")]
    pub spellings: BTreeMap<String, String>,
}

/// Something that a subscription reaches. Its owner must be able to reach it, too: otherwise it would tell of streams, or write
/// to them, that the owner's login does not cover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reach {
    /// The subscription.
    Itself,
    /// A stream. Workers learn its name and tail.
    Stream(String),
    /// All streams at and below a path.
    Below(String),
    /// The stream to which events are appended.
    WakeStream(String),
}

impl Config {
    /// Parses the body of a PUT.
    ///
    /// # Errors
    /// [`Refusal`], by the first field that is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let fields = object(body)?;
        let is_webhook = match text(&fields, "type")?.as_deref() {
            Some("webhook") => true,
            Some("pull-wake") => false,
            _ => return Err(Refusal::invalid("type must be 'webhook' or 'pull-wake'")),
        };
        let pattern = text(&fields, "pattern")?.map(|text| text.trim_matches('/').to_owned());
        let pattern = pattern.filter(|text| !text.is_empty());
        pattern.as_deref().map(Glob::parse).transpose()?;
        let StreamPositions { streams, spellings, .. } = match present(&fields, "streams") {
            Some(names) => names_of(names)?,
            None => StreamPositions::default(),
        };
        if pattern.is_none() && streams.is_empty() {
            return Err(Refusal::invalid("pattern or streams must say which streams are meant"));
        }
        let lease = present(&fields, "lease_ttl_ms").map_or(Some(DEFAULT_LEASE_MS), Value::as_u64);
        let lease_ttl_ms = lease.filter(|lease| LEASE_MS.contains(lease)).ok_or_else(|| {
            let (least, most) = (LEASE_MS.start(), LEASE_MS.end());
            Refusal::invalid(format!("lease_ttl_ms must be an integer from {least} to {most}"))
        })?;
        let webhook_url = is_webhook.then(|| webhook_url(&fields)).transpose()?;
        let wake_stream = text(&fields, "wake_stream")?.filter(|name| !name.is_empty());
        let wake_stream = wake_stream.map(|name| stream_name(&name)).transpose()?;
        if !is_webhook && wake_stream.is_none() {
            return Err(Refusal::invalid("a pull-wake subscription needs a wake_stream"));
        }
        let description = text(&fields, "description")?;
        if description
            .as_ref()
            .is_some_and(|text| text.len() > MAX_DESCRIPTION_BYTES)
        {
            return Err(Refusal::invalid(format!(
                "description may have {MAX_DESCRIPTION_BYTES} bytes"
            )));
        }
        Ok(Self {
            webhook_url,
            wake_stream: wake_stream.map(|name| name.as_str().to_owned()),
            pattern,
            streams,
            lease_ttl_ms,
            description,
            spellings,
        })
    }

    /// Whether wakes are posted to a URL.
    #[must_use]
    pub fn is_webhook(&self) -> bool {
        self.webhook_url.is_some()
    }

    /// What a subscription with this configuration reaches.
    #[must_use]
    pub fn reach(&self) -> Vec<Reach> {
        // Without a glob, nobody knows what the pattern matches.
        let prefix = |_| self.glob().map(|glob| glob.prefix()).unwrap_or_default();
        let below = self.pattern.as_ref().map(prefix).map(Reach::Below);
        let streams = self.streams.iter().cloned().map(Reach::Stream);
        let wake_stream = self.wake_stream.clone().map(Reach::WakeStream);
        [Reach::Itself]
            .into_iter()
            .chain(streams)
            .chain(below)
            .chain(wake_stream)
            .collect()
    }

    /// The pattern, parsed.
    #[must_use]
    pub fn glob(&self) -> Option<Glob> {
        self.pattern.as_deref().and_then(|pattern| Glob::parse(pattern).ok())
    }
}

/// The fields of a body.
pub(crate) fn object(body: &[u8]) -> Result<Map<String, Value>, Refusal> {
    match serde_json::from_slice(body) {
        Ok(Value::Object(fields)) => Ok(fields),
        Ok(_) => Err(Refusal::invalid("the body must be a JSON object")),
        Err(error) => Err(Refusal::invalid(format!("the body is not valid JSON: {error}"))),
    }
}

/// A field that is there; `null` is as if it were not.
pub(crate) fn present<'a>(fields: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    fields.get(name).filter(|value| !value.is_null())
}

pub(crate) fn text(fields: &Map<String, Value>, name: &str) -> Result<Option<String>, Refusal> {
    match present(fields, name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone())),
        Some(_) => Err(Refusal::invalid(format!("{name} must be a string"))),
    }
}

fn webhook_url(fields: &Map<String, Value>) -> Result<String, Refusal> {
    let url = present(fields, "webhook").and_then(|webhook| webhook.get("url"));
    let url = url.and_then(Value::as_str).filter(|url| !url.is_empty());
    let url = url.ok_or_else(|| Refusal::invalid("a webhook subscription needs webhook.url"))?;
    match url.len() <= MAX_URL_BYTES {
        true => Ok(url.to_owned()),
        false => Err(Refusal::invalid(format!("webhook.url may have {MAX_URL_BYTES} bytes"))),
    }
}

/// A stream's name, written as in a URL below the root of all streams.
pub(crate) fn stream_name(text: &str) -> Result<StreamName, Refusal> {
    let text = text.trim_matches('/');
    StreamName::from_url_path(text).map_err(|error| {
        // As much as people need to find it.
        let shown: String = text.chars().take(100).collect();
        Refusal::invalid(format!("{shown:?}: {error}"))
    })
}

/// Whether a name may stand in a URL as it is written (RFC 3986 section 3.3). Workers append it to the root of all streams.
fn is_url_path(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/%".contains(&byte);
    text.bytes().all(is_plain)
}

/// An array of names, sorted, each once.
pub(crate) fn names_of(value: &Value) -> Result<StreamPositions, Refusal> {
    let names = value.as_array().filter(|names| names.len() <= MAX_STREAMS);
    let names =
        names.ok_or_else(|| Refusal::invalid(format!("streams must be an array of at most {MAX_STREAMS} names")))?;
    let mut spellings = BTreeMap::new();
    let mut streams = BTreeSet::new();
    for written in names {
        let written = written.as_str();
        let written = written.ok_or_else(|| Refusal::invalid("streams must have strings only"))?;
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
