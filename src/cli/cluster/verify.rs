//! `verify`: checks a backup without restoring it.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::backup::describe;
use super::backups;
use crate::client::{ClientError, report};
use crate::format::size;
use crate::progress::Progress;

/// Check that a backup is complete and intact.
#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote; of a series, the latest backup
    backup: PathBuf,
}

pub(super) fn verify(args: &VerifyArgs, json: bool) -> Result<(), ClientError> {
    let latest = backups::latest(&args.backup, "verifying")?;
    let backup = &latest.folder;
    let manifest = &latest.manifest;
    let total = size(manifest.groups.iter().map(|file| file.bytes).sum());
    let mut progress = Progress::new();
    let mut verified = 0;
    for group in 1..=manifest.groups.len() as u64 {
        manifest.verify_group_in(backup, group, |bytes| {
            verified += bytes;
            progress.show(format!("verified {} of {total}", size(verified)));
        })?;
    }
    drop(progress);
    let (mut value, text) = describe(backup.path(), manifest, "an intact backup");
    value["age_seconds"] = json!(latest.age.map(|age| age.as_secs()));
    report(json, &value, &format!("{text}, begun {}", latest.when()))
}
