//! `weir bench tokens`.

use clap::Args;
use serde_json::json;

use super::error::BenchError;
use super::message::Format;
use super::options::{self, Options};
use super::pace::Arrivals;
use super::sse::Subscriber;
use super::writer::Writer;
use super::{prepare, report, threads};

/// Stream JSON tokens, with one writer and one reader per stream.
///
/// Writers are spread over the nodes and evenly over time. A stream's reader follows it by Server-Sent Events, at the
/// node after the writer's. An operation is the delivery of one token, and its latency counts from the moment at which
/// the append was due. Missing, repeated and reordered tokens are errors.
#[derive(Debug, Args)]
pub(super) struct TokensArgs {
    #[command(flatten)]
    options: Options,
    /// How many streams there are; each takes two connections
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=50_000))]
    streams: u32,
    /// How many tokens are appended per second, to each stream
    #[arg(long, value_name = "PER_SECOND", default_value = "20", value_parser = options::positive)]
    stream_rate: f64,
    /// How long each token is, in bytes of JSON
    #[arg(long, value_name = "BYTES", default_value = "64", value_parser = clap::value_parser!(u32).range(48..=1 << 20))]
    size: u32,
}

pub(super) fn run(args: &TokensArgs) -> Result<(), BenchError> {
    let options = &args.options;
    options.reject_count()?;
    let streams = prepare::streams(options, args.streams.into(), Format::Json.content_type())?;
    let address = |node: usize| streams.addresses[node % streams.addresses.len()].clone();
    let size = args.size as usize;
    let mut starts = Vec::new();
    let mut readers = Vec::new();
    for (index, stream) in streams.streams.iter().enumerate() {
        let node = stream.leader.unwrap_or(index);
        let destination = (address(node), stream.path.clone());
        // The writers are the first half of the clients.
        starts.push(Writer::start(
            vec![destination],
            Format::Json,
            size,
            |client, opened| Arrivals::coarse(client.rate, client.index, client.clients / 2, opened),
        ));
        // A target that redirects writes to the leader does so with live reads too.
        readers.push(Subscriber::start(
            address(stream.leader.unwrap_or(node + 1)),
            stream.clone(),
            Format::Json,
            size,
        ));
    }
    starts.append(&mut readers);
    let rate = Some(args.stream_rate * f64::from(args.streams));
    let measured = threads::run(options, rate, starts)?;
    let settings = vec![
        ("streams", json!(args.streams)),
        ("stream_rate", json!(args.stream_rate)),
        ("size", json!(args.size)),
        ("nodes", json!(streams.addresses.len())),
    ];
    let work = report::WorkloadInfo {
        name: "tokens",
        operations: "deliveries",
        rate,
        settings,
    };
    report::print(options, &work, &measured)
}
