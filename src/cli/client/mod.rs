//! `weir stream`: the command-line client for streams.
//!
//! | file | contents |
//! |---|---|
//! | `http` | sending one request |
//! | `address` | parsing the addresses of servers |
//! | `nodes` | the nodes of a command, and the current one |
//! | `failover` | trying one node after the other |
//! | `token` | finding the bearer token |
//! | `problem` | messages for error responses |
//! | `stream_name` | a stream or a prefix, by name or URL |
//! | `offset` | offsets without their leading zeros |
//! | `error` | errors and their exit codes |
//! | `retry` | retries with backoff |
//! | `output` | printing messages and reports |
//! | `input` | an argument, a file or standard input |
//! | `feed` | when input is read, and when it is sent |
//! | `keep_alive` | keeping a stream alive while its input is quiet |
//! | `split` | splitting input of any length into appends of limited size |
//! | `json_input` | finding the messages in JSON input |
//! | `import` | sending a stream to the server's importer |
//! | `pages` | reading a stream page by page |
//! | `create`, `append`, `read`, `tail`, `close`, `fork`, `trim`, `delete`, `list`, `info`, `copy/` | one per operation |

mod address;
mod append;
mod close;
mod copy;
mod create;
mod delete;
mod error;
mod failover;
mod feed;
mod fork;
mod http;
mod import;
mod info;
mod input;
mod json_input;
mod keep_alive;
mod list;
mod nodes;
mod offset;
mod output;
mod pages;
mod problem;
mod read;
mod retry;
mod split;
mod stream_name;
mod tail;
mod token;
mod trim;

use clap::{Args, Subcommand};
use weir_auth::secret::Redacted;
use weir_server::text::{self, Place};

use crate::trust::TrustArgs;

pub(crate) use address::{server_address, server_addresses, without_login};
pub(crate) use copy::{earliest, is_same_json};
pub(crate) use create::RetentionArgs;
pub(crate) use error::ClientError;
pub(crate) use http::{ApiClient, FullResponse, in_incarnation};
pub(crate) use import::{Import, ImportError, Part};
pub(crate) use list::{Listing, each_page, names_within as stream_names, print_lines};
pub(crate) use output::{json_lines, print_stderr, report};
pub(crate) use pages::Pages;
pub(crate) use retry::{delays, retry, send as send_with_retries};
pub(crate) use stream_name::{
    Prefix, StreamArg, existing as existing_stream, prefix as stream_prefix, refuse_mistake, selects,
};
pub(crate) use token::TokenArgs;

/// The heading of the flags that select a server, in `--help`.
pub(crate) const SERVER_HEADING: &str = "Server";

pub(crate) const DEFAULT_URL: &str = "http://127.0.0.1:4437";

/// Which server a command is for.
#[derive(Debug, Args)]
pub(crate) struct ServerArgs {
    /// The server's address, or those of several nodes separated by commas; not needed where a stream is given by its URL
    #[arg(
        long,
        global = true,
        help_heading = SERVER_HEADING,
        env = "WEIR_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = DEFAULT_URL
    )]
    url: Redacted<String>,
    #[command(flatten)]
    pub(crate) trust: TrustArgs,
    #[command(flatten)]
    pub(crate) login: TokenArgs,
}

impl ServerArgs {
    /// The addresses of the nodes.
    pub(crate) fn url(&self) -> &str {
        or_default(&self.url, DEFAULT_URL)
    }
}

/// The URL of a flag. An empty variable counts as absent.
pub(crate) fn or_default<'a>(url: &'a Redacted<String>, default: &'a str) -> &'a str {
    if text::value(url.expose(), Place::Environment).is_empty() {
        default
    } else {
        url.expose()
    }
}

/// `weir stream ...`.
#[derive(Debug, Args)]
pub(crate) struct StreamArgs {
    #[command(flatten)]
    server: ServerArgs,
    #[command(subcommand)]
    operation: Operation,
}

// The variants have no doc comments, so that clap uses the full doc comment of each argument struct as the help text.
#[derive(Debug, Subcommand)]
enum Operation {
    Create(create::CreateArgs),
    Append(append::AppendArgs),
    Read(read::ReadArgs),
    Tail(tail::TailArgs),
    Close(close::CloseArgs),
    Fork(fork::ForkArgs),
    Trim(trim::TrimArgs),
    Delete(delete::DeleteArgs),
    List(list::ListArgs),
    Info(info::InfoArgs),
    Copy(Box<copy::CopyArgs>),
}

impl Operation {
    /// The server named by the streams' URLs, if they have any.
    fn server(&self) -> Result<Option<&str>, ClientError> {
        let names = match self {
            Self::Create(args) => vec![&args.name],
            Self::Append(args) => vec![&args.name],
            Self::Read(args) => vec![&args.name],
            Self::Tail(args) => vec![&args.name],
            Self::Close(args) => vec![&args.name],
            Self::Fork(args) => vec![&args.source, &args.name],
            Self::Trim(args) => vec![&args.name],
            Self::Info(args) => vec![&args.name],
            Self::Delete(delete::DeleteArgs {
                prefix: Some(prefix), ..
            }) => return Ok(prefix.server.as_deref()),
            Self::Delete(args) => args.name.iter().collect(),
            Self::Copy(args) => args.name.iter().collect(),
            Self::List(args) => return Ok(args.prefix.server.as_deref()),
        };
        let servers: Vec<&str> = names.into_iter().filter_map(|name| name.server.as_deref()).collect();
        match servers[..] {
            [one, other] if one != other => Err(ClientError::TwoServers(
                Redacted::new(one.to_owned()),
                Redacted::new(other.to_owned()),
            )),
            _ => Ok(servers.first().copied()),
        }
    }
}

impl StreamArgs {
    /// Runs the command.
    pub(crate) async fn run(&self) -> Result<(), ClientError> {
        let ServerArgs { trust, login, .. } = &self.server;
        let client = match self.operation.server()? {
            Some(url) => ApiClient::for_stream_url(url, self.server.url(), trust, login)?,
            None => ApiClient::new(self.server.url(), trust, login)?,
        };
        match &self.operation {
            Operation::Create(args) => create::run(&client, args).await,
            Operation::Append(args) => append::run(&client, args).await,
            Operation::Read(args) => read::run(&client, args).await,
            Operation::Tail(args) => tail::run(&client, args).await,
            Operation::Close(args) => close::run(&client, args).await,
            Operation::Fork(args) => fork::run(&client, args).await,
            Operation::Delete(args) => delete::run(&client, args).await,
            Operation::Trim(args) => trim::run(&client, args).await,
            Operation::Info(args) => info::run(&client, args).await,
            Operation::Copy(args) => copy::run(&client, args).await,
            Operation::List(args) => list::run(&client, args).await,
        }
    }
}
