//! `verify`: checks a backup without restoring it.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;
use weir_cluster::{Manifest, Series};

use super::backup::{describe, folder};
use crate::client::ClientError;
use crate::progress::Progress;

/// Check that a backup is complete and intact.
#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote; of a series, the latest backup
    backup: PathBuf,
}

pub(super) fn verify(args: &VerifyArgs, json: bool) -> Result<(), ClientError> {
    let backup = Series(folder(&args.backup)?).latest()?;
    let manifest = Manifest::read_in(&backup)?;
    let total = ByteSize(manifest.groups.iter().map(|file| file.bytes).sum());
    let (mut progress, mut verified) = (Progress::new(), 0);
    for group in 1..=manifest.groups.len() as u64 {
        manifest.verify_group_in(&backup, group, |bytes| {
            verified += bytes;
            progress.show(format!("verified {} of {total}", ByteSize(verified)));
        })?;
    }
    drop(progress);
    describe(backup.path(), &manifest, "an intact backup", json)
}
