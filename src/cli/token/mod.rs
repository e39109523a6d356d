//! `weir token`: creates, lists and revokes simple tokens, and signs links.
//!
//! | file | contents |
//! |---|---|
//! | `revoke` | revoking a token by its name or its value |
//! | `limits` | a token's own limits |
//! | `link` | signing a link, and checking that it works |

mod limits;
mod link;
mod revoke;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use serde_json::json;
use weir_admin_api::routes;
use weir_admin_api::tokens::{Create, Token};
use weir_auth::token::{self, SecretHash};
use weir_auth::{Grant, MAX_EXPIRY};
use weir_server::config;
use weir_server::exit::Exit;

use crate::client::{ApiClient, ClientError, print_stderr, report};
use crate::cluster::{AdminArgs, api};
use crate::format::table;

/// `weir token ...`.
#[derive(Debug, Args)]
pub(crate) struct TokensArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    operation: Operation,
}

#[derive(Debug, Subcommand)]
enum Operation {
    /// Create a token and print it; it cannot be shown again
    Create(CreateArgs),
    /// List the tokens and what they allow
    List,
    /// Replace a token's own limits; for a limit that you omit, the node's setting applies
    Limit(limits::LimitArgs),
    /// Revoke a token; all nodes refuse it within a second
    Revoke(revoke::RevokeArgs),
    /// Print a signed URL that lets anyone read one stream for a limited time
    ///
    /// The URL is signed with the token in --token-file or WEIR_TOKEN, which must come from `weir token create`.
    Link(link::LinkArgs),
}

#[derive(Debug, Args)]
struct CreateArgs {
    /// The token's name: letters, digits, '-' and '.'
    name: String,
    /// What the token allows, such as read+append:chat/lobby, all:orders or administer:/; may be repeated
    #[arg(long, value_name = "GRANT", required = true, value_delimiter = ',', value_parser = new_grant)]
    allow: Vec<Grant>,
    /// How long the token is valid; by default until it is revoked
    #[arg(long, value_name = "DURATION", value_parser = config::duration)]
    expires_in: Option<Duration>,
    #[command(flatten)]
    limits: limits::LimitFlags,
}

/// The Unix time `duration` from now, in seconds, limited to [`MAX_EXPIRY`].
fn expiry_after(duration: Duration) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.saturating_add(duration).as_secs().min(MAX_EXPIRY)
}

impl TokensArgs {
    /// Runs the command.
    pub(crate) async fn run(&self) -> Result<(), ClientError> {
        let client = || self.admin.client();
        let outcome = match &self.operation {
            Operation::Create(args) => self.create(&client()?, args).await,
            Operation::List => self.list(&client()?).await,
            Operation::Limit(args) => limits::run(&client()?, args, self.json).await,
            Operation::Revoke(args) => revoke::run(&client()?, args, self.json).await,
            Operation::Link(args) => link::run(&self.admin, args, self.json).await,
        };
        outcome.map_err(|error| match error.code() {
            Some("unknown-path") => error.and("the server has no tokens, as it runs without authentication"),
            _ => error,
        })
    }

    async fn create(&self, client: &ApiClient, args: &CreateArgs) -> Result<(), ClientError> {
        let invalid = |text: &str| ClientError::BadInput(text.to_owned());
        if !token::is_name(&args.name) {
            return Err(invalid("a token's name has up to 64 letters, digits, '-' and '.'"));
        }
        let token = token::create(&args.name).map_err(|_| invalid("the system's random number generator failed"))?;
        let request = Create {
            name: args.name.clone(),
            hash: hex::encode(SecretHash::of(&token).as_bytes()),
            grants: args.allow.iter().map(ToString::to_string).collect(),
            expires_at: args.expires_in.map(expiry_after),
            limits: args.limits.limits(),
        };
        let (mut response, _) = api::post(client, routes::CreateToken, &request).await?;
        if let Some(fields) = response.as_object_mut() {
            fields.insert("token".to_owned(), json!(token));
        }
        // A closed pipe is a failure here, as the token cannot be shown again.
        report(self.json, &response, &token).map_err(|error| ClientError::Incomplete {
            summary: format!("{error}; the token {} was created, so revoke it", args.name),
            exit: Exit::Failed,
        })?;
        print_stderr("store it now: the server keeps only its hash");
        Ok(())
    }

    async fn list(&self, client: &ApiClient) -> Result<(), ClientError> {
        let (value, tokens) = api::get(client, routes::ListTokens).await?;
        let rows: Vec<[String; 3]> = tokens.tokens.iter().map(row).collect();
        report(self.json, &value, &table(["NAME", "EXPIRES", "ALLOWS"], &rows))
    }
}

/// Parses a grant for a new token, and refuses one that is evidently a mistake.
fn new_grant(text: &str) -> Result<Grant, String> {
    let grant: Grant = text.parse().map_err(|error| format!("{error}"))?;
    match grant.advice() {
        Some(advice) => Err(advice),
        None => Ok(grant),
    }
}

fn row(token: &Token) -> [String; 3] {
    let expires = match token.expires_at {
        None => "never".to_owned(),
        // `humantime` cannot format later years.
        Some(at) if at >= MAX_EXPIRY => "after 9999".to_owned(),
        Some(at) => humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(at)).to_string(),
    };
    let mut allows = token.grants.join(",");
    if let Some(limits) = token.limits.and_then(limits::describe) {
        allows = format!("{allows} ({limits})");
    }
    [token.name.clone(), expires, allows]
}
