//! `restore-streams`: brings streams of a backup back into the running cluster.
//!
//! | file | contents |
//! |---|---|
//! | `batch` | cuts a stream's messages into requests |
//! | `compare` | compares a stream that exists with the backup's |
//! | `mark` | marks an unfinished stream for the next run |
//! | `transfer` | creates one stream, or finishes one that an interrupted run has begun |
//!
//! A stream is created with its first messages, and every further append has preconditions. So the command can be repeated, or
//! run twice at once.

mod batch;
mod compare;
mod mark;
mod transfer;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{ArgGroup, Args};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use weir_cluster::LatestBackup;
use weir_cluster::points::{BackedUpStream, Extractor};
use weir_protocol::StreamName;
use weir_server::config;
use weir_server::exit::Exit;
use weir_server::text::shown_lines;

use super::api::{self, Status};
use super::{backups, point, tier_repair};
use crate::client::{
    Client, ClientError, Prefix, StreamArg, existing_stream, print_stderr, refuse_mistake, report, stream_prefix,
};
use crate::format::{count, size};
use crate::progress::Progress;
use mark::{is_mark, mark_name};
use transfer::{Outcome, Target, Transfer};

/// How many streams are worked on at a time.
const JOBS: usize = 16;

/// Bring streams of a backup back into the running cluster.
///
/// Creates the streams that are missing, with their messages, content type, lifetime, limits and closed state. Lists those that
/// exist but differ, and never changes them. After an interruption, run the same command again.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("streams").required(true)),
    override_usage = "weir cluster restore-streams [OPTIONS] <BACKUP> <NAME>\n       weir cluster restore-streams [OPTIONS] <BACKUP> --prefix <PREFIX>"
)]
pub(super) struct RestoreStreamsArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote
    backup: PathBuf,
    /// The stream to bring back
    #[arg(group = "streams", value_parser = existing_stream)]
    name: Option<StreamArg>,
    /// Bring back all streams whose names begin with this
    #[arg(long, group = "streams", value_parser = stream_prefix)]
    prefix: Option<Prefix>,
    /// Another name for the stream, or a prefix in the place of --prefix
    #[arg(long, value_name = "NAME", value_parser = stream_prefix)]
    to: Option<Prefix>,
    /// Take the last point that was complete by this time, such as 2026-12-24T14:05:00Z; a series of points needs it, except with --dry-run, which also takes '10m ago'
    #[arg(long, value_name = "TIME", value_parser = At::parse)]
    at: Option<At>,
    /// Only show what would be created, and what differs
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Clone)]
struct At {
    is_relative: bool,
    time: SystemTime,
}

impl At {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            is_relative: text.ends_with("ago"),
            time: backups::time(text)?,
        })
    }
}

impl RestoreStreamsArgs {
    /// Whether the same arguments choose the same point at any later time.
    fn is_fixed(&self, backup: &LatestBackup) -> bool {
        let is_exact = backup.folder.path() == self.backup;
        // A point's own time may be ahead of this machine's clock.
        let is_past = |at: &At| at.time <= SystemTime::now() || Some(at.time) == backup.completed_at;
        self.at.as_ref().is_some_and(|at| !at.is_relative && is_past(at)) || is_exact
    }

    /// The name or the prefix.
    fn from(&self) -> &str {
        match (&self.name, &self.prefix) {
            (Some(name), _) => name.as_str(),
            (None, prefix) => prefix.as_ref().map_or("", |prefix| &prefix.value),
        }
    }

    fn selects(&self, name: &str) -> bool {
        match self.name {
            Some(_) => name == self.from(),
            None => name.starts_with(self.from()),
        }
    }

    fn target(&self, name: &StreamName) -> Result<StreamName, ClientError> {
        let (Some(to), Some(rest)) = (&self.to, name.as_str().strip_prefix(self.from())) else {
            return Ok(name.clone());
        };
        let target = format!("{}{rest}", to.value);
        StreamName::new(&target)
            .map_err(|error| ClientError::Argument(format!("--to gives the name {target:?}: {error}")))
    }

    fn refuse_mistaken_target(&self) -> Result<(), ClientError> {
        let Some(to) = &self.to else { return Ok(()) };
        let lacks_slash = self.from().ends_with('/') && !to.value.is_empty() && !to.value.ends_with('/');
        let advice = match &to.advice {
            Some(advice) => advice,
            None if lacks_slash => "end it with a slash, as --prefix does",
            None => return Ok(()),
        };
        Err(ClientError::Argument(format!("--to is '{}': {advice}", to.value)))
    }

