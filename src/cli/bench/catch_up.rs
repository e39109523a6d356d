//! `weir bench catch-up`.

use std::sync::Arc;

use clap::Args;
use serde_json::json;

use super::client::{Done, Failed, Operation};
use super::connection::Connection;
use super::corpus::{Corpus, SampleOption};
use super::error::BenchError;
use super::options::{Options, RateOption};
use super::{prepare, report, target, threads};

/// Read whole streams.
///
/// The streams are created and filled first, and divided among the readers. Each reader repeatedly reads its streams
/// from start to end, following each response's next offset. An operation is one whole stream; an incomplete one is an
/// error.
#[derive(Debug, Args)]
pub(super) struct CatchUpArgs {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    rate: RateOption,
    /// How many connections read
    #[arg(long, default_value = "16", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,
    /// How many streams are read
    #[arg(long, default_value = "16", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    streams: u32,
    /// How long each stream is, in bytes
    #[arg(long, value_name = "BYTES", default_value = "16777216", value_parser = clap::value_parser!(u64).range(1..=1 << 40))]
    stream_bytes: u64,
    /// The size of the appends that fill the streams, in bytes
    #[arg(long, value_name = "BYTES", default_value = "65536", value_parser = clap::value_parser!(u32).range(1..=1 << 30))]
    size: u32,
    #[command(flatten)]
    sample: SampleOption,
}

const CONTENT_TYPE: &str = "application/octet-stream";

pub(super) fn run(args: &CatchUpArgs) -> Result<(), BenchError> {
    let options = &args.options;
    let corpus = Arc::new(Corpus::new(&args.sample, CONTENT_TYPE, args.size as usize)?);
    let streams = prepare::streams(options, args.streams.into(), CONTENT_TYPE)?;
    prepare::fill(&streams, args.stream_bytes, &corpus, CONTENT_TYPE)?;
    let starts = (0..args.connections as usize).map(|client| {
        let first = client % streams.streams.len();
        let assigned = streams.streams[first..].iter().step_by(args.connections as usize);
        // A target that redirects to leaders serves only some of them at this node.
        let assigned = assigned.filter(|stream| stream.leader == streams.streams[first].leader);
        let (node, _) = streams.share(client);
        threads::client(CatchUp {
            address: streams.addresses[node].clone(),
            paths: assigned.map(|stream| stream.path.clone()).collect(),
            next: 0,
            stream_bytes: args.stream_bytes,
        })
    });
    let measured = threads::run(options, args.rate.rate, starts.collect())?;
    let settings = vec![
        ("connections", json!(args.connections)),
        ("streams", json!(args.streams)),
        ("stream_bytes", json!(args.stream_bytes)),
        ("size", json!(args.size)),
        ("nodes", json!(streams.addresses.len())),
    ];
    let work = report::WorkloadInfo {
        name: "catch-up",
        operations: "streams",
        rate: args.rate.rate,
        settings,
    };
    report::print(options, &work, &measured)
}

/// One reader.
struct CatchUp {
    address: String,
    paths: Vec<String>,
    next: usize,
    stream_bytes: u64,
}

impl Operation for CatchUp {
    /// Large, so that long responses take few reads.
    const BUFFER_BYTES: usize = 256 * 1024;

    fn address(&self) -> &str {
        &self.address
    }

    async fn perform(&mut self, connection: &mut Connection) -> Result<Done, Failed> {
        let path = &self.paths[self.next];
        self.next = (self.next + 1) % self.paths.len();
        let mut offset = "-1".to_owned();
        let mut bytes = 0;
        let mut requests = 0;
        loop {
            let request = target::get(&self.address, path, &format!("offset={offset}"));
            let mut headers = target::ReadHeaders::default();
            let mut page_bytes = 0;
            let count_bytes = |piece: &[u8]| page_bytes += piece.len() as u64;
            let head = connection
                .exchange(&request, |name, value| headers.read_header(name, value), count_bytes)
                .await?;
            requests += 1;
            let done = head.expect(&[200], 0)?;
            bytes += page_bytes;
            if headers.up_to_date && bytes == self.stream_bytes {
                return Ok(Done {
                    bytes,
                    requests,
                    ..done
                });
            }
            match headers.next_offset {
                Some(next) if !headers.up_to_date && !done.closes && page_bytes > 0 => offset = next,
                _ => return Err(Failed::Wrong("not the whole stream")),
            }
        }
    }
}
