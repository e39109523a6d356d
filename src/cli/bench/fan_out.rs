//! What `sse` and `long-poll` share: one writer appends to all streams in turn, and many readers follow them.

use clap::Args;
use serde_json::json;

use super::error::BenchError;
use super::message::Format;
use super::options::{self, Options};
use super::pace::Arrivals;
use super::threads::{self, Start};
use super::writer::Writer;
use super::{prepare, report};

/// The writer's options.
#[derive(Debug, Args)]
pub(super) struct WriterArgs {
    /// How many messages are appended per second, to all streams together
    #[arg(long, value_name = "PER_SECOND", default_value = "20", value_parser = options::positive)]
    pub(super) rate: f64,
    /// How many streams the messages are spread over
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) streams: u32,
    /// How long each message is, in bytes
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = clap::value_parser!(u32).range(48..=1 << 20))]
    pub(super) size: u32,
    /// The node that the writer appends to; by default the first --url
    #[arg(long, value_name = "URL")]
    pub(super) write_url: Option<String>,
}

/// Measures how the writer's messages reach `connections` readers, and prints the report. `reader` starts a reader of
/// a stream at a node's address.
pub(super) fn measure(
    name: &'static str,
    options: &Options,
    args: &WriterArgs,
    connections: u32,
    reader: impl Fn(String, prepare::Stream) -> Start,
) -> Result<(), BenchError> {
    options.reject_count()?;
    let streams = prepare::streams(options, args.streams.into(), Format::Text.content_type())?;
    let write_address = args.write_url.as_deref().map(options::address).transpose()?;
    let destinations = streams.streams.iter().map(|stream| {
        let leader = &streams.addresses[stream.leader.unwrap_or(0)];
        (write_address.as_ref().unwrap_or(leader).clone(), stream.path.clone())
    });
    let writer = Writer::start(
        destinations.collect(),
        Format::Text,
        args.size as usize,
        |client, opened| Arrivals::new(client.rate, 0, 1, opened),
    );
    let readers = (0..connections as usize).map(|index| {
        let (address, stream) = streams.reader(index);
        reader(address, stream)
    });
    let starts = std::iter::once(writer).chain(readers).collect();
    let measured = threads::run(options, Some(args.rate), starts)?;
    let settings = vec![
        ("connections", json!(connections)),
        ("streams", json!(args.streams)),
        ("size", json!(args.size)),
        ("nodes", json!(streams.addresses.len())),
    ];
    let work = report::WorkloadInfo {
        name,
        operations: "deliveries",
        rate: Some(args.rate),
        settings,
    };
    report::print(options, &work, &measured)
}
