//! `weir bench append`.

use std::sync::Arc;

use clap::Args;
use serde_json::json;

use super::client::{Done, Failed, Operation};
use super::connection::Connection;
use super::corpus::{Corpus, SampleOption};
use super::error::BenchError;
use super::options::{Options, RateOption};
use super::{prepare, report, target, threads};

/// Append messages.
///
/// Each connection cycles through the streams, starting at a different one. Nothing is deleted afterwards.
#[derive(Debug, Args)]
pub(super) struct AppendArgs {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    rate: RateOption,
    /// How many connections append
    #[arg(long, default_value = "64", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,
    /// How many streams are appended to
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    streams: u32,
    /// How long each message is, in bytes
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = clap::value_parser!(u32).range(2..=1 << 30))]
    size: u32,
    /// The streams' content type; JSON messages are strings
    #[arg(long, value_name = "TYPE", default_value = "application/octet-stream")]
    content_type: String,
    #[command(flatten)]
    sample: SampleOption,
}

pub(super) fn run(args: &AppendArgs) -> Result<(), BenchError> {
    let options = &args.options;
    let corpus = Corpus::new(&args.sample, &args.content_type, args.size as usize)?;
    let streams = prepare::streams(options, args.streams.into(), &args.content_type)?;
    let body = corpus.message();
    let heads = streams.streams.iter().map(|stream| {
        let mut request =
            target::request_with_body("POST", &streams.addresses[0], &stream.path, &args.content_type, &body);
        request.truncate(request.len() - body.len());
        request
    });
    let messages = Arc::new(Messages {
        heads: heads.collect(),
        corpus,
    });
    let starts = (0..args.connections as usize).map(|client| {
        let (node, assigned) = streams.share(client);
        let append = Append {
            address: streams.addresses[node].clone(),
            next: client % assigned.len(),
            assigned,
            messages: Arc::clone(&messages),
            request: Vec::new(),
        };
        threads::client(append)
    });
    let measured = threads::run(options, args.rate.rate, starts.collect())?;
    let settings = vec![
        ("connections", json!(args.connections)),
        ("streams", json!(args.streams)),
        ("size", json!(args.size)),
        ("nodes", json!(streams.addresses.len())),
    ];
    let work = report::WorkloadInfo {
        name: "append",
        operations: "appends",
        rate: args.rate.rate,
        settings,
    };
    report::print(options, &work, &measured)
}

/// The parts of all requests: a head for each stream, and the messages.
struct Messages {
    heads: Vec<Vec<u8>>,
    corpus: Corpus,
}

/// One connection's appends.
struct Append {
    address: String,
    /// The streams that this connection appends to.
    assigned: Vec<usize>,
    next: usize,
    messages: Arc<Messages>,
    /// Head and message in one buffer, so that one write sends both.
    request: Vec<u8>,
}

impl Operation for Append {
    /// The response to an append has no body, unless it is an error.
    const BUFFER_BYTES: usize = 16 * 1024;

    fn address(&self) -> &str {
        &self.address
    }

    async fn perform(&mut self, connection: &mut Connection) -> Result<Done, Failed> {
        let stream = self.assigned[self.next];
        self.next = (self.next + 1) % self.assigned.len();
        self.request.clear();
        self.request.extend_from_slice(&self.messages.heads[stream]);
        let head_bytes = self.request.len();
        self.messages.corpus.write_message(&mut self.request);
        let head = connection.exchange(&self.request, |_, _| {}, |_| {}).await?;
        head.expect(&[200, 204], (self.request.len() - head_bytes) as u64)
    }
}
