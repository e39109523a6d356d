//! Behaviour of the protocol's reference server that applications rely on, and that changes what readers receive.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use weir_protocol::{ContentType, ReadResult, Run};

/// Which other server to imitate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Compat {
    /// None: readers receive the bytes that were written.
    #[default]
    Off,
    /// npm `@durable-streams/server`: state events get `headers.offset`, and [`crate::ResponseLimit::Auto`] is unlimited.
    Reference,
}

impl Compat {
    /// Whether readers may receive other bytes than the stored ones.
    pub(crate) fn rewrites(self, content_type: &ContentType) -> bool {
        self == Self::Reference && content_type.is_json()
    }

    /// The messages of a read as readers receive them. Each JSON message still ends with its comma.
    pub(crate) fn pieces(self, result: &ReadResult) -> Vec<Bytes> {
        if !self.rewrites(&result.content_type) {
            return result.runs.iter().map(|run| run.payload.clone()).collect();
        }
        let mut out = Vec::with_capacity(result.runs.iter().map(|run| run.payload.len()).sum());
        let mut end = result.start;
        for message in result.runs.iter().flat_map(Run::messages) {
            end = end.checked_add(message.len() as u64).unwrap_or(result.next_offset);
            let Some(slot) = message.strip_suffix(b",").and_then(offset_slot) else {
                out.extend_from_slice(&message);
                continue;
            };
            let end = result.history.label(end);
            let key = if slot.is_empty() { r#","offset":"# } else { "" };
            out.extend_from_slice(&message[..slot.start]);
            out.extend_from_slice(format!("{key}\"{end}\"").as_bytes());
            out.extend_from_slice(&message[slot.end..]);
        }
        out.shrink_to_fit();
        vec![out.into()]
    }
}

/// Where `headers.offset` goes in a state event: the range of its present value, or an empty range at the end of
/// `headers`. `None` for other messages. Splicing preserves all other bytes, such as numbers that no float can hold.
fn offset_slot(message: &[u8]) -> Option<Range<usize>> {
    let range = |value: &RawValue| {
        let start = value.get().as_ptr().addr() - message.as_ptr().addr();
        start..start + value.get().len()
    };
    let object = *members(message)?.get("headers")?;
    let headers = members(object.get().as_bytes())?;
    let is_string = |name: &str| headers.get(name).is_some_and(|value| value.get().starts_with('"'));
    let brace = range(object).end - 1;
    if !is_string("operation") && !is_string("control") {
        return None;
    }
    Some(headers.get("offset").map_or(brace..brace, |value| range(value)))
}

/// The members of a JSON object. Of repeated names the last one counts, as in JavaScript.
fn members(json: &[u8]) -> Option<BTreeMap<String, &RawValue>> {
    if !json.starts_with(b"{") {
        return None;
    }
    serde_json::from_slice(json).ok()
}