    /// A URL could name another server than `--admin-url` does.
    fn refuse_urls(&self) -> Result<(), ClientError> {
        let mut servers = self.prefix.iter().chain(&self.to).map(|prefix| &prefix.server);
        if self.name.iter().any(|name| name.server.is_some()) || servers.any(Option::is_some) {
            let advice = "give names without a server: the cluster is the one at --admin-url";
            return Err(ClientError::Argument(advice.to_owned()));
        }
        Ok(())
    }
}

pub(super) async fn restore_streams(client: &Client, args: &RestoreStreamsArgs, json: bool) -> Result<(), ClientError> {
    args.refuse_urls()?;
    args.refuse_mistaken_target()?;
    let (_, status): (_, Status) = api::get(client, "/v1/cluster").await?;
    point::require_points(&status)?;
    let max_body_bytes = max_body_bytes(client).await?;
    let backup = backups::select(
        &args.backup,
        args.at.as_ref().map(|at| at.time),
        Some(&status.cluster),
        "reading",
    )?;
    if backup.manifest.cluster != status.cluster {
        print_stderr(format_args!(
            "weir: the backup is of another cluster than {}",
            status.cluster
        ));
    }
    let extractor = Extractor::open(&backup.folder)?;
    let mut streams = extractor.select(|name| args.selects(name) || is_mark(name))?;
    let marks = streams.extract_if(.., |found| is_mark(found.stream.name().as_str()));
    let marks = BTreeSet::from_iter(marks.map(|mark| mark.stream.name().as_str().to_owned()));
    if streams.is_empty() {
        args.prefix.iter().try_for_each(refuse_mistake)?;
        return Err(ClientError::Incomplete {
            summary: format!("{backup} has no such stream. Give --at a time before it was deleted"),
            exit: Exit::NotFound,
        });
    }
    // After an interruption, the same command would take a point from after the delete, and find nothing missing.
    if !args.dry_run && !args.is_fixed(&backup) {
        return Err(ClientError::Argument(format!(
            "give --at a date in the past, so that the command can be repeated. For this point, which has {}, it is --at {}",
            count(streams.len() as u64, "such stream"),
            time_of(&backup)
        )));
    }
    let lost_streams = match status.tier {
        Some(_) => tier_repair::recorded_losses(client).await.ok(),
        None => Some(BTreeSet::new()),
    };
    let target = Target {
        client,
        max_body_bytes,
        dry_run: args.dry_run,
        lost_streams: lost_streams.as_ref(),
    };
    let mut transfers = Vec::new();
    for source in &streams {
        transfers.push(Transfer::new(target, source, args.target(source.stream.name())?));
    }
    let result = run(&extractor, &mut transfers).await;
    let summary = summarize(&backup, &transfers, args.dry_run, json);
    result.and(report_unfinished(&streams, &marks)).and(summary)
}

/// Fails if the backup has a stream with its mark. That is brought back all the same, as an application may have gone on with it.
fn report_unfinished(streams: &[BackedUpStream], marks: &BTreeSet<String>) -> Result<(), ClientError> {
    // Groups are copied one after the other, so a stream may also lack its mark.
    if !marks.is_empty() {
        print_stderr(
            "weir: an earlier restore-streams was unfinished at this point, which may have only part of its streams",
        );
    }
    let names = streams.iter().map(|source| source.stream.name());
    let unfinished = Vec::from_iter(names.filter(|name| marks.contains(&mark_name(name))));
    if unfinished.is_empty() {
        return Ok(());
    }
    for name in &unfinished {
        print_stderr(format_args!("weir: {name} was unfinished"));
    }
    Err(ClientError::Incomplete {
        summary: format!(
            "{} may lack messages: a run had begun to bring them back, and this point is from after that. To get all, give --at \
             a time before they were first deleted, and --to",
            count(unfinished.len() as u64, "stream")
        ),
        exit: Exit::Failed,
    })
}

/// The value of `--at` that chooses a backup.
fn time_of(backup: &LatestBackup) -> String {
    match backup.completed_at {
        Some(time) if backup.is_point => humantime::format_rfc3339_seconds(time).to_string(),
        Some(time) => humantime::format_rfc3339_millis(time + Duration::from_millis(1)).to_string(),
        None => backup.manifest.begun_at.clone(),
    }
}

/// The node's limit, by which the messages are cut into requests.
async fn max_body_bytes(client: &Client) -> Result<usize, ClientError> {
    let (node, _): (Value, Value) = api::get(client, "/v1/node").await?;
    let bytes = node["settings"]["max_body_bytes"]
        .as_str()
        .and_then(|text| config::bytes(text).ok());
    Ok(bytes
        .and_then(|bytes| usize::try_from(bytes).ok())
        .unwrap_or(usize::MAX))
}

