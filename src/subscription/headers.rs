//! A subscription's own headers for its webhooks. Their values are secret: no response, log or error contains them.

use std::collections::BTreeMap;
use std::fmt;

use crate::error::Refusal;
use crate::limits::MAX_HEADER_BYTES;

/// Headers that frame, route or sign the request.
const RESERVED: [&str; 14] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "webhook-signature",
];

/// Valid headers, by their names in lower case.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Headers {
    #[prost(btree_map = "string, string", tag = "1")]
    values: BTreeMap<String, String>,
}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl Headers {
    /// Adds a header.
    ///
    /// # Errors
    /// [`Refusal`] if it is malformed (RFC 9110 section 5), reserved, repeated or too large.
    pub fn insert(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let name = name.to_ascii_lowercase();
        let value = value.trim_ascii();
        let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
        let bytes: usize = self.iter().map(|(name, value)| name.len() + value.len()).sum();
        let problem = if name.is_empty() || !name.bytes().all(is_token) {
            // It may be a whole header line, with its secret.
            "a name may have up to 100 letters, digits and symbols such as -".to_owned()
        } else if RESERVED.contains(&name.as_str()) {
            format!("{name} is reserved for the server")
        } else if self.iter().any(|(existing, _)| existing == name) {
            format!("{name} is given twice")
        } else if !value.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~')) {
            format!("the value of {name} must be one line of ASCII")
        } else if bytes + name.len() + value.len() > MAX_HEADER_BYTES {
            format!("names and values may have at most {MAX_HEADER_BYTES} bytes in total")
        } else {
            self.values.insert(name, value.to_owned());
            return Ok(());
        };
        Err(Refusal::invalid(format!("webhook.headers: {problem}")))
    }

    /// Names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }
}
