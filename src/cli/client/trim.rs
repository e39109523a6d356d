//! `weir stream trim`.

use clap::Args;
use reqwest::Method;
use serde_json::json;
use weir_protocol::{Offset, headers};

use crate::client::error::ClientError;
use crate::client::http::ApiClient;
use crate::client::stream_name::{self, StreamArg};
use crate::client::{offset, output};

/// Drop a stream's messages before an offset; the remaining messages keep their offsets.
#[derive(Debug, Args)]
pub(crate) struct TrimArgs {
    /// The stream
    #[arg(value_parser = stream_name::existing)]
    pub(super) name: StreamArg,
    /// The offset of the first message to keep; now drops all messages
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    before: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(client: &ApiClient, args: &TrimArgs) -> Result<(), ClientError> {
    let before = offset::resolve(client, &args.name, &args.before).await?;
    // No retries: `now` would drop what was appended in between.
    let request = client.stream(Method::POST, &args.name);
    let response = client.send(request.header(headers::WEIR_TRIM_BEFORE, &before)).await?;
    let earliest = response.header(headers::STREAM_EARLIEST_OFFSET);
    let earliest = earliest.ok_or(ClientError::NoStreamServer("Stream-Earliest-Offset"))?;
    if matches!((Offset::parse(earliest), Offset::parse(&before)), (Ok(earliest), Ok(before)) if earliest < before) {
        output::print_stderr("weir: the offset lies inside a message, which stays whole");
    }
    let value = json!({ "stream": args.name.as_str(), "earliest_offset": earliest });
    output::report(args.json, &value, &format!("{}: begins at {earliest}", args.name))
}
