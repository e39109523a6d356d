//! Weir's HTTP front end: the Durable Streams protocol over axum, on top of the trait [`weir_protocol::Streams`].
//!
//! Serving:
//!
//! | file | contents |
//! |---|---|
//! | `front_end` | the front end as one service, with a fast path for appends |
//! | `route` | which credentials a path needs, and which handler serves it |
//! | `alias` | the second root of all streams |
//! | `connection/` | accepts and serves connections, and shuts them down |
//! | `settings` | what an operator may set |
//! | `limits` | fixed limits |
//! | `app` | what every handler shares |
//! | `login` | authenticates requests, and counts them against their client's limits |
//! | `bearer` | the headers `Authorization` and `WWW-Authenticate` |
//! | `token_lease` | bounds how stale the simple tokens may be |
//! | `admission` | counts bodies and JSON responses against limits and budgets |
//! | `guard`, `subscription_guard` | check the rights of every operation, below all handlers |
//! | `create`, `append`, `trim`, `delete`, `head`, `read`, `list`, `usage` | one file per operation |
//! | `bulk/` | one request that appends to many streams |
//! | `retention`, `writer_timeout` | the headers with a stream's own limits |
//! | `catch_up/` | streams stored messages to a reader |
//! | `tail` | finds the last messages, and pages backwards |
//! | `compat` | what `--compat reference` changes in readers' bytes |
//! | `message_boundary` | reads from inside a message |
//! | `live/long_poll`, `live/sse` | the live modes of `read` |
//! | `live/read_cache` | reads and encodings shared by all clients that wait on one stream |
//! | `live/broadcast`, `live/socket_writer` | many SSE clients of one stream served by one task, bypassing hyper |
//! | `live/large_event` | an event that each reader encodes for itself, piece by piece |
//! | `live/text` | where text may be cut into events |
//! | `live/ttl_keep_alive` | renews the TTL of a stream while clients wait for it |
//! | `response` | a read's result as a response: entity tag, the protocol's headers |
//! | `caching` | for how long caches may keep a response |
//! | `conditions` | what `If-Match` and other conditional headers mean for writes |
//! | `request` | names, headers and query parameters, parsed strictly |
//! | `framing` | a body as messages of its content type |
//! | `body`, `read_ahead` | receiving a body under a size limit, a minimum rate and a memory budget |
//! | `budgets`, `client` | the budgets that all requests share; who a request counts for |
//! | `refused` | who has been refused lately, and how long a further refusal waits |
//! | `backlog` | the memory of unsent responses, and whether their clients read them |
//! | `chunks` | sending stored bytes without copying them |
//! | `problem` | every error response: status, stable type, headers |
//! | `refusal` | maps the errors of operations to problems and their details |
//! | `control` | the `__ds` control paths: subscriptions |
//! | `roots` | the paths that have a `__ds` of their own |
//! | `envelope` | the responses and errors of control paths |
//! | `subscription_list` | the list of subscriptions |
//! | `reserved` | the response of control paths where subscriptions are not served |
//! | `openapi` | serves `openapi.json`, the description of all routes |
//! | `welcome` | serves `welcome.html` to a browser at `/` |
//! | `observe/` | request ids, the access log and the spans of requests, for both ports |
//! | `cors` | pages of other origins |
//! | `public_url` | the address under which clients know the server |
//! | `middleware` | around every request: limits, CORS, security headers, metrics |
//! | `request_metrics` | the metrics of every request |
//! | `compression` | which responses may be compressed |
//!
//! Invariants:
//! - A request reaches [`weir_protocol::Streams`] only after all of it was parsed and its body has arrived completely.
//! - Every response passes `middleware`, so every response has the CORS and security headers.
//! - With logins, a handler reaches the streams only through [`guard`], and nothing without a login.
//! - A live read starts its watch before it reads, so it misses no append. It never reports a position beyond what it
//!   has read.
//! - An event is encoded once for all clients at the same offset. The cache for that is bounded over all streams.
//! - Request bodies and unsent responses count against memory budgets over all requests. Free memory never decides
//!   where a catch-up response ends.
//! - A stream that no client waits for takes no memory here.

mod admission;
mod alias;
mod app;
mod append;
mod backlog;
mod bearer;
mod body;
mod budgets;
mod bulk;
mod caching;
mod catch_up;
mod chunks;
mod client;
mod compat;
mod compression;
mod conditions;
mod connection;
mod control;
mod cors;
mod create;
mod delete;
mod envelope;
mod framing;
mod front_end;
mod guard;
mod head;
mod limits;
mod list;
mod live;
mod login;
mod message_boundary;
mod middleware;
mod observe;
mod openapi;
mod problem;
mod public_url;
mod read;
mod read_ahead;
mod refusal;
mod refused;
mod request;
mod request_metrics;
mod reserved;
mod response;
mod retention;
mod roots;
mod route;
mod settings;
mod subscription_guard;
mod subscription_list;
mod tail;
mod token_lease;
mod trim;
mod usage;
mod welcome;
mod writer_timeout;

pub use bearer::{Challenge, bearer_token};
pub use caching::CacheControl;
pub use catch_up::ResponseLimit;
pub use compat::Compat;
pub use connection::drain::{Drain, Drained, ResponseFuture as DrainedFuture};
pub use connection::serve::{ConnectionLimits, serve, serve_clients};
pub use connection::shutdown::{ShutdownSignal, Trigger};
pub use front_end::FrontEnd;
pub use limits::STALL_TIMEOUT;
pub use login::{Logins, Policies};
pub use observe::{ACCESS_LOG_TARGET, Observed, Observer, note_login};
pub use refused::Refused;
pub use roots::{Roots, RootsError};
pub use settings::{Settings, SettingsError};
pub use subscription_list::page as subscription_page;
pub use token_lease::TokenLease;
pub use weir_protocol::name::STREAM_ROOT;
