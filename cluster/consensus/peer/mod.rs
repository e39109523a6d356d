//! RPC between nodes. Requests and responses are frames on a few long-lived HTTP/2 streams per pair of nodes.
//!
//! | file | contents |
//! |---|---|
//! | `method` | methods, traffic classes, status codes, errors |
//! | `peers` | the client: links to all other nodes |
//! | `link` | one stream to one node: packing frames, matching responses, reconnecting |
//! | `call` | waiting for a response: what counts against a timeout |
//! | `server` | the server: admission control, and sending the responses |
//! | `pieces` | large bodies, in pieces |
//! | `filter` | whether two nodes may work together |
//! | `memory_permit` | memory limits for responses |
//! | `addresses` | peer addresses |
//! | `names` | DNS: shared look-ups, and the last known addresses |
//! | `reachability` | which nodes respond |
//! | `network` | TCP or other connections |
//! | `connection` | one connection, which lasts while bytes arrive |
//! | `tests/` | two nodes, one of them played by the test |
//!
//! Invariants:
//! - A call ends once: with its response, at its timeout, or with its stream.
//! - A request is never sent twice.
//! - The queue of a link is bounded in number and in bytes.
//! - Requests in flight never block the ones behind them on a stream.

mod addresses;
mod call;
mod connection;
mod filter;
mod link;
mod memory_permit;
mod method;
mod names;
mod network;
mod peers;
mod pieces;
mod reachability;
mod server;
#[cfg(test)]
mod tests;

pub use addresses::Addresses;
pub use filter::PeerFilter;
pub use memory_permit::MemoryPermit;
pub use method::{CallError, Method, Status, TrafficClass};
pub use network::{Connect, Connection, Network, PeerListener};
pub use peers::{Address, Peers};
pub use pieces::is_large;
pub use reachability::{Health, Reachability};
pub use server::{ClusterName, Dispatch, Incoming, Reply, serve};
