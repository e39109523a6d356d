//! `backups`: lists the backups in a directory or a bucket.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use weir_cluster::{BackupError, BackupState, LatestBackup, ListedBackup, Series};
use weir_server::exit::Exit;
use weir_server::text::shown_lines;

use super::backup::folder;
use crate::client::{ClientError, print_stderr, report};
use crate::format::{size, table};

/// The name under which a series lists a backup in its own folder.
const MANIFEST: &str = "backup.json";

/// List the backups in a directory or a bucket, and in its folders.
#[derive(Debug, Args)]
pub(super) struct BackupsArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote
    dir: PathBuf,
}

pub(super) fn backups(args: &BackupsArgs, json: bool) -> Result<(), ClientError> {
    let series = Series(folder(&args.dir)?);
    let in_series = series.list()?;
    let mut listed = in_other_folders(&series, &in_series)?;
    let latest = in_series
        .iter()
        .rposition(|backup| backup.state != BackupState::Unfinished);
    let latest = latest.map(|index| listed.len() + index);
    listed.extend(in_series);
    if listed.is_empty() {
        return Err(ClientError::Incomplete {
            summary: format!("{} has no backup", args.dir.display()),
            exit: Exit::NotFound,
        });
    }
    let mut rows = Vec::new();
    let mut values = Vec::new();
    for (index, backup) in listed.iter().enumerate() {
        let (state, problem) = state(backup);
        let is_latest = Some(index) == latest;
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let mark = if is_latest { ", latest" } else { "" };
        let state_text = match problem {
            Some(problem) => format!("{state}{mark}: {problem}"),
            None => format!("{state}{mark}"),
        };
        rows.push([
            backup.name.clone(),
            or_dash(&backup.begun_at),
            size(backup.bytes),
            or_dash(&backup.cluster),
            state_text,
        ]);
        values.push(json!({
            "name": backup.name,
            "location": args.dir.join(&backup.name).to_string_lossy(),
            "begun_at": backup.begun_at,
            "bytes": backup.bytes,
            "cluster": backup.cluster,
            "state": state,
            "problem": problem,
            "latest": is_latest,
        }));
    }
    let text = table(["BACKUP", "BEGUN", "SIZE", "CLUSTER", "STATE"], &rows);
    report(json, &json!({ "backups": values }), &shown_lines(&text))
}

/// The backups in the subfolders of a series, except for the folders `in_series`. Their names are relative to the series.
fn in_other_folders(series: &Series, in_series: &[ListedBackup]) -> Result<Vec<ListedBackup>, BackupError> {
    let failed = |source| BackupError::File {
        path: series.0.path().to_owned(),
        source,
    };
    let mut listed = Vec::new();
    for entry in series.0.entries().map_err(failed)? {
        if entry.bytes.is_some() || in_series.iter().any(|backup| backup.name == entry.name) {
            continue;
        }
        let mut backups = match Series(series.0.join(&entry.name).map_err(failed)?).list() {
            // Such as `lost+found`.
            Err(BackupError::File { source, .. }) if source.kind() == io::ErrorKind::PermissionDenied => continue,
            backups => backups?,
        };
        let is_only = backups.len() == 1;
        for backup in &mut backups {
            backup.name = if is_only && backup.name == MANIFEST {
                entry.name.clone()
            } else {
                format!("{}/{}", entry.name, backup.name)
            };
        }
        listed.append(&mut backups);
    }
    Ok(listed)
}

fn state(backup: &ListedBackup) -> (&'static str, Option<&str>) {
    match &backup.state {
        BackupState::Complete => ("complete", None),
        BackupState::Unfinished => ("unfinished", None),
        BackupState::Damaged(problem) => ("damaged", Some(problem)),
        BackupState::Unreadable(problem) => ("unreadable", Some(problem)),
        _ => ("unknown", None),
    }
}

/// The backup that an argument refers to. If it was chosen from a series, it is announced before the `action`, which
/// may take hours.
pub(super) fn latest(argument: &Path, action: &str) -> Result<LatestBackup, ClientError> {
    let series = Series(folder(argument)?);
    let latest = series.find_latest().map_err(|error| with_hint(&series, error))?;
    if latest.folder.path() != series.0.path() {
        print_stderr(format_args!("weir: {action} {latest}"));
    }
    for warning in &latest.warnings {
        print_stderr(format_args!("weir: {warning}"));
    }
    Ok(latest)
}

/// Points to a backup below a folder that is neither a backup nor a series.
fn with_hint(series: &Series, error: BackupError) -> ClientError {
    let others = match error {
        BackupError::Incomplete(_) => in_other_folders(series, &[]).unwrap_or_default(),
        _ => Vec::new(),
    };
    let error = ClientError::from(error);
    match others.iter().rfind(|backup| backup.state == BackupState::Complete) {
        Some(other) => ClientError::Incomplete {
            summary: format!("{error}, such as {}", series.0.path().join(&other.name).display()),
            exit: error.exit(),
        },
        None => error,
    }
}
