//! `verify`: checks a backup without restoring it.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;
use weir_cluster::Manifest;

use super::backup::describe;
use crate::client::ClientError;
use crate::progress::Progress;

/// Check that a backup is complete and intact.
#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// The directory that `weir cluster backup` wrote
    backup: PathBuf,
}

pub(super) fn verify(args: &VerifyArgs, json: bool) -> Result<(), ClientError> {
    let manifest = Manifest::read(&args.backup)?;
    let total = ByteSize(manifest.groups.iter().map(|file| file.bytes).sum());
    let (mut progress, mut verified) = (Progress::new(), 0);
    for group in 1..=manifest.groups.len() as u64 {
        manifest.verify_group(&args.backup, group, |bytes| {
            verified += bytes;
            progress.show(format!("verified {} of {total}", ByteSize(verified)));
        })?;
    }
    drop(progress);
    describe(&args.backup, &manifest, "an intact backup", json)
}
