//! Parses the bodies of requests into bounded types.
//!
//! | file | contents |
//! |---|---|
//! | `json` | objects and arrays, without a tree of values |
//! | `create` | a subscription's configuration, and updates of it |
//! | `link` | names of streams |
//! | `worker` | claims and acks |
//! | `queue` | the requests of worker subscriptions |
//! | `lint` | input that is valid, but unlikely to do what was meant |

mod create;
mod json;
mod link;
mod lint;
mod queue;
mod worker;

pub use link::parse_streams;
pub use lint::Lints;
pub use queue::{FailingStream, parse_take};
pub use worker::parse_claim;

/// As much of a client's text as a message needs.
fn excerpt(text: &str) -> String {
    match text.char_indices().nth(100) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
