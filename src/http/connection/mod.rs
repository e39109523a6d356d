//! Connections: everything between a listening socket and a parsed request.
//!
//! | file | contents |
//! |---|---|
//! | `serve` | HTTP/1.1 and HTTP/2 on one port, and graceful shutdown |
//! | `socket` | a client's connection, with or without TLS |
//! | `guarded_io` | its deadlines that hyper does not have: the first bytes, and a stalled reader |
//! | `accept_queue`, `arrival` | graceful shutdown: connections not accepted yet, and requests on their way |
//! | `head_timer` | one timer for the heads of all its requests |
//! | `half_close` | clients that have ended their side of the connection |
//! | `fragment` | request targets with a `#`, which the parser cuts |
//! | `drain` | closing clients' connections before shutdown |
//! | `shutdown` | the signal that ends live reads and the server |

mod accept_queue;
mod arrival;
pub(crate) mod drain;
pub(crate) mod fragment;
mod guarded_io;
pub(crate) mod half_close;
mod head_timer;
pub(crate) mod serve;
pub(crate) mod shutdown;
mod socket;
