//! `weir stream delete`.

use clap::Args;
use futures_util::{StreamExt as _, stream};
use reqwest::Method;
use serde_json::json;
use weir_protocol::StreamName;
use weir_server::exit::Exit;

use crate::client::error::ClientError;
use crate::client::http::ApiClient;
use crate::client::stream_name::{self, Prefix, StreamArg};
use crate::client::{list, output, retry};
use crate::confirm::confirm;
use crate::format::count;

/// How many names the prompt shows from each end of the list.
const SHOWN_NAMES: usize = 5;
const CONCURRENT_DELETES: usize = 16;

/// Delete a stream, or all streams below a path.
#[derive(Debug, Args)]
#[command(
    override_usage = "weir stream delete [OPTIONS] <NAME>\n       weir stream delete [OPTIONS] --prefix <PREFIX>"
)]
pub(crate) struct DeleteArgs {
    /// The stream
    #[arg(value_parser = stream_name::existing, required = true, conflicts_with = "prefix")]
    pub(super) name: Option<StreamArg>,
    /// Delete the streams at and below this path, after confirmation: chat matches chat and chat/1, but not chatter
    #[arg(long, value_parser = non_empty_prefix)]
    pub(super) prefix: Option<Prefix>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Print JSON, one object per stream
    #[arg(long)]
    json: bool,
}

/// Parses a prefix and refuses an empty one: an unset shell variable must not select every stream.
fn non_empty_prefix(text: &str) -> Result<Prefix, String> {
    let prefix = stream_name::prefix(text)?;
    if prefix.value.is_empty() {
        return Err("an empty prefix would select all streams".to_owned());
    }
    Ok(prefix)
}

pub(crate) async fn run(client: &ApiClient, args: &DeleteArgs) -> Result<(), ClientError> {
    if let Some(name) = &args.name {
        let response = client.send(client.stream(Method::DELETE, name)).await?;
        response.confirm_no_content()?;
        report(name, args.json)?;
    } else if let Some(prefix) = &args.prefix {
        let names = stream_name::select(prefix, list::names(client, &prefix.value).await?)?;
        if names.is_empty() {
            // A list leaves out what the client may not see, so a wrong token also leads here.
            output::print_stderr(format!(
                "weir: no stream's name begins with '{}', among the streams that you have permission to see",
                prefix.value
            ));
        } else if !args.yes {
            ask(client, &names)?;
        }
        delete_all(client, &names, args.json).await?;
    }
    Ok(())
}

fn ask(client: &ApiClient, names: &[StreamName]) -> Result<(), ClientError> {
    output::print_stderr(format!(
        "This deletes {} on {}:",
        count(names.len() as u64, "stream"),
        client.url()
    ));
    for (index, name) in names.iter().enumerate() {
        if index < SHOWN_NAMES || index + SHOWN_NAMES >= names.len() {
            output::print_stderr(format!("  {name}"));
        } else if index == SHOWN_NAMES {
            output::print_stderr("  ...");
        }
    }
    confirm("Delete permanently?")
}

async fn delete_all(client: &ApiClient, names: &[StreamName], json: bool) -> Result<(), ClientError> {
    let delete = async |name| {
        let request = || client.stream(Method::DELETE, name);
        let response = retry::send(client, retry::READ_RETRY_TIME, request).await;
        (name, response.and_then(|response| response.confirm_no_content()))
    };
    let mut results = stream::iter(names).map(delete).buffered(CONCURRENT_DELETES);
    let mut left = names.len();
    let mut first_failure = None;
    while let Some((name, result)) = results.next().await {
        match result {
            // A missing stream has expired, or an attempt without a response has deleted it.
            Err(error) if error.exit() != Exit::NotFound => {
                output::print_stderr(format!("weir: {error}"));
                first_failure.get_or_insert(error.exit());
                if error.is_transient() {
                    break;
                }
            }
            _ => {
                left -= 1;
                // A closed stdout, as in `| head`, must not end the command halfway with success.
                let _ = report(name, json);
            }
        }
    }
    let summary = format!("{left} of {} may still exist", count(names.len() as u64, "stream"));
    match first_failure {
        Some(exit) => Err(ClientError::Incomplete { summary, exit }),
        None => Ok(()),
    }
}

fn report(name: &StreamName, json: bool) -> Result<(), ClientError> {
    let value = json!({ "stream": name.as_str(), "deleted": true });
    output::report(json, &value, &format!("{name}: deleted"))
}
