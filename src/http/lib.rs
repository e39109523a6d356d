//! Weir's HTTP front end: the Durable Streams protocol over axum, on top of the trait `StreamApi`.
//!
//! A request arrives on a `connection`, passes `authentication` and `admission`, and reaches one of the `handlers`, which builds a
//! `response`. `service` leads it along that way. A module imports only from lower layers, which a test checks. Each folder lists its
//! files, and each fixed limit stands in the file that enforces it.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 9 | `openapi` | the test that generates `openapi.json` from the types of requests and responses |
//! | 9 | `parsers` | access to the parsers, for their properties |
//! | 8 | `service` | the steps of every request, and bulk requests |
//! | 7 | `handlers` | the operations |
//! | 6 | `state` | what the handlers share |
//! | 5 | `admission` | whether there is room for a request, its body and its response |
//! | 4 | `authentication` | who sends a request, and what it may do |
//! | 3 | `observe` | request ids, metrics, the access log and spans |
//! | 3 | `settings` | what an operator may set |
//! | 2 | `request` | routes, names, headers and query parameters, parsed strictly |
//! | 1 | `response` | responses and errors, which any step may return |
//! | 1 | `connection` | everything between a listening socket and a parsed request |
//!
//! Invariants:
//! - A request reaches `StreamApi` only after all of it was parsed and its body has arrived completely.
//! - Every response passes `middleware`, so every response has the CORS and security headers.
//! - With logins, a handler reaches the streams only through the guard, and nothing without a login.
//! - A live read starts its watch before it reads, so it misses no append. It never reports a position beyond what it
//!   has read.
//! - An event is encoded once for all clients at the same offset. The cache for that is bounded over all streams.
//! - Request bodies and unsent responses count against pools that all requests share. Free memory never decides
//!   where a catch-up response ends.
//! - A stream that no client waits for takes no memory here.

mod admission;
mod authentication;
mod connection;
mod handlers;
mod observe;
#[cfg(test)]
mod openapi;
#[doc(hidden)]
pub mod parsers;
mod request;
mod response;
mod service;
mod settings;
mod state;

pub use admission::refusals::Refused;
pub use authentication::callers;
pub use authentication::login::{Logins, Policies};
pub use authentication::token_lease::TokenLease;
pub use connection::drain::{Drain, Drained};
pub use connection::http::{ConnectionLimits, STALL_TIMEOUT};
pub use connection::proxies::{TrustedProxies, TrustedProxiesError};
pub use connection::serve::serve;
pub use connection::shutdown::{ShutdownSignal, Trigger};
pub use handlers::subscriptions::list::list_subscriptions;
pub use observe::{ACCESS_LOG_TARGET, Observed, Observer, note_login};
pub use request::roots::{Roots, RootsError};
pub use response::bearer::{Challenge, bearer_token};
pub use response::caching::CacheControl;
pub use response::reference::Compat;
pub use service::front_end::FrontEnd;
pub use service::serve_clients;
pub use settings::{Callers, ResponseLimit, Settings, SettingsError};
pub use state::Services;
