//! The admin API: its routes, requests and responses, for the cluster, the server and the command line. The crate is internal.
//! The cluster builds its reports as these types, so the crate depends on no other part of Weir.
//!
//! | file | contents |
//! |---|---|
//! | `routes` | the table of all routes |
//! | `route` | what a route declares |
//! | `cluster`, `nodes`, `groups` | the cluster's state, and changes to its layout |
//! | `repair`, `recovery`, `backup`, `tier` | scrubs and erasures, recoveries, backups, the cold tier |
//! | `work` | the progress of long work |
//! | `policies`, `tokens`, `subscriptions` | what concerns clients |
//! | `openapi`, `openapi.json` | the test that generates the OpenAPI document, and its result |
//!
//! A new route needs a row in `routes` and a handler in `src/server/admin`. After any change, `cargo test -p weir-admin-api`
//! rewrites `openapi.json`, from which the console takes its types. Doc comments become its descriptions.
//!
//! Invariants, because the command line and the server may be one release apart:
//! - A field that is added to a response is optional, or has a default until the next release. A default for all fields would
//!   accept any object.
//! - A field that is added to a request is left out while it is unused, as servers refuse unknown fields.
//! - States and kinds are strings, so that an unknown one can be read and shown.

#![allow(
    missing_docs,
    reason = "a field has a description only if its name does not say enough"
)]

pub mod backup;
pub mod cluster;
pub mod groups;
pub mod nodes;
#[cfg(test)]
mod openapi;
pub mod policies;
pub mod recovery;
pub mod repair;
mod route;
pub mod routes;
pub mod subscriptions;
pub mod tier;
pub mod tokens;
pub mod work;

use serde::{Deserialize, Serialize};

pub use route::{Asset, Audit, Binary, Endpoint, Html, Json, Permission, Query, Route, Text};

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("openapi.json");

/// An object whose fields this API does not describe.
pub type Object = serde_json::Map<String, serde_json::Value>;

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct NoArguments {}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Empty {}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Problem {
    /// Stable: `urn:weir:problem:` and a code.
    pub r#type: String,
    pub title: String,
    pub status: u16,
    pub detail: String,
    /// Why a node cannot be removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<String>,
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use crate::nodes::{NodeHealth, Process};
    use crate::policies::Policy;
    use crate::tier::Tier;
    use crate::tokens::{Login, OwnLimits, Token};

    #[test]
    fn unknown_limit_is_refused_only_in_requests() {
        let limits = json!({"max_requests": 5, "max_forks": 1});
        let token: Token = from_value(json!({"name": "a", "grants": [], "limits": limits})).unwrap();
        assert_eq!(token.limits.unwrap().max_requests, Some(5));
        assert!(from_value::<OwnLimits>(limits).is_err());
    }

    #[test]
    fn empty_object_is_no_report() {
        assert!(from_value::<Tier>(json!({})).is_err());
        assert!(from_value::<Policy>(json!({})).is_err());
        assert!(from_value::<NodeHealth>(json!({})).is_err());
        assert!(from_value::<Process>(json!({})).is_err());
        assert!(from_value::<Login>(json!({})).is_err());
    }
}