/// Looks at all streams, downloads those whose bytes are needed, and then writes or compares them.
async fn run(extractor: &Extractor, transfers: &mut [Transfer<'_>]) -> Result<(), ClientError> {
    let mut progress = Progress::new();
    each(transfers, &mut progress, "looked at", async |transfer| {
        transfer.examine().await
    })
    .await?;
    let needed = || {
        transfers
            .iter()
            .filter(|transfer| transfer.outcome.is_none())
            .map(|transfer| transfer.source)
    };
    let total = size(needed().map(readable_bytes).sum());
    let mut downloaded = 0;
    let spool = extractor.download(needed(), |bytes| {
        downloaded += bytes;
        progress.show(format!("downloaded {} of {total}", size(downloaded)));
    })?;
    each(transfers, &mut progress, "finished", async |transfer| {
        transfer.finish(&spool).await
    })
    .await
}

async fn each<'a>(
    transfers: &mut [Transfer<'a>],
    progress: &mut Progress,
    verb: &str,
    step: impl AsyncFn(&mut Transfer<'a>) -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    let total = count(transfers.len() as u64, "stream");
    let mut steps = stream::iter(transfers)
        .map(|transfer| step(transfer))
        .buffer_unordered(JOBS);
    let mut done = 0;
    while let Some(result) = steps.next().await {
        result?;
        done += 1;
        progress.show(format!("{verb} {done} of {total}"));
    }
    Ok(())
}

fn readable_bytes(source: &BackedUpStream) -> u64 {
    let readable = source.stream.readable();
    readable.end - readable.start
}

/// Prints a line for each stream that needs attention, and the totals. Fails if the cluster still lacks any of the backup's data.
fn summarize(backup: &LatestBackup, transfers: &[Transfer<'_>], dry_run: bool, json: bool) -> Result<(), ClientError> {
    let mut lines = Vec::new();
    let mut values = Vec::new();
    let mut totals = Outcome::KINDS.map(|kind| (kind, 0_u64));
    let mut created_bytes = 0;
    for transfer in transfers {
        let Some(outcome) = &transfer.outcome else { continue };
        let bytes = readable_bytes(transfer.source);
        let offset_shift = transfer.source.stream.readable().start;
        let name = &transfer.name;
        match outcome {
            Outcome::Created if offset_shift > 0 => {
                lines.push(format!(
                    "{name}: it was trimmed, so its offsets are {offset_shift} lower than they were"
                ));
            }
            Outcome::Created if dry_run => lines.push(format!("{name}: missing, {}", size(bytes))),
            _ => lines.extend(outcome.reason().map(|reason| format!("{name}: {reason}"))),
        }
        if *outcome == Outcome::Created {
            created_bytes += bytes;
        }
        for (_, total) in totals.iter_mut().filter(|(kind, _)| *kind == outcome.kind()) {
            *total += 1;
        }
        values.push(json!({
            "stream": name.as_str(), "source": transfer.source.stream.name().as_str(), "result": outcome.kind(),
            "reason": outcome.reason(), "bytes": bytes, "offset_shift": offset_shift,
        }));
    }
    let [(_, created), others @ ..] = totals;
    let verb = if dry_run { "would create" } else { "created" };
    let mut summary = format!("{verb} {} with {}", count(created, "stream"), size(created_bytes));
    for (kind, total) in others.into_iter().filter(|(_, total)| *total > 0) {
        summary.push_str(&format!(", {total} {kind}"));
    }
    lines.push(format!("{summary}; from {backup}"));
    if dry_run {
        lines.push(format!("--at {} chooses the same point later", time_of(backup)));
    }
    if transfers
        .iter()
        .all(|transfer| matches!(transfer.outcome, Some(Outcome::Unchanged | Outcome::Grown(_))))
    {
        lines.push("streams that were deleted before this point need an earlier --at".to_owned());
    }
    let mut value = json!({ "backup": backups::describe_selected(backup), "dry_run": dry_run, "streams": values });
    for (kind, total) in totals {
        value[kind] = json!(total);
    }
    let printed = report(json, &value, &shown_lines(&lines.join("\n")));
    let outcomes = || transfers.iter().filter_map(|transfer| transfer.outcome.as_ref());
    let Some(exit) = outcomes().find_map(Outcome::exit) else {
        return printed;
    };
    let lacking = outcomes().filter(|outcome| outcome.exit().is_some()).count();
    let advice = if outcomes().any(|outcome| matches!(outcome, Outcome::Different(_))) {
        format!(". With --to and --at {}, they get other names", time_of(backup))
    } else {
        String::new()
    };
    Err(ClientError::Incomplete {
        summary: format!(
            "{lacking} of {} cannot be brought back{advice}",
            count(transfers.len() as u64, "stream")
        ),
        exit,
    })
}
