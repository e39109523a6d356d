//! The JSON of the control paths, of webhooks and of wake streams. The client port's OpenAPI document is generated from these types,
//! and their doc comments become its descriptions.
//!
//! | file | contents |
//! |---|---|
//! | `requests` | what clients, workers and receivers send |
//! | `responses` | what they get |

#![allow(missing_docs, reason = "a field is described only where its name does not suffice")]

mod requests;
mod responses;

pub use requests::*;
pub use responses::*;
