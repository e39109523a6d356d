//! `tier`: shows the cold tier's figures, and recalls its data.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde_json::Value;
use weir_admin_api::cluster::Status;
use weir_admin_api::tier::{Tier, TierMode};
use weir_admin_api::{Json, NoArguments, Route, routes};

use super::{api, show, split, tier_repair, wait};
use crate::client::{ApiClient, ClientError, report};
use crate::format::{count, size};

/// The status has a change of the tier's mode after this time at the latest.
const REPORT_DELAY: Duration = Duration::from_secs(20);

/// Show or repair the cold tier, or bring its data back.
#[derive(Debug, Args)]
pub(super) struct TierArgs {
    #[command(subcommand)]
    operation: Option<Operation>,
}

#[derive(Debug, Subcommand)]
enum Operation {
    /// Stop uploading, and bring all data back from the bucket to the nodes' disks
    Recall {
        /// Wait until the cold tier has no data left, so that tier_url can be removed
        #[arg(long)]
        wait: bool,
    },
    /// Upload old data again, after a recall
    Resume,
    /// List the streams and ranges that the bucket has lost
    Lost,
    /// Restore data that the bucket has lost, from a backup
    Repair {
        /// The directory or s3://bucket/path that `weir cluster backup` wrote; for a series, the latest backup is used
        #[arg(long, value_name = "BACKUP")]
        from: PathBuf,
    },
    /// Delete the objects that another cluster with the same id has left in the bucket
    ///
    /// The other cluster may be a copy of this cluster, or the old nodes from before a recovery. It loses its data, so
    /// run this command only when it is gone for good.
    Prune {
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Take back the cluster's folder in the bucket from a copy of the cluster that no longer exists
    Claim {
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Accept the tier_url that most nodes have as the cold tier's location, even if objects are missing there
    Relocate {
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// The lines of `weir cluster status`.
pub(super) fn lines(tier: &Tier) -> String {
    let mode = match tier.recalling_groups {
        0 => String::new(),
        all if all == tier.groups => ", recalled".to_owned(),
        some => format!(", recalled in {some} of {} groups", tier.groups),
    };
    let requests = tier
        .requests_per_gib
        .map(|requests| format!(", {requests} requests per GiB"));
    format!(
        "cold tier     {}{mode}\nstored        {} local, {} tiered\nbucket        {} in {}{}\n",
        if tier.url.is_empty() { "no tier_url" } else { &tier.url },
        size(tier.local_bytes),
        size(tier.tiered_bytes),
        size(tier.object_bytes),
        count(tier.objects, "object"),
        requests.unwrap_or_default(),
    )
}

pub(super) async fn tier(client: &ApiClient, args: &TierArgs, json: bool) -> Result<(), ClientError> {
    let get_status = || api::get(client, routes::GetCluster);
    let (value, status) = match &args.operation {
        None => get_status().await?,
        Some(Operation::Lost) => return tier_repair::lost(client, json).await,
        Some(Operation::Repair { from }) => return tier_repair::repair(client, from, json).await,
        Some(Operation::Prune { yes }) => return tier_repair::prune(client, *yes, json).await,
        Some(Operation::Claim { yes }) => return tier_repair::claim(client, *yes, json).await,
        Some(Operation::Relocate { yes }) => return tier_repair::relocate(client, *yes, json).await,
        Some(Operation::Resume) => {
            let text = "uploads of old data have resumed";
            return report(json, &switch(client, routes::ResumeTier).await?, text);
        }
        Some(Operation::Recall { wait: false }) => {
            let text = "the data is being recalled; `weir cluster tier` shows how much is left";
            return report(json, &switch(client, routes::RecallTier).await?, text);
        }
        Some(Operation::Recall { wait: true }) => {
            switch(client, routes::RecallTier).await?;
            let recalled = wait_for_recall(client).await?;
            split::retry_during_split(client, None, async || tier_repair::sweep(client).await).await?;
            recalled
        }
    };
    let lines = status
        .tier
        .as_ref()
        .map_or_else(|| "no node has a tier_url\n".to_owned(), lines);
    let text: String = std::iter::once(lines).chain(show::warning_lines(&status)).collect();
    report(json, value.get("tier").unwrap_or(&Value::Null), text.trim_end())
}

async fn switch(
    client: &ApiClient,
    route: impl Route<Request = Json<NoArguments>, Response = Json<TierMode>> + Clone,
) -> Result<Value, ClientError> {
    let request = async || api::post(client, route.clone(), &NoArguments {}).await;
    let (value, _) = split::retry_during_split(client, None, request).await?;
    Ok(value)
}

async fn wait_for_recall(client: &ApiClient) -> Result<(Value, Status), ClientError> {
    let mut recalling_at = Instant::now();
    let poll = async || {
        let (value, status) = api::get(client, routes::GetCluster).await?;
        let is_resumed = |tier: &Tier| tier.groups == status.groups as u64 && tier.recalling_groups == 0;
        if !status.tier.as_ref().is_some_and(is_resumed) {
            recalling_at = Instant::now();
        } else if recalling_at.elapsed() >= REPORT_DELAY {
            return Err(ClientError::Unhealthy(
                "the recall was ended by `weir cluster tier resume`".to_owned(),
            ));
        }
        Ok((value, status))
    };
    wait::until(client, poll, |(_, status)| pending(status)).await
}

/// What a recall still waits for.
fn pending(status: &Status) -> Option<String> {
    let tier = status
        .tier
        .as_ref()
        .filter(|tier| tier.recalling_groups == status.groups as u64);
    let text = match tier {
        None => "not all groups have reported the recall yet".to_owned(),
        // A split may still store copies.
        Some(Tier { objects: 0, .. }) => status
            .splits
            .as_ref()
            .filter(|splits| splits.group().is_some())
            .and_then(split::describe)?,
        Some(Tier { tiered_bytes: 0, .. }) => {
            "all data is back; the objects are deleted after their grace period".to_owned()
        }
        // Rounded, so that the line changes now and then, and not with every poll.
        Some(tier) => format!(
            "less than {} are left",
            size(tier.tiered_bytes.saturating_add(1).next_power_of_two())
        ),
    };
    let mut parts = vec![text];
    parts.extend(status.warnings.iter().cloned());
    Some(parts.join("; "))
}
