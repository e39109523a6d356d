//! Parses the body of a bulk request. Unknown fields and headers are refused: a misspelt producer header or precondition
//! would otherwise be ignored.

use std::borrow::Cow;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use weir_protocol::name::NameError;
use weir_protocol::{StreamName, headers};

use crate::response;
use crate::response::problem::{Code, Problem};

/// The most items in one request.
pub(crate) const MAX_ITEMS: usize = 1000;

/// serde's messages quote the input, so they are cut to this length.
const MAX_DETAIL_CHARS: usize = 300;

/// The headers that an item may have, the common ones first.
static HEADERS: [HeaderName; 11] = [
    HeaderName::from_static(headers::PRODUCER_ID),
    HeaderName::from_static(headers::PRODUCER_EPOCH),
    HeaderName::from_static(headers::PRODUCER_SEQ),
    HeaderName::from_static(headers::STREAM_INCARNATION),
    CONTENT_TYPE,
    HeaderName::from_static(headers::STREAM_CLOSED),
    HeaderName::from_static(headers::STREAM_SEQ),
    HeaderName::from_static(headers::STREAM_EXPECTED_OFFSET),
    HeaderName::from_static(headers::WEIR_KEEP_ALIVE),
    HeaderName::from_static(headers::WEIR_SNAPSHOT),
    HeaderName::from_static(headers::WEIR_MESSAGE_LENGTHS),
];

/// One request to one stream. It shares no buffer with the others, so that a slow one keeps only its own memory.
pub(crate) struct Item {
    /// An invalid name fails only its own item.
    pub(crate) name: Result<StreamName, NameError>,
    pub(crate) method: Method,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The query of a read.
    pub(crate) query: String,
}

pub(crate) fn items(body: &[u8]) -> Result<Vec<Item>, Problem> {
    let invalid = |error: &dyn fmt::Display| {
        let detail: String = error.to_string().chars().take(MAX_DETAIL_CHARS).collect();
        Problem::new(Code::InvalidBulk, detail)
    };
    let text = std::str::from_utf8(body).map_err(|error| invalid(&error))?;
    if text.starts_with('\u{feff}') {
        return Err(invalid(
            &"the body begins with a byte order mark: send UTF-8 without the mark",
        ));
    }
    let mut parser = serde_json::Deserializer::from_str(text);
    let items = parser.deserialize_seq(ItemsVisitor).map_err(|error| invalid(&error))?;
    parser.end().map_err(|error| invalid(&error))?;
    if items.is_empty() {
        return Err(invalid(&"the request has no items"));
    }
    if items.len() > MAX_ITEMS {
        let detail = format!("a bulk request may have at most {MAX_ITEMS} items");
        return Err(Problem::new(Code::BodyTooLarge, detail));
    }
    Ok(items)
}

/// Keeps at most one item more than [`MAX_ITEMS`].
struct ItemsVisitor;

impl<'de> Visitor<'de> for ItemsVisitor {
    type Value = Vec<Item>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of items")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<Item>, A::Error> {
        let mut items = Vec::new();
        while let Some(fields) = elements.next_element_seed(ItemVisitor)? {
            let item = fields.into_item();
            items.push(item.map_err(|cause| A::Error::custom(format_args!("item {} {cause}", items.len())))?);
            if items.len() > MAX_ITEMS {
                IgnoredAny.visit_seq(elements)?;
                break;
            }
        }
        Ok(items)
    }
}

/// Takes only an object. The derived parser would also take an array of the fields' values.
struct ItemVisitor;

impl<'de> DeserializeSeed<'de> for ItemVisitor {
    type Value = BulkItem<'de>;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<BulkItem<'de>, D::Error> {
        parser.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for ItemVisitor {
    type Value = BulkItem<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an item, which is an object with the field `stream`")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<BulkItem<'de>, A::Error> {
        BulkItem::deserialize(MapAccessDeserializer::new(fields))
    }
}

/// Has at most one of `json`, `text` and `base64`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct BulkItem<'a> {
    /// The name, not percent-encoded.
    #[serde(borrow)]
    stream: Text<'a>,
    #[cfg_attr(test, schemars(extend("enum" = ["POST", "GET", "HEAD"], "default" = "POST")))]
    method: Option<Text<'a>>,
    /// The headers of an append, a close or a keep-alive.
    #[serde(default, deserialize_with = "header_map")]
    #[cfg_attr(test, schemars(schema_with = "schema_of_headers"))]
    headers: HeaderMap,
    /// The body, by default of type `application/json`.
    #[serde(default, deserialize_with = "any_value")]
    #[cfg_attr(test, schemars(with = "serde_json::Value"))]
    json: Option<&'a RawValue>,
    /// The body, by default of type `text/plain`.
    text: Option<String>,
    /// The body, by default of type `application/octet-stream`.
    base64: Option<Text<'a>>,
    /// Where a GET begins.
    offset: Option<Text<'a>>,
    /// The most stored bytes that a GET returns. A larger first message is sent whole.
    max_bytes: Option<u64>,
}

