//! `weir policy`: retention and quotas by path prefix.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};
use weir_server::config;

use crate::client::{Client, ClientError, RetentionArgs, report, say};
use crate::cluster::{AdminArgs, api};
use crate::confirm::confirm;
use crate::format::{count, size, table};

/// `weir policy ...`.
#[derive(Debug, Args)]
pub(crate) struct PolicyArgs {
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
    /// Replace the whole policy of a prefix; asks first if that drops messages
    Set(SetArgs),
    /// List the policies, and how much of each quota is used
    List,
    /// Delete the policy of a prefix; asks first if that of a shorter prefix then drops messages
    Delete(ChangeArgs),
}

#[derive(Debug, Args)]
struct ChangeArgs {
    /// A path: chat covers chat and chat/1, but not chatter; / covers all streams
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    prefix: String,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    /// Only show what would be dropped
    #[arg(long)]
    dry_run: bool,
}

const LIMITS: [&str; 5] = ["retain_bytes", "retain_age", "retain_all", "max_bytes", "max_streams"];

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").args(LIMITS).required(true).multiple(true))]
struct SetArgs {
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    retention: RetentionArgs,
    /// Keep all messages, whatever the policy of a shorter prefix says
    #[arg(long, conflicts_with_all = ["retain_bytes", "retain_age"], help_heading = "Retention")]
    retain_all: bool,
    /// Refuse appends and creates once the streams together have this size, such as 50GB
    #[arg(long, value_name = "BYTES", value_parser = config::bytes, help_heading = "Quota")]
    max_bytes: Option<u64>,
    /// Refuse creates once there are this many streams
    #[arg(long, value_name = "COUNT", help_heading = "Quota")]
    max_streams: Option<u64>,
}

#[derive(Deserialize)]
struct Policies {
    policies: Vec<Policy>,
}

#[derive(Deserialize)]
struct Policy {
    prefix: String,
    retain_bytes: Option<u64>,
    retain_seconds: Option<u64>,
    retain_all: Option<bool>,
    max_bytes: Option<u64>,
    max_streams: Option<u64>,
    used_bytes: Option<u64>,
    used_streams: Option<u64>,
    pending: bool,
}

/// The response to a dry run.
#[derive(Deserialize)]
struct Preview {
    #[serde(flatten)]
    used: Amount,
    drops: Amount,
}

#[derive(Deserialize)]
struct Amount {
    bytes: u64,
    streams: u64,
}

impl PolicyArgs {
    /// Runs the command.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub(crate) async fn run(&self) -> Result<(), ClientError> {
        let client = self.admin.client()?;
        match &self.operation {
            Operation::Set(args) => {
                let policy = json!({
                    "retain_bytes": args.retention.retain_bytes, "retain_seconds": args.retention.retain_age,
                    "retain_all": args.retain_all, "max_bytes": args.max_bytes, "max_streams": args.max_streams,
                });
                self.change(&client, &args.change, "/v1/policies", policy, "set").await
            }
            Operation::Delete(args) => {
                self.change(&client, args, "/v1/policies/delete", json!({}), "deleted")
                    .await
            }
            Operation::List => {
                let (value, Policies { policies }) = api::get(&client, "/v1/policies").await?;
                let rows: Vec<_> = policies.iter().map(Policy::row).collect();
                report(
                    self.json,
                    &value,
                    &table(["PREFIX", "RETAINS", "SIZE QUOTA", "STREAM QUOTA", "STATE"], &rows),
                )
            }
        }
    }

    /// Sends `body` as a dry run, shows its effect, and then sends it for real.
    async fn change(
        &self,
        client: &Client,
        args: &ChangeArgs,
        path: &str,
        mut body: Value,
        done: &str,
    ) -> Result<(), ClientError> {
        body["prefix"] = json!(args.prefix);
        body["dry_run"] = json!(true);
        let value = api::post(client, path, &body).await?;
        let preview = Preview::deserialize(&value).map_err(|_| ClientError::NoAdminPort(client.url().to_owned()))?;
        let effect = format!("{}: {}", args.prefix, preview.describe(&body));
        if args.dry_run {
            return report(self.json, &value, &effect);
        }
        say(effect);
        if preview.drops.bytes > 0 && !args.yes {
            confirm("Drop these messages permanently?")?;
        }
        body["dry_run"] = json!(false);
        let value = api::post(client, path, &body).await?;
        report(self.json, &value, &format!("{}: policy {done}", args.prefix))
    }
}

impl Preview {
    fn describe(&self, policy: &Value) -> String {
        let Self { used, drops } = self;
        let dropped = match drops.bytes {
            0 => "nothing".to_owned(),
            bytes => format!("{} from {}", size(bytes), count(drops.streams, "stream")),
        };
        let reaches = |limit: &str, amount: u64| policy[limit].as_u64().is_some_and(|limit| amount >= limit);
        let quota = if reaches("max_bytes", used.bytes.saturating_sub(drops.bytes)) {
            "\nThe quota is already reached: appends and creates will be refused."
        } else if reaches("max_streams", used.streams) {
            "\nThe quota is already reached: creates will be refused."
        } else {
            ""
        };
        format!(
            "{} in {}; this change drops {dropped} now.{quota}",
            size(used.bytes),
            count(used.streams, "stream")
        )
    }
}

impl Policy {
    fn row(&self) -> [String; 5] {
        let all = (self.retain_all == Some(true)).then(|| "all".to_owned());
        let limits = [all, self.retain_bytes.map(size), self.retain_seconds.map(age)];
        let retains = limits
            .into_iter()
            .flatten()
            .reduce(|first, second| format!("{first}, {second}"));
        let quota = |used: Option<u64>, limit: Option<u64>, show: fn(u64) -> String| match (used, limit) {
            (Some(used), Some(limit)) => format!("{} of {}", show(used), show(limit)),
            (None, Some(limit)) => show(limit),
            (_, None) => "-".to_owned(),
        };
        [
            self.prefix.clone(),
            retains.unwrap_or_else(|| "-".to_owned()),
            quota(self.used_bytes, self.max_bytes, size),
            quota(self.used_streams, self.max_streams, |count| count.to_string()),
            if self.pending { "pending" } else { "active" }.to_owned(),
        ]
    }
}

/// Whole days stay days: `humantime` would show 90 of them as months of 30.44 days and a remainder.
fn age(seconds: u64) -> String {
    const DAY: u64 = 24 * 3600;
    if seconds.is_multiple_of(DAY) {
        format!("{}d", seconds / DAY)
    } else {
        humantime::format_duration(Duration::from_secs(seconds)).to_string()
    }
}
