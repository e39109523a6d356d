//! `weir bench`: a load generator for Weir and the servers it is compared with.
//!
//! | file | contents |
//! |---|---|
//! | `options` | flags that all workloads share |
//! | `target` | the paths and headers of each kind of server |
//! | `names` | the names of a run's streams |
//! | `connection` | a persistent HTTP/1.1 connection |
//! | `stream` | a connection's socket, with or without TLS |
//! | `chunked` | decoding chunked bodies |
//! | `gate` | the beginning and end of the measurement |
//! | `pace` | closed loop, or a fixed rate |
//! | `client` | one client, which performs one operation after the other |
//! | `threads` | running all clients on a few threads; the progress bar |
//! | `tally` | latencies, errors and counts |
//! | `corpus` | the bytes that messages are cut from |
//! | `prepare` | creating and filling streams before the measurement |
//! | `report`, `error` | printing the results, or why there are none |
//! | `message` | messages with timestamps, and the checks of their receivers |
//! | `writer` | appending such messages on a schedule |
//! | `fan_out` | a run with one writer and many live readers |
//! | `append`, `catch_up`, `long_poll`, `sse`, `tokens`, `create` | one file per workload |
//!
//! Invariants:
//! - Operations cost as little as possible, as the server runs on the same machine: requests are built before the
//!   measurement, responses are parsed in place, and one thread serves many connections.
//! - The report has every operation that began in the measured time, as a latency or as an error.
//! - At a fixed rate, latency counts from the moment when the operation should have begun. So a server cannot hide a stall
//!   by delaying the next operation.

mod append;
mod catch_up;
mod chunked;
mod client;
mod connection;
mod corpus;
mod create;
mod error;
mod fan_out;
mod gate;
mod long_poll;
mod message;
mod names;
mod options;
mod pace;
mod prepare;
mod report;
mod sse;
mod stream;
mod tally;
mod target;
mod threads;
mod tokens;
mod writer;

use clap::{Args, Subcommand};

pub(crate) use error::BenchError;

/// `weir bench ...`.
#[derive(Debug, Args)]
pub(crate) struct BenchArgs {
    #[command(subcommand)]
    work: Workload,
}

#[derive(Debug, Subcommand)]
enum Workload {
    Append(append::AppendArgs),
    CatchUp(catch_up::CatchUpArgs),
    LongPoll(long_poll::LongPollArgs),
    Sse(sse::SseArgs),
    Tokens(tokens::TokensArgs),
    Create(create::CreateArgs),
}

impl BenchArgs {
    /// Runs the workload and prints the report.
    pub(crate) fn run(&self) -> Result<(), BenchError> {
        weir_server::open_files::raise_limit();
        match &self.work {
            Workload::Append(args) => append::run(args),
            Workload::CatchUp(args) => catch_up::run(args),
            Workload::LongPoll(args) => long_poll::run(args),
            Workload::Sse(args) => sse::run(args),
            Workload::Tokens(args) => tokens::run(args),
            Workload::Create(args) => create::run(args),
        }
    }
}