// A string that is copied only if it has escapes.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl BulkItem<'_> {
    fn into_item(mut self) -> Result<Item, &'static str> {
        let method = match self.method.as_ref().map(|method| &*method.0) {
            None | Some("POST") => Method::POST,
            Some("HEAD") => Method::HEAD,
            Some("GET") => Method::GET,
            Some(_) => return Err("has a method other than POST, GET and HEAD"),
        };
        let mut query = String::new();
        if let Some(Text(offset)) = &self.offset {
            if !offset
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
            {
                return Err("has an offset that this server has not returned");
            }
            query = format!("offset={offset}&");
        }
        if let Some(max_bytes) = self.max_bytes {
            query += &format!("max_bytes={max_bytes}");
        }
        if method != Method::GET && !query.is_empty() {
            return Err("has offset or max_bytes, so it must have the method GET");
        }
        let mut body = Bytes::new();
        if let Some((bytes, default_type)) = self.take_body()? {
            body = bytes;
            self.headers.entry(CONTENT_TYPE).or_insert(default_type);
        }
        let has_write_header = self.headers.keys().any(|name| name != headers::STREAM_INCARNATION);
        if method != Method::POST && has_write_header {
            return Err("is a HEAD or a GET, so it must have no body and no header other than stream-incarnation");
        }
        Ok(Item {
            name: StreamName::new(&self.stream.0),
            method,
            headers: self.headers,
            body,
            query,
        })
    }

    /// The body, and the content type that its field implies.
    fn take_body(&mut self) -> Result<Option<(Bytes, HeaderValue)>, &'static str> {
        let (bytes, content_type) = match (self.json, self.text.take(), &self.base64) {
            (None, None, None) => return Ok(None),
            (Some(json), None, None) => (json.get().as_bytes().to_vec(), "application/json"),
            (None, Some(text), None) => (text.into_bytes(), "text/plain"),
            (None, None, Some(Text(encoded))) => {
                let bytes = STANDARD.decode(&**encoded).map_err(|_| "has invalid base64")?;
                (bytes, "application/octet-stream")
            }
            _ => return Err("has more than one of json, text and base64"),
        };
        Ok(Some((bytes.into(), HeaderValue::from_static(content_type))))
    }
}

/// `null` is a message too, which `Option` would take for an absent field.
fn any_value<'de, D: Deserializer<'de>>(parser: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(parser).map(Some)
}

fn header_map<'de, D: Deserializer<'de>>(parser: D) -> Result<HeaderMap, D::Error> {
    parser.deserialize_map(HeadersVisitor)
}

#[cfg(test)]
fn schema_of_headers(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "object",
        "additionalProperties": {"anyOf": [{"type": "string"}, {"type": "integer", "format": "int64"}, {"type": "boolean"}]},
    })
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = HeaderMap;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object of headers")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<HeaderMap, A::Error> {
        // The item's response reuses the map.
        let mut headers = HeaderMap::with_capacity(response::HEADERS);
        while let Some((Text(name), Value(value))) = fields.next_entry()? {
            let Some(known) = HEADERS.iter().find(|known| known.as_str().eq_ignore_ascii_case(&name)) else {
                return Err(A::Error::custom(format_args!(
                    "an item cannot have the header `{name}`"
                )));
            };
            // The protocol ignores any other value, so an item with 1 would succeed and leave its stream open.
            if known.as_str() == headers::STREAM_CLOSED && !is_boolean(&value) {
                return Err(A::Error::custom(format_args!("`{name}` must be true or false")));
            }
            if headers.insert(known, value).is_some() {
                return Err(A::Error::custom(format_args!("an item has the header `{name}` twice")));
            }
        }
        Ok(headers)
    }
}

fn is_boolean(value: &HeaderValue) -> bool {
    value.as_bytes().eq_ignore_ascii_case(b"true") || value.as_bytes().eq_ignore_ascii_case(b"false")
}

/// The value of a header.
struct Value(HeaderValue);

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl Visitor<'_> for ValueVisitor {
    type Value = HeaderValue;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, an integer or a boolean")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<HeaderValue, E> {
        // HTTP drops this white space too, and a producer must have the same id either way.
        let text = text.trim_matches([' ', '\t']);
        HeaderValue::from_str(text).map_err(|_| E::custom("a header has a control character"))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<HeaderValue, E> {
        Ok(number.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<HeaderValue, E> {
        Ok(number.into())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<HeaderValue, E> {
        Ok(HeaderValue::from_static(if value { "true" } else { "false" }))
    }
}
