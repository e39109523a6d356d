//! `weir usage`.

use clap::Args;
use serde::Deserialize;

use crate::client::{ClientError, report};
use crate::cluster::{AdminArgs, api};
use crate::format::{count, size, table};

/// `weir usage`.
#[derive(Debug, Args)]
pub(crate) struct UsageArgs {
    /// The path whose usage is shown, including all streams below it
    #[arg(default_value = "/")]
    prefix: String,
    /// The maximum number of rows in each table
    #[arg(long, value_name = "COUNT", default_value = "10", value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: u16,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Deserialize)]
struct Usage {
    #[serde(flatten)]
    total: Total,
    prefixes: Vec<Total>,
    /// Only an administrator gets `largest`, `busiest` and `quota`. Other users get the quota's limits next to the totals.
    #[serde(default)]
    largest: Vec<Stream>,
    #[serde(default)]
    busiest: Vec<Stream>,
    #[serde(default)]
    truncated: bool,
    #[serde(default)]
    tiered_bytes: u64,
    quota: Option<Quota>,
    #[serde(flatten)]
    own_quota: Quota,
}

#[derive(Deserialize)]
struct Quota {
    max_bytes: Option<u64>,
    max_streams: Option<u64>,
}

#[derive(Deserialize)]
struct Total {
    prefix: String,
    bytes: u64,
    streams: u64,
}

#[derive(Deserialize)]
struct Stream {
    name: String,
    bytes: u64,
    bytes_per_minute: u64,
}

impl UsageArgs {
    /// Runs the command.
    pub(crate) async fn run(&self) -> Result<(), ClientError> {
        let client = self.admin.client()?;
        let query = [("prefix", self.prefix.as_str()), ("limit", &self.limit.to_string())];
        let response = client.send(client.list("/v1/usage", &query)).await?;
        let (value, usage) = api::parse_response(&client, &response.body)?;
        report(self.json, &value, &describe(&usage))
    }
}

fn describe(usage: &Usage) -> String {
    let total = &usage.total;
    let tiered = (usage.tiered_bytes > 0).then(|| format!(", {} of it in the cold tier", size(usage.tiered_bytes)));
    let quota = usage.quota.as_ref().unwrap_or(&usage.own_quota);
    let limits = [
        quota.max_bytes.map(size),
        quota.max_streams.map(|most| count(most, "stream")),
    ];
    let limits = Vec::from_iter(limits.into_iter().flatten());
    let quota = (!limits.is_empty()).then(|| format!("\nquota: {}", limits.join(", ")));
    let mut parts = vec![format!(
        "{}: {} in {}{}{}",
        total.prefix,
        size(total.bytes),
        count(total.streams, "stream"),
        tiered.unwrap_or_default(),
        quota.unwrap_or_default()
    )];
    if !usage.prefixes.is_empty() {
        let row = |below: &Total| [below.prefix.clone(), size(below.bytes), below.streams.to_string()];
        let rows: Vec<_> = usage.prefixes.iter().map(row).collect();
        parts.push(table(["PREFIX", "SIZE", "STREAMS"], &rows));
    }
    if usage.truncated {
        parts.push("There are too many prefixes on this level: only the first by name were ranked.".to_owned());
    }
    for (heading, ranked) in [("LARGEST", &usage.largest), ("BUSIEST", &usage.busiest)] {
        let row = |stream: &Stream| [stream.name.clone(), size(stream.bytes), size(stream.bytes_per_minute)];
        let rows: Vec<_> = ranked.iter().map(row).collect();
        if !rows.is_empty() {
            parts.push(table([heading, "SIZE", "PER MINUTE"], &rows));
        }
    }
    parts.join("\n\n")
}
