//! A protocol client that classifies outcomes conservatively: it reports a success or a failure only if it is certain.
//!
//! | file | what it holds |
//! |---|---|
//! | `connect` | How clients connect to nodes |
//! | `http` | One connection, one request at a time |
//! | `bulk` | Gathers the writes of several clients into bulk requests |
//! | `payload` | Encodes messages as bytes, and decodes them |
//! | `offsets` | Gives positions their tags |
//! | `perform` | Sends an operation as a request, and records the response |
//! | `live` | Long-poll and SSE |
//! | `subscription` | Requests to the control paths of subscriptions |
//! | `queue` | Requests of a worker to its worker subscription |
//! | `policy` | Requests to the admin API for policies and usage |
//! | `final_reads` | Reads every stream from every node at the end |

pub(crate) mod bulk;
mod connect;
pub(crate) mod final_reads;
pub(crate) mod http;
pub(crate) mod live;
pub(crate) mod offsets;
pub(crate) mod payload;
pub(crate) mod perform;
mod policy;
pub(crate) mod queue;
pub(crate) mod subscription;

pub(crate) use connect::{Below, Tcp};
pub use connect::{Connect, Connecting, Connection};
pub use final_reads::read_all;
