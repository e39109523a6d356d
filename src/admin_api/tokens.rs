//! Tokens, and the caller's login.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Login {
    /// Whether a token is needed.
    pub auth: bool,
    pub name: Option<String>,
    pub administer: bool,
    pub grants: Vec<String>,
    /// Where clients reach this node.
    pub client_url: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Tokens {
    pub tokens: Vec<Token>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Token {
    pub name: String,
    pub grants: Vec<String>,
    /// Unix time, in seconds.
    pub expires_at: Option<u64>,
    /// Present if it has any.
    #[serde(default, deserialize_with = "known_limits", skip_serializing_if = "Option::is_none")]
    pub limits: Option<OwnLimits>,
}

/// A request with an unknown kind of limit is refused, but the response of a newer server may have one.
fn known_limits<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<OwnLimits>, D::Error> {
    let known = json!(OwnLimits::default());
    let mut limits = crate::Object::deserialize(deserializer)?;
    limits.retain(|kind, _| known.get(kind.as_str()).is_some());
    serde_json::from_value(Value::Object(limits)).map_err(serde::de::Error::custom)
}

/// Each replaces a setting `client_max_*` on every node. 0 means no limit, and null leaves the node's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "TokenLimits"))]
#[serde(deny_unknown_fields)]
pub struct OwnLimits {
    /// Requests per second.
    pub max_requests: Option<u32>,
    /// Appended and read bytes per second.
    pub max_bytes: Option<u64>,
    /// Live reads at a time.
    pub max_live_reads: Option<u32>,
    /// Streams and subscriptions created per minute.
    pub max_creates: Option<u32>,
}

impl OwnLimits {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Create {
    pub name: String,
    /// The hexadecimal SHA-256 of a token `weir_NAME_SECRET`.
    pub hash: String,
    /// Such as `read+append:chat`.
    pub grants: Vec<String>,
    /// Unix time, in seconds.
    pub expires_at: Option<u64>,
    #[serde(default, skip_serializing_if = "OwnLimits::is_empty")]
    pub limits: OwnLimits,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Revoked {
    pub name: String,
}
