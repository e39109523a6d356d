//! The headers of a request, or of an item of a bulk request. Handlers read both in the same way.

use std::ops::Range;

use http::{HeaderMap, HeaderValue};
use weir_protocol::headers;

/// The headers that an item may have, the common ones first.
const ITEM_HEADERS: [&str; 11] = [
    headers::PRODUCER_ID,
    headers::PRODUCER_EPOCH,
    headers::PRODUCER_SEQ,
    headers::STREAM_INCARNATION,
    "content-type",
    headers::STREAM_CLOSED,
    headers::STREAM_SEQ,
    headers::STREAM_EXPECTED_OFFSET,
    headers::WEIR_KEEP_ALIVE,
    headers::WEIR_SNAPSHOT,
    headers::WEIR_MESSAGE_LENGTHS,
];

/// Enough for the values of a reply's item.
const USUAL_ITEM_BYTES: usize = 128;

/// Headers, for many lookups. Names must be in lower case.
#[derive(Clone, Copy)]
pub(crate) enum Fields<'a> {
    Request {
        headers: &'a HeaderMap,
        /// Has the [`bit`] of every name. Most names are absent, and this rules them out without hashing.
        filter: u64,
    },
    Item(&'a ItemHeaders),
}

/// The result of a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field<'a> {
    Absent,
    Text(&'a str),
    Repeated,
    /// It has bytes outside printable ASCII.
    NotText,
}

/// The factor keeps the headers that most clients send apart from those of the protocol.
#[inline(always)]
fn bit(name: &str) -> u64 {
    1 << ((name.len() * 25 + usize::from(name.bytes().next().unwrap_or_default())) % 64)
}

impl<'a> From<&'a HeaderMap> for Fields<'a> {
    fn from(headers: &'a HeaderMap) -> Self {
        let filter = headers.keys().fold(0, |filter, name| filter | bit(name.as_str()));
        Self::Request { headers, filter }
    }
}

impl<'a> Fields<'a> {
    #[inline(always)]
    pub(crate) fn get(self, name: &str) -> Field<'a> {
        match self {
            Self::Request { filter, .. } if filter & bit(name) == 0 => Field::Absent,
            Self::Request { headers, .. } => find(headers, name),
            Self::Item(headers) => match headers.get(name) {
                None => Field::Absent,
                Some(text) if text.is_ascii() => Field::Text(text),
                Some(_) => Field::NotText,
            },
        }
    }

    #[inline(always)]
    pub(crate) fn has(self, name: &str) -> bool {
        self.get(name) != Field::Absent
    }
}

fn find<'a>(headers: &'a HeaderMap, name: &str) -> Field<'a> {
    // The values of a name follow each other.
    let mut fields = headers.iter().skip_while(|(key, _)| key.as_str() != name);
    match (fields.next(), fields.next()) {
        (None, _) => Field::Absent,
        (Some((key, _)), Some((next, _))) if key == next => Field::Repeated,
        (Some((_, value)), _) => value.to_str().map_or(Field::NotText, Field::Text),
    }
}

/// The headers of an item, in one buffer.
#[derive(Default)]
pub(crate) struct ItemHeaders {
    text: String,
    /// Where the value of each of [`ITEM_HEADERS`] is.
    values: [Option<Range<u32>>; ITEM_HEADERS.len()],
}

/// Why an item cannot have a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ItemHeaderError {
    Unknown,
    Repeated,
    ControlCharacter,
}

impl ItemHeaders {
    /// Adds a header, whose name may be in any case.
    pub(crate) fn insert(&mut self, name: &str, value: &str) -> Result<(), ItemHeaderError> {
        // HTTP drops this white space too, and a producer must have the same id either way.
        let value = value.trim_matches([' ', '\t']);
        if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
            return Err(ItemHeaderError::ControlCharacter);
        }
        let index = ITEM_HEADERS.iter().position(|known| known.eq_ignore_ascii_case(name));
        let slot = &mut self.values[index.ok_or(ItemHeaderError::Unknown)?];
        if slot.is_some() {
            return Err(ItemHeaderError::Repeated);
        }
        let start = self.text.len();
        if start == 0 {
            self.text.reserve(USUAL_ITEM_BYTES);
        }
        self.text.push_str(value);
        // A bulk request is far smaller than 4 GiB.
        *slot = Some(start as u32..self.text.len() as u32);
        Ok(())
    }

    #[inline(always)]
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let index = ITEM_HEADERS.iter().position(|known| *known == name)?;
        let range = self.values[index].as_ref()?;
        self.text.get(range.start as usize..range.end as usize)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        let fields = ITEM_HEADERS.into_iter().zip(&self.values);
        fields.filter_map(|(name, value)| value.as_ref().and(Some(name)))
    }

    /// The size of all values.
    pub(crate) fn bytes(&self) -> usize {
        self.text.len()
    }

    pub(crate) fn to_map(&self) -> HeaderMap {
        let mut map = HeaderMap::new();
        for name in self.names() {
            if let Some(Ok(value)) = self.get(name).map(|text| HeaderValue::from_bytes(text.as_bytes())) {
                map.insert(name, value);
            }
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn item_and_request_give_the_same_fields() {
        let mut item = ItemHeaders::default();
        for (name, value) in [("Producer-Id", " a\tb "), ("stream-seq", "é"), ("stream-closed", "")] {
            item.insert(name, value).unwrap();
        }
        let mut map = item.to_map();
        for fields in [Fields::Item(&item), Fields::from(&map)] {
            let names = ["producer-id", "stream-seq", "stream-closed", "producer-seq", "host"];
            let expected = [
                Field::Text("a\tb"),
                Field::NotText,
                Field::Text(""),
                Field::Absent,
                Field::Absent,
            ];
            assert_eq!(names.map(|name| fields.get(name)), expected);
        }
        map.append("producer-id", HeaderValue::from_static("c"));
        assert_eq!(Fields::from(&map).get("producer-id"), Field::Repeated);
        assert_eq!(item.insert("PRODUCER-ID", "c"), Err(ItemHeaderError::Repeated));
    }
}
