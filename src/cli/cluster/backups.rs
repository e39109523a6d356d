//! `backups`: lists the backups in a directory or a bucket.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use serde_json::{Value, json};
use weir_cluster::points::{CLOCK_TOLERANCE, Gap};
use weir_cluster::{BackupError, BackupState, LatestBackup, ListedBackup, ListedPoint, Series};
use weir_protocol::Timestamp;
use weir_server::config;
use weir_server::exit::Exit;
use weir_server::text::shown_lines;

use super::backup::folder;
use crate::client::{ClientError, print_stderr, report};
use crate::format::{count, size, table};

/// The name under which a series lists a backup in its own folder.
pub(super) const MANIFEST: &str = "backup.json";

/// List the backups in a directory or a bucket, and in its folders, with the times of their points.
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
    let gaps = report_gaps(&series.gaps()?);
    if let [chain] = &listed[..]
        && chain.name == MANIFEST
        && !chain.points.is_empty()
        && !json
    {
        return list_points(chain);
    }
    let mut rows = Vec::new();
    let mut values = Vec::new();
    for (index, backup) in listed.iter().enumerate() {
        let (state, problem) = state(backup);
        let is_latest = Some(index) == latest;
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
        let chain = args.dir.join(backup.name.trim_end_matches(MANIFEST));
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

fn list_points(chain: &ListedBackup) -> Result<(), ClientError> {
    if let (_, Some(problem)) = state(chain) {
        print_stderr(format_args!(
            "weir: {problem}; `weir cluster verify` names the points that this affects"
        ));
    }
    let rows = Vec::from_iter(chain.points.iter().map(|point| [point.path(), point.time()]));
    report(false, &Value::Null, &table(["POINT", "COMPLETE BY"], &rows))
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

/// Parses the argument of `--at`.
pub(super) fn time(text: &str) -> Result<SystemTime, String> {
    let time = match text.strip_suffix("ago") {
        Some(duration) => SystemTime::now().checked_sub(config::duration(duration.trim())?),
        None => Timestamp::parse_rfc3339(text).map(|time| UNIX_EPOCH + Duration::from_millis(time.as_millis())),
    };
    let advice =
        "give a time with seconds and a zone, as 2026-12-24T14:05:00Z or 2026-12-24T15:05:00+01:00, or '10m ago'";
    let time = time.ok_or(advice)?;
    let now = SystemTime::now();
    if time > now + CLOCK_TOLERANCE {
        return Err(format!(
            "it is in the future; the time is {}",
            humantime::format_rfc3339_seconds(now)
        ));
    }
    Ok(time)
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
    let series = Series(folder(argument)?);
    let latest = series
        .find(at, preferred_cluster)
        .map_err(|error| with_hint(&series, error))?
        .ok_or_else(|| ClientError::Incomplete {
            summary: format!(
                "nothing in {} was complete by that time. `weir cluster backups` shows the times",
                argument.display()
            ),
            exit: Exit::NotFound,
        })?;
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
