//! `weir subscription`: shows and changes subscriptions, and works on their wakes.
//!
//! | file | contents |
//! |---|---|
//! | `api` | requests, and how their responses are shown |
//! | `create`, `update` | the commands of these names |
//! | `list`, `show` | inspecting subscriptions |
//! | `claim` | `claim`, and acknowledging |
//! | `rotate_key` | replacing the key that signs webhooks |
//! | `failing` | `retry` and `skip` |
//! | `tail`, `tail_queue`, `tail_wakes` | `tail`; its workers for worker and pull-wake subscriptions |

mod api;
mod claim;
mod create;
mod failing;
mod list;
mod rotate_key;
mod show;
mod tail;
mod tail_queue;
mod tail_wakes;
mod update;

use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::json;

use crate::client::{ApiClient, ClientError, ServerArgs, report};

/// `weir subscription ...`.
#[derive(Debug, Args)]
pub(crate) struct SubscriptionArgs {
    #[command(flatten)]
    server: ServerArgs,
    #[command(subcommand)]
    operation: Operation,
}

#[derive(Debug, Subcommand)]
enum Operation {
    List(list::ListArgs),
    /// Show a subscription: its streams, their failures, and its webhook's last response
    Show(IdArgs),
    Create(create::CreateArgs),
    Update(update::UpdateArgs),
    /// Delete a subscription; its streams stay, and a running worker creates it again and starts over
    Delete(IdArgs),
    Retry(failing::RetryArgs),
    Skip(failing::SkipArgs),
    Claim(claim::ClaimArgs),
    Tail(tail::TailArgs),
    RotateKey(rotate_key::RotateKeyArgs),
}

#[derive(Debug, Args)]
struct IdArgs {
    /// The subscription
    id: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl SubscriptionArgs {
    /// Runs the command.
    pub(crate) async fn run(&self) -> Result<(), ClientError> {
        let client = ApiClient::new(self.server.url(), &self.server.trust, &self.server.login)?;
        match &self.operation {
            Operation::List(args) => list::run(&client, args).await,
            Operation::Show(args) => show::run(&client, &args.id, args.json).await,
            Operation::Create(args) => create::run(&client, args).await,
            Operation::Update(args) => update::run(&client, args).await,
            Operation::Delete(args) => delete(&client, args).await,
            Operation::Retry(args) => failing::retry(&client, args).await,
            Operation::Skip(args) => failing::skip(&client, args).await,
            Operation::Claim(args) => claim::run(&client, args).await,
            Operation::Tail(args) => tail::run(&client, args).await,
            Operation::RotateKey(args) => rotate_key::run(&self.server, args).await,
        }
    }
}

async fn delete(client: &ApiClient, args: &IdArgs) -> Result<(), ClientError> {
    let id = &args.id;
    // Deleting a missing subscription succeeds, so check first to report a mistyped id.
    client.send(client.subscription(Method::GET, &[id])).await?;
    let response = client.send(client.subscription(Method::DELETE, &[id])).await?;
    response.confirm_no_content()?;
    report(
        args.json,
        &json!({"id": id, "deleted": true}),
        &format!("{id}: deleted"),
    )
}
