//! Parses the body of a bulk request. Unknown fields and headers are refused: a misspelt producer header or precondition
//! would otherwise be ignored.

use std::borrow::Cow;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use weir_protocol::name::NameError;
use weir_protocol::{StreamName, headers};

use crate::request::fields::{ItemHeaderError, ItemHeaders};
use crate::response::problem::{Code, Problem};

/// The most items in one request.
pub(crate) const MAX_ITEMS: usize = 1000;

/// serde's messages quote the input, so they are cut to this length.
const MAX_DETAIL_CHARS: usize = 300;

/// One request to one stream. It shares no buffer with the others, so that a slow one keeps only its own memory.
pub(crate) struct Item {
    /// An invalid name fails only its own item.
    pub(crate) name: Result<StreamName, NameError>,
    pub(crate) method: Method,
    pub(crate) headers: ItemHeaders,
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
    #[serde(default, deserialize_with = "item_headers")]
    #[cfg_attr(test, schemars(schema_with = "schema_of_headers"))]
    headers: ItemHeaders,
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
            // This fails only if the item names a type.
            let _ = self.headers.insert("content-type", default_type);
        }
        let has_write_header = self.headers.names().any(|name| name != headers::STREAM_INCARNATION);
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
    fn take_body(&mut self) -> Result<Option<(Bytes, &'static str)>, &'static str> {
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
        Ok(Some((bytes.into(), content_type)))
    }
}

/// `null` is a message too, which `Option` would take for an absent field.
fn any_value<'de, D: Deserializer<'de>>(parser: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(parser).map(Some)
}

fn item_headers<'de, D: Deserializer<'de>>(parser: D) -> Result<ItemHeaders, D::Error> {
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
    type Value = ItemHeaders;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object of headers")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<ItemHeaders, A::Error> {
        let mut headers = ItemHeaders::default();
        while let Some(Text(name)) = fields.next_key()? {
            let headers = &mut headers;
            fields.next_value_seed(ValueVisitor { name: &name, headers })?;
        }
        Ok(headers)
    }
}

/// Adds the value of a header.
struct ValueVisitor<'a> {
    name: &'a str,
    headers: &'a mut ItemHeaders,
}

impl<'de> DeserializeSeed<'de> for ValueVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl Visitor<'_> for ValueVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, an integer or a boolean")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let Self { name, headers } = self;
        headers.insert(name, text).map_err(|error| match error {
            ItemHeaderError::Unknown => E::custom(format_args!("an item cannot have the header `{name}`")),
            ItemHeaderError::Repeated => E::custom(format_args!("an item has the header `{name}` twice")),
            ItemHeaderError::ControlCharacter => E::custom("a header has a control character"),
        })?;
        // The protocol ignores any other value, so an item with 1 would succeed and leave its stream open.
        if headers
            .get(headers::STREAM_CLOSED)
            .is_some_and(|value| !is_boolean(value))
        {
            return Err(E::custom(format_args!("`{name}` must be true or false")));
        }
        Ok(())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.visit_str(itoa::Buffer::new().format(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.visit_str(itoa::Buffer::new().format(number))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.visit_str(if value { "true" } else { "false" })
    }
}

fn is_boolean(value: &str) -> bool {
    value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false")
}
