//! Connections: everything between a listening socket and a parsed request.
//!
//! | file | contents |
//! |---|---|
//! | `serve` | accepts the connections of one port, and shuts down gracefully |
//! | `http` | HTTP/1.1 or HTTP/2 on one connection |
//! | `peer`, `proxies` | where a request comes from, also through trusted proxies |
//! | `backlog` | a connection's unsent responses, and whether its client reads them |
//! | `socket_writer` | writes a broadcast to a connection, bypassing hyper |
//! | `table`, `busy_body` | whose connections are open, and which to close when there are too many |
//! | `socket` | a client's connection, with or without TLS |
//! | `guarded_io` | the connection's deadlines that hyper lacks: the first bytes, and a stalled reader |
//! | `accept_queue`, `arrival` | graceful shutdown: connections not accepted yet, and requests still arriving |
//! | `burst` | paces the reads of HTTP/2 while memory is short |
//! | `head_timer` | one timer for the heads of all requests of a connection |
//! | `half_close` | clients that have closed their sending side |
//! | `fragment` | request targets with a `#`, whose fragment the parser drops |
//! | `drain` | closing clients' connections before shutdown |
//! | `shutdown` | the signal that ends live reads and the server |

mod accept_queue;
mod arrival;
pub(crate) mod backlog;
mod burst;
mod busy_body;
pub(crate) mod drain;
pub(crate) mod fragment;
mod guarded_io;
pub(crate) mod half_close;
mod head_timer;
pub(crate) mod http;
pub(crate) mod peer;
pub(crate) mod proxies;
pub(crate) mod serve;
pub(crate) mod shutdown;
mod socket;
pub(crate) mod socket_writer;
pub(crate) mod table;
