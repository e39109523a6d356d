//! `weir bench create`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use serde_json::json;

use super::client::{Done, Failed, Operation};
use super::connection::Connection;
use super::corpus::Corpus;
use super::error::BenchError;
use super::names::Names;
use super::options::{Options, RateOption};
use super::target;
use super::{report, threads};

/// Create streams.
///
/// Nothing is deleted afterwards.
#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    rate: RateOption,
    /// How many connections create streams
    #[arg(long, default_value = "64", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,
    /// The size of each stream's first message, in bytes; 0 for none
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = clap::value_parser!(u32).range(0..=1 << 30))]
    size: u32,
    /// The streams' content type; JSON messages are strings
    #[arg(long, value_name = "TYPE", default_value = "application/octet-stream")]
    content_type: String,
}

pub(super) fn run(args: &CreateArgs) -> Result<(), BenchError> {
    let options = &args.options;
    let addresses = options.addresses()?;
    let names = Arc::new(UnusedNames {
        names: options.names(),
        next: AtomicU64::new(0),
    });
    let body = Corpus::random(&args.content_type, args.size as usize).message();
    let starts = (0..args.connections as usize).map(|client| {
        let create = Create {
            address: addresses[client % addresses.len()].clone(),
            names: Arc::clone(&names),
            content_type: args.content_type.clone(),
            body: body.clone(),
        };
        threads::client(create)
    });
    let measured = threads::run(options, args.rate.rate, starts.collect())?;
    let settings = vec![
        ("connections", json!(args.connections)),
        ("size", json!(args.size)),
        ("nodes", json!(addresses.len())),
    ];
    let work = report::WorkloadInfo {
        name: "create",
        operations: "streams",
        rate: args.rate.rate,
        settings,
    };
    report::print(options, &work, &measured)
}

/// The next unused name.
struct UnusedNames {
    names: Names,
    next: AtomicU64,
}

impl UnusedNames {
    fn next(&self) -> String {
        self.names.path(self.next.fetch_add(1, Ordering::Relaxed))
    }
}

/// One connection, which creates streams.
struct Create {
    address: String,
    names: Arc<UnusedNames>,
    content_type: String,
    body: Vec<u8>,
}

impl Operation for Create {
    const BUFFER_BYTES: usize = 16 * 1024;

    fn address(&self) -> &str {
        &self.address
    }

    async fn perform(&mut self, connection: &mut Connection) -> Result<Done, Failed> {
        let request =
            target::request_with_body("PUT", &self.address, &self.names.next(), &self.content_type, &self.body);
        let head = connection.exchange(&request, |_, _| {}, |_| {}).await?;
        // 200 would mean that the stream existed already.
        head.expect(&[201], self.body.len() as u64)
    }
}
