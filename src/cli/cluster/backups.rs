//! `backups`: lists the backups in a directory or a bucket.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use weir_cluster::{BackupState, LatestBackup, ListedBackup, Series};
use weir_server::exit::Exit;
use weir_server::text::shown_lines;

use super::backup::folder;
use crate::client::{ClientError, print_stderr, report};
use crate::format::{size, table};

/// List the backups in a directory or a bucket.
#[derive(Debug, Args)]
pub(super) struct BackupsArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote
    dir: PathBuf,
}

pub(super) fn backups(args: &BackupsArgs, json: bool) -> Result<(), ClientError> {
    let listed = Series(folder(&args.dir)?).list()?;
    if listed.is_empty() {
        return Err(ClientError::Incomplete {
            summary: format!("{} has no backup", args.dir.display()),
            exit: Exit::NotFound,
        });
    }
    let latest = listed
        .iter()
        .rposition(|backup| backup.state != BackupState::Unfinished);
    let (mut rows, mut values) = (Vec::new(), Vec::new());
    for (index, backup) in listed.iter().enumerate() {
        let ((state, problem), is_latest) = (state(backup), Some(index) == latest);
        let known = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let mark = if is_latest { ", latest" } else { "" };
        rows.push([
            backup.name.clone(),
            known(&backup.begun_at),
            size(backup.bytes),
            known(&backup.cluster),
            problem.map_or_else(
                || format!("{state}{mark}"),
                |problem| format!("{state}{mark}: {problem}"),
            ),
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
    let latest = series.find_latest()?;
    if latest.folder.path() != series.0.path() {
        print_stderr(format_args!("weir: {action} {latest}"));
    }
    for warning in &latest.warnings {
        print_stderr(format_args!("weir: {warning}"));
    }
    Ok(latest)
}
