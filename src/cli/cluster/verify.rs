//! `verify`: checks a backup without restoring it.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::Args;
use serde_json::{Value, json};
use weir_bucket::Folder;
use weir_cluster::points::{Inventory, VerifiedPoints, chain_of_file, verify_points};
use weir_cluster::{BackupError, LatestBackup, ListedPoint};

use super::backup::{describe, folder, quoted};
use super::backups;
use crate::client::{ClientError, print_stderr, report};
use crate::format::{count, size};
use crate::progress::ProgressLine;

/// Check that a backup is complete and intact.
#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote; for a series, the latest backup is the
    /// default
    backup: PathBuf,
    /// Select the last point that was complete by this time, such as 2026-12-24T14:05:00Z or '10m ago'; its full copy
    /// and all points of that copy are checked
    #[arg(long, value_name = "TIME", value_parser = crate::time::parse_past)]
    at: Option<SystemTime>,
}

pub(super) fn verify(args: &VerifyArgs, json: bool) -> Result<(), ClientError> {
    let inventory = Inventory::open(&folder(&args.backup)?)?;
    let latest = match backups::select_in(&inventory, &args.backup, args.at, None, "verifying") {
        // A point's own file is damaged, which says nothing about the other points.
        Err(ClientError::Backup(BackupError::Damaged { path, what })) => {
            let damage = BackupError::Damaged {
                path: path.clone(),
                what,
            };
            let points = check_points(&folder(&path)?)?.ok_or(damage)?;
            return report_points(&points, json!({}), "", json);
        }
        latest => latest?,
    };
    for (name, problem) in inventory.damaged_except(&latest) {
        let path = args.backup.join(name);
        print_stderr(format_args!("weir: verify {} too: {problem}", path.display()));
    }
    let gaps = inventory.gaps();
    verify_selected(&latest, backups::report_gaps(&gaps), json)?;
    match gaps.iter().find(|gap| gap.affects(args.at, &latest)) {
        Some(gap) => Err(ClientError::Unhealthy(gap.to_string())),
        None => Ok(()),
    }
}

fn verify_selected(latest: &LatestBackup, gaps: Value, json: bool) -> Result<(), ClientError> {
    let backup = &latest.folder;
    let manifest = &latest.manifest;
    if let Some(points) = check_points(backup)? {
        let (mut value, _) = describe(backup.path(), manifest, "a point");
        value["age_seconds"] = json!(latest.age.map(|age| age.as_secs()));
        value["gaps"] = gaps;
        return report_points(
            &points,
            value,
            &format!("; the selected point was begun {}", latest.when()),
            json,
        );
    }
    let total = size(manifest.groups.iter().map(|file| file.bytes).sum());
    let mut progress = ProgressLine::new();
    let mut verified = 0;
    for group in 1..=manifest.groups.len() as u64 {
        manifest.verify_group(backup, group, |bytes| {
            verified += bytes;
            progress.show(format!("verified {} of {total}", size(verified)));
        })?;
    }
    drop(progress);
    let (mut value, text) = describe(backup.path(), manifest, "an intact backup");
    value["age_seconds"] = json!(latest.age.map(|age| age.as_secs()));
    value["gaps"] = gaps;
    report(json, &value, &format!("{text}, begun {}", latest.when()))
}

fn check_points(location: &Folder) -> Result<Option<VerifiedPoints>, ClientError> {
    let mut progress = ProgressLine::new();
    let mut verified = 0;
    Ok(verify_points(location, |bytes| {
        verified += bytes;
        progress.show(format!("verified {}", size(verified)));
    })?)
}

fn report_points(verified: &VerifiedPoints, mut value: Value, detail: &str, json: bool) -> Result<(), ClientError> {
    let chain = verified.chain.display();
    let describe_point = |(point, is_whole): &(ListedPoint, bool)| {
        let location = verified.chain.join(point.path());
        json!({ "completed_at": point.time(), "location": location.to_string_lossy(), "intact": is_whole })
    };
    let damaged = Vec::from_iter(
        verified
            .damaged
            .iter()
            .map(|(path, what)| format!("{}: {what}", path.display())),
    );
    value["points"] = verified.points.iter().map(describe_point).collect();
    value["damaged_files"] = json!(damaged);
    value["missing_points"] = json!(verified.missing);
    let total = count((verified.points.len() + verified.missing.len()) as u64, "point");
    if damaged.is_empty() && verified.missing.is_empty() {
        let text = format!("{chain} has {total} in {}, all intact{detail}", size(verified.bytes));
        return report(json, &value, &text);
    }
    let mut lines = damaged;
    for numbers in verified.missing.chunk_by(|one, next| one + 1 == *next) {
        lines.push(match numbers {
            [first, .., last] => format!("points {first} to {last} cannot be restored: their files are missing"),
            _ => format!("point {} cannot be restored: its file is missing", numbers[0]),
        });
    }
    let name = |point: &ListedPoint| format!("{} ({})", point.number, point.time());
    for run in verified.points.chunk_by(|(_, one), (_, next)| one == next) {
        match run {
            [(first, false), .., (last, _)] => {
                lines.push(format!("points {} to {} cannot be restored", name(first), name(last)))
            }
            [(point, false)] => lines.push(format!("point {} cannot be restored", name(point))),
            _ => {}
        }
    }
    // The damage matters more than a closed stdout.
    let _ = report(json, &value, &lines.join("\n"));
    let lost = verified.points.iter().filter(|(_, is_whole)| !is_whole).count() + verified.missing.len();
    let advice = match verified.points.last() {
        Some((_, false)) if verified.is_ended => {
            ". The backup job will make a new full copy instead of building on these points"
        }
        Some((_, false)) => {
            ". Later points may need the same files, so run `weir cluster backup SERIES --keep N` to make a \
             new full copy"
        }
        _ => "",
    };
    Err(ClientError::Unhealthy(format!(
        "{chain} is damaged: {lost} of {total} cannot be restored{advice}"
    )))
}

/// Only `verify` tells a job that its points build on a damaged pack.
pub(super) fn advise(error: &ClientError) {
    if let ClientError::Backup(BackupError::Damaged { path, .. }) = error
        && let Some(chain) = chain_of_file(path)
    {
        print_stderr(format_args!(
            "weir: run `weir cluster verify {}`, so that later points do not build on this damage",
            quoted(chain)
        ));
    }
}
