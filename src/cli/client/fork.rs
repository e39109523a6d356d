//! `weir stream fork`.

use clap::Args;
use reqwest::Method;
use weir_protocol::headers;
use weir_protocol::name::STREAM_ROOT;

use crate::client::create::{self, LifetimeArgs, RetentionArgs};
use crate::client::error::ClientError;
use crate::client::http::ApiClient;
use crate::client::offset;
use crate::client::stream_name::{self, StreamArg};

/// Create a stream that begins with the messages of another stream.
#[derive(Debug, Args)]
pub(crate) struct ForkArgs {
    /// The stream to fork
    #[arg(value_parser = stream_name::existing)]
    pub(super) source: StreamArg,
    /// The new stream
    #[arg(value_parser = stream_name::new)]
    pub(super) name: StreamArg,
    /// The offset at which the fork leaves its source; -1 is the beginning, and now (the default) is the tail
    #[arg(long, allow_hyphen_values = true)]
    offset: Option<String>,
    /// Fork this far after --offset: in messages for a JSON stream, otherwise in bytes
    #[arg(long, requires = "offset", value_name = "COUNT")]
    sub_offset: Option<u64>,
    #[command(flatten)]
    lifetime: LifetimeArgs,
    #[command(flatten)]
    retention: RetentionArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(client: &ApiClient, args: &ForkArgs) -> Result<(), ClientError> {
    let source = format!("{}/{}", STREAM_ROOT, args.source.to_url_path());
    let request = args.retention.apply(client.stream(Method::PUT, &args.name));
    let mut request = args.lifetime.apply(request).header(headers::STREAM_FORKED_FROM, source);
    if let Some(typed) = args.offset.as_ref().filter(|offset| *offset != "now") {
        let offset = offset::resolve(client, &args.source, typed).await?;
        request = request.header(headers::STREAM_FORK_OFFSET, offset);
    }
    if let Some(sub_offset) = args.sub_offset {
        request = request.header(headers::STREAM_FORK_SUB_OFFSET, sub_offset);
    }
    create::report(&args.name, &client.send(request).await?, args.json)
}
