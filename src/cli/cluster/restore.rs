//! `restore`: a new cluster from a backup.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use serde_json::json;
use weir_bucket::{BucketUrl, Folder};
use weir_cluster::Restore;
use weir_server::data_dir;

use super::backup::folder;
use super::backups;
use crate::client::{ClientError, print_stderr, report};
use crate::format::{count, shell_quote};

/// Create the data directory of a new cluster from a backup.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote; for a series, the latest backup is the
    /// default
    backup: PathBuf,
    /// Restore the last point that was complete by this time, such as 2026-12-24T14:05:00Z or '10m ago'
    #[arg(long, value_name = "TIME", value_parser = crate::time::parse_past)]
    at: Option<SystemTime>,
    /// The data directory of the new cluster's first node; must be new or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The new cluster's tier_url, if the backup contains data from a cold tier
    #[arg(long, value_name = "URL", env = "WEIR_TIER_URL", hide_env_values = true)]
    tier_url: Option<String>,
}

/// How many names a message has at most.
const MAX_LISTED_NAMES: usize = 10;

pub(super) fn restore(args: &RestoreArgs, json: bool) -> Result<(), ClientError> {
    let tier_url = args.tier_url.as_deref().filter(|url| !url.is_empty());
    let tier = tier_url
        .map(|url| Folder::bucket(url.parse::<BucketUrl>()?))
        .transpose();
    let tier = tier.map_err(|error| ClientError::Argument(format!("--tier-url: {error}")))?;
    // A wrong argument must leave the directory as it is.
    folder(&args.backup)?;
    let new_dir = data_dir::take_new(&args.data_dir)?;
    let latest = backups::select(&args.backup, args.at, None, "restoring")?;
    if let Err(error) = Restore::remove_orphans(&args.data_dir) {
        print_stderr(format_args!(
            "weir: cannot remove the objects of an interrupted restore; delete their folder by hand: {error}"
        ));
    }
    let mut restore = Restore::new(latest.folder.clone());
    restore.tier = tier;
    let restored = restore.run(&args.data_dir)?;
    new_dir.keep()?;
    let left_out: Vec<&str> = restored.left_out.iter().map(|name| name.as_str()).collect();
    if !left_out.is_empty() {
        let names = left_out
            .iter()
            .take(MAX_LISTED_NAMES)
            .copied()
            .collect::<Vec<_>>()
            .join(", ");
        let more = if left_out.len() > MAX_LISTED_NAMES { ", ..." } else { "" };
        print_stderr(format_args!(
            "weir: left out {} without a source in the backup, which can happen if a fork is created or \
             deleted during a backup: {names}{more}",
            count(left_out.len() as u64, "fork")
        ));
    }
    if !restored.revoked_tokens.is_empty() {
        print_stderr(format_args!(
            "weir: left out {} that a later backup shows as revoked: {}",
            count(restored.revoked_tokens.len() as u64, "token"),
            restored.revoked_tokens.join(", ")
        ));
    }
    let requires_auth = Restore::needs_auth(&args.data_dir)?;
    let text = format!(
        "restored {latest}\n{} is the data directory of a new cluster, {}. {}",
        args.data_dir.display(),
        restored.cluster,
        start_advice(&args.data_dir, tier_url, requires_auth)
    );
    let value = json!({
        "cluster": restored.cluster,
        "left_out": left_out,
        "revoked_tokens": restored.revoked_tokens,
        "backup": backups::describe_selected(&latest),
        "requires_auth": requires_auth,
    });
    report(json, &value, &text)
}

/// How to start the restored cluster, with all settings that it is known to need.
fn start_advice(data_dir: &Path, tier_url: Option<&str>, requires_auth: bool) -> String {
    let mut command = format!("weir serve --data-dir {}", shell_quote(&data_dir.to_string_lossy()));
    let mut notes = Vec::new();
    if let Some(url) = tier_url {
        command += &format!(" --tier-url {}", shell_quote(url));
        notes.push("It needs the AWS_* variables for the tier's bucket.");
    }
    if requires_auth {
        command += " --auth-token-file FILE";
        notes.push("The original had authentication, so the node does not start without it. FILE holds the operator's token, old or new.");
    }
    notes.push("The cluster is a copy, with the policies and subscriptions of that time, and sends no webhooks. If it replaces the original, run `weir cluster promote` once it has started.");
    notes.push(
        "A backup contains no settings, so add the original cluster's other settings. Without its peer address and \
         its operator's token or peer certificates, old nodes that return cannot find this one, and serve beside it. \
         Then `weir cluster add` shows how more nodes join.",
    );
    format!("Start its first node with:\n\n  {command}\n\n{}", notes.join("\n"))
}
