//! Reads JSON without building a tree: values stay slices of the body until a field is asked for.

use std::fmt;

use serde::de::{Deserialize, Deserializer as _, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::excerpt;
use crate::error::Refusal;
use crate::limits::{MAX_FIELDS, MAX_TEXT_BYTES};

/// The fields of an object that have not been taken yet. `null` counts as absent.
pub(super) struct Fields<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Fields<'a> {
    pub(super) fn of_body(body: &'a [u8]) -> Result<Self, Refusal> {
        Self::parse("the body", body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))
    }

    /// `what` names the object in refusals.
    pub(super) fn parse(what: &str, json: &'a [u8]) -> Result<Self, Refusal> {
        // The library's message would quote a string in full.
        if !json.trim_ascii_start().starts_with(b"{") {
            return Err(Refusal::invalid(format!("{what} must be a JSON object")));
        }
        let mut parser = serde_json::Deserializer::from_slice(json);
        let fields = parser
            .deserialize_map(Self(Vec::new()))
            .and_then(|fields| parser.end().map(|()| fields));
        fields.map_err(|error| Refusal::invalid(format!("{what} is not valid: {error}")))
    }

    pub(super) fn raw(&mut self, name: &str) -> Option<&'a str> {
        let at = self.0.iter().position(|(field, _)| field == name)?;
        let (_, value) = self.0.remove(at);
        Some(value.get())
    }

    /// A string, number or boolean, which `expected` describes.
    pub(super) fn scalar<T: Deserialize<'a>>(&mut self, name: &str, expected: &str) -> Result<Option<T>, Refusal> {
        self.raw(name).map(|json| scalar(name, json, expected)).transpose()
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>, Refusal> {
        self.scalar(name, "a string")
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<Option<bool>, Refusal> {
        self.scalar(name, "true or false")
    }

    pub(super) fn object(&mut self, name: &str) -> Result<Option<Self>, Refusal> {
        self.raw(name)
            .map(|json| Self::parse(name, json.as_bytes()))
            .transpose()
    }

    /// The items of an array. Parsing stops at the first one beyond `limit`.
    pub(super) fn array(&mut self, name: &str, limit: usize) -> Result<Option<Vec<&'a str>>, Refusal> {
        let Some(json) = self.raw(name) else {
            return Ok(None);
        };
        let invalid = || Refusal::invalid(format!("{name} must be an array of at most {limit} items"));
        if !json.starts_with('[') {
            return Err(invalid());
        }
        let items = serde_json::Deserializer::from_str(json).deserialize_seq(Items { limit });
        items.map(Some).map_err(|_| invalid())
    }

    /// The remaining names, with their values.
    pub(super) fn rest(self) -> impl Iterator<Item = (String, &'a str)> {
        self.0.into_iter().map(|(name, value)| (name, value.get()))
    }
}

/// Parses a small value. Refusals never quote it, as it may be secret.
pub(super) fn scalar<'a, T: Deserialize<'a>>(what: &str, json: &'a str, expected: &str) -> Result<T, Refusal> {
    if json.len() > MAX_TEXT_BYTES {
        return Err(Refusal::invalid(format!("{what} is too long")));
    }
    serde_json::from_str(json).map_err(|_| Refusal::invalid(format!("{what} must be {expected}")))
}

impl<'a> Visitor<'a> for Fields<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        for _ in 0..=MAX_FIELDS {
            let Some((name, value)) = map.next_entry::<String, Option<&RawValue>>()? else {
                return Ok(self);
            };
            // If a field is repeated, the last value wins.
            self.raw(&name);
            if let Some(value) = value {
                self.0.push((excerpt(&name), value));
            }
        }
        Err(A::Error::custom(format!(
            "an object may have at most {MAX_FIELDS} fields"
        )))
    }
}

struct Items {
    limit: usize,
}

impl<'a> Visitor<'a> for Items {
    type Value = Vec<&'a str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element::<&RawValue>()? {
            if items.len() == self.limit {
                return Err(A::Error::custom("too many items"));
            }
            items.push(item.get());
        }
        Ok(items)
    }
}
