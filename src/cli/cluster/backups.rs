//! `backups`: lists the backups in a directory or a bucket.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use serde_json::{Value, json};
use weir_cluster::points::{Gap, Inventory, Timeline};
use weir_cluster::{BackupError, BackupState, LatestBackup, ListedBackup, ListedPoint};
use weir_server::exit::Exit;
use weir_server::text::shown_lines;

use super::backup::{folder, quoted};
use crate::client::{ClientError, print_stderr, report};
use crate::format::{count, size, table};

/// List the backups in a directory or a bucket, and in its folders, with the times of their points.
#[derive(Debug, Args)]
pub(super) struct BackupsArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote
    dir: PathBuf,
}

pub(super) fn backups(args: &BackupsArgs, json: bool) -> Result<(), ClientError> {
    let inventory = Inventory::load(&folder(&args.dir)?)?;
    let mut listed = inventory.list_other_folders()?;
    listed.extend(inventory.list());
    if listed.is_empty() {
        return Err(ClientError::Incomplete {
            summary: format!("{} has no backup", args.dir.display()),
            exit: Exit::NotFound,
        });
    }
    let gaps = report_gaps(&inventory.gaps());
    if let [chain] = &listed[..]
        && chain.is_top_level()
        && !chain.points.is_empty()
        && !json
    {
        return list_points(&args.dir, chain);
    }
    let latest = inventory.latest_name().unwrap_or_else(|refusal| {
        print_stderr(format_args!("weir: a restore cannot choose a backup from {refusal}"));
        None
    });
    let mut rows = Vec::new();
    let mut values = Vec::new();
    for backup in &listed {
        let (state, problem) = state(backup);
        let is_latest = Some(backup.name.as_str()) == latest;
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let mark = if is_latest { ", latest" } else { "" };
        let mut state_text = match problem {
            Some(problem) => format!("{state}{mark}: {problem}"),
            None => format!("{state}{mark}"),
        };
        if let (Some(first), Some(last)) = (backup.points.first(), backup.points.last()) {
            let points = count(backup.points.len() as u64, "point");
            state_text.push_str(&format!("; {points} from {} to {}", first.time(), last.time()));
        }
        if backup.is_of_survivors {
            state_text.push_str("; of survivors, so it may lack earlier writes");
        }
        let chain = args.dir.join(backup.folder());
        let describe_point = |point: &ListedPoint| json!({ "completed_at": point.time(), "location": chain.join(point.path()).to_string_lossy() });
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
            "of_survivors": backup.is_of_survivors,
            "points": Vec::from_iter(backup.points.iter().map(describe_point)),
        }));
    }
    let text = table(["BACKUP", "BEGUN", "SIZE", "CLUSTER", "STATE"], &rows);
    report(json, &json!({ "backups": values, "gaps": gaps }), &shown_lines(&text))
}

/// Prints the gaps, and returns them for the JSON output.
pub(super) fn report_gaps(gaps: &[Gap]) -> Value {
    for gap in gaps {
        print_stderr(format_args!("weir: {gap}"));
    }
    gaps.iter().map(Gap::to_string).collect()
}

fn list_points(dir: &Path, chain: &ListedBackup) -> Result<(), ClientError> {
    if let (_, Some(problem)) = state(chain) {
        print_stderr(format_args!(
            "weir: {problem}; `weir cluster verify {}` names the points that this affects",
            quoted(dir)
        ));
    }
    let rows = Vec::from_iter(chain.points.iter().map(|point| [point.path(), point.time()]));
    report(false, &Value::Null, &table(["POINT", "COMPLETE BY"], &rows))
}

fn state(backup: &ListedBackup) -> (&'static str, Option<&str>) {
    match &backup.state {
        BackupState::Complete => ("complete", None),
        BackupState::Unfinished => ("unfinished", None),
        BackupState::Damaged(problem) => ("damaged", Some(problem)),
        BackupState::Unreadable(problem) => ("unreadable", Some(problem)),
    }
}

/// The chosen backup, for the JSON output of a command.
pub(super) fn describe_selected(backup: &LatestBackup) -> Value {
    json!({
        "location": backup.folder.path().to_string_lossy(),
        "cluster": backup.manifest.cluster,
        "begun_at": backup.manifest.begun_at,
        "completed_at": backup.completed_at.map(|time| humantime::format_rfc3339_seconds(time).to_string()),
        "age_seconds": backup.age.map(|age| age.as_secs()),
        "warnings": backup.warnings,
    })
}

/// The backup or the point that an argument refers to: the last one, or the last by the time `at`. If it was chosen from a series,
/// it is announced before the `action`, which may take hours.
pub(super) fn select(
    argument: &Path,
    at: Option<SystemTime>,
    preferred_cluster: Option<&str>,
    action: &str,
) -> Result<LatestBackup, ClientError> {
    select_in(
        &Inventory::open(&folder(argument)?)?,
        argument,
        at,
        preferred_cluster,
        action,
    )
}

/// As [`select`], for a caller that has listed the `argument` already.
pub(super) fn select_in(
    inventory: &Inventory,
    argument: &Path,
    at: Option<SystemTime>,
    preferred_cluster: Option<&str>,
    action: &str,
) -> Result<LatestBackup, ClientError> {
    let latest = inventory
        .find(at, preferred_cluster)
        .map_err(|error| with_hint(inventory, argument, error))?
        .ok_or_else(|| ClientError::Incomplete {
            summary: format!(
                "nothing in {} was complete by that time. `weir cluster backups {}` lists the available times",
                argument.display(),
                quoted(argument)
            ),
            exit: Exit::NotFound,
        })?;
    if latest.folder.path() != argument {
        print_stderr(format_args!("weir: {action} {latest}"));
    }
    for warning in &latest.warnings {
        print_stderr(format_args!("weir: {warning}"));
    }
    Ok(latest)
}

/// What [`select`] gives for the time `since`, and all later backups and points. It prints nothing.
pub(super) fn timeline(
    argument: &Path,
    since: SystemTime,
    preferred_cluster: Option<&str>,
) -> Result<Timeline, ClientError> {
    let inventory = Inventory::open(&folder(argument)?)?;
    let timeline = inventory.timeline(since, preferred_cluster);
    timeline.map_err(|error| with_hint(&inventory, argument, error))
}

/// Points to a backup below a folder that is neither a backup nor a series.
fn with_hint(inventory: &Inventory, argument: &Path, error: BackupError) -> ClientError {
    let others = match error {
        BackupError::Incomplete(_) => inventory.list_other_folders().unwrap_or_default(),
        _ => Vec::new(),
    };
    let error = ClientError::from(error);
    match others.iter().rfind(|backup| backup.state == BackupState::Complete) {
        Some(other) => ClientError::Incomplete {
            summary: format!("{error}, such as {}", argument.join(&other.name).display()),
            exit: error.exit(),
        },
        None => error,
    }
}
