//! `backup`: copies a running cluster's data to a directory or a bucket.

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};
use weir_bucket::Folder;
use weir_cluster::{BackupTarget, BackupToken, GroupFile, Manifest, Series};
use weir_server::data_dir::create_files_private;
use weir_server::exit::Exit;

use crate::client::{Client, ClientError, print_stderr, report};

use super::api::{self, Status};
use super::download::Download;
use super::sources::Sources;
use super::{split, survivors};
use crate::format::{count, size};
use crate::progress::Progress;

/// Groups that are split during a backup are copied again: the limit on passes, and the pause between two.
const MAX_PASSES: u32 = 20;
const SPLIT_PAUSE: std::time::Duration = std::time::Duration::from_millis(500);

const SURVIVORS_ADVICE: &str =
    "if a majority is lost, `weir cluster backup --survivors` copies what the other nodes have";

/// Back up the running cluster to a directory or a bucket.
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// A directory on this machine, or s3://bucket/path; must be new or empty
    dir: PathBuf,
    /// Write to a new folder in DIR, and keep this cluster's last N backups there
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Copy what the nodes that respond have, without a majority; may lack writes and groups
    #[arg(long, conflicts_with = "keep")]
    survivors: bool,
    /// Where replicas conflict, copy this node's
    #[arg(long, value_name = "NODE", requires = "survivors")]
    prefer: Option<u64>,
}

/// A directory or a bucket, as an argument names it.
pub(super) fn folder(argument: &Path) -> Result<Folder, ClientError> {
    Folder::parse(argument).map_err(|error| ClientError::Argument(error.to_string()))
}

pub(super) async fn backup(client: &Client, args: &BackupArgs, json: bool) -> Result<(), ClientError> {
    let given = folder(&args.dir)?;
    let now = SystemTime::now();
    let (_, status): (_, Status) = api::get(client, "/v1/cluster").await?;
    let older = || ClientError::OlderServer(client.url().to_owned());
    let factor = status.replication_factor.ok_or_else(older)?;
    let mut manifest = Manifest {
        cluster: status.cluster.clone(),
        begun_at: humantime::format_rfc3339_seconds(now).to_string(),
        replication_factor: factor,
        groups: Vec::new(),
        tokens: Vec::new(),
    };
    create_files_private();
    if args.survivors {
        return survivors::backup(client, &status, given, manifest, args.prefer, json).await;
    }
    let (_, mut groups) = api::groups(client).await?;
    let series = Series(given);
    let (name, target) = match args.keep {
        Some(_) => series.begin(&status.cluster, now)?,
        None => (String::new(), BackupTarget::begin(series.0.clone())?),
    };
    let target = target.with_auth(status.requires_auth);
    let mut sources = Sources::new(client, status.answered_by, &status.nodes).with_long_retries();
    let written = async {
        for pass in 1.. {
            for group in &groups {
                let has_child = groups.iter().any(|child| child.parent == Some(group.id));
                if !target.is_outdated(group.id, group.slots, has_child) {
                    continue;
                }
                let has_replica = |node| group.replicas.iter().any(|replica| replica.node == node);
                let copy = async |client: &Client, progress: &mut Progress| {
                    let before: u64 = manifest.groups.iter().map(|file| file.bytes).sum();
                    let show = |bytes| {
                        progress.show(format!(
                            "copying group {} of {}, {} so far",
                            group.id,
                            groups.len(),
                            size(before + bytes)
                        ))
                    };
                    let download = Download::begin(client, group.id).await?;
                    copy_group(download, &target, &manifest.cluster, group.id, show).await
                };
                let file = split::retry_during_split(client, Some(group.id), async || {
                    sources.try_nodes(has_replica, &copy).await
                })
                .await?;
                match manifest.groups.get_mut(group.id as usize - 1) {
                    Some(outdated) => *outdated = file,
                    None => manifest.groups.push(file),
                }
            }
            if target.is_whole() || pass == MAX_PASSES {
                break;
            }
            tokio::time::sleep(SPLIT_PAUSE).await;
            let (_, current) = sources
                .try_nodes(|_| true, async |client, _| api::groups(client).await)
                .await?;
            groups = current;
        }
        manifest.tokens = sources
            .try_nodes(|_| true, async |client, _| tokens(client).await)
            .await?;
        Ok(target.finish(&manifest)?)
    };
    if let Err(error) = written.await {
        target.abandon();
        return Err(with_advice(client, error).await);
    }
    let recorded = sources
        .try_nodes(|_| true, async |client, _| record(client).await)
        .await;
    drop(sources);
    if let Err(error) = recorded {
        print_stderr(format_args!(
            "weir: the backup is complete, but the cluster's metrics do not show it: {error}"
        ));
    }
    let (value, text) = describe(target.folder().path(), &manifest, "a backup");
    let reported = report(json, &value, &text);
    // A closed stdout ends the command with code 0, so it must not skip this.
    if let Some(keep) = args.keep {
        let pruned = series
            .prune(&name, keep.get())
            .map_err(|error| ClientError::Incomplete {
                summary: format!("the backup is written, but older ones were not removed: {error}"),
                exit: Exit::Failed,
            })?;
        for removed in pruned {
            print_stderr(format_args!("weir: removed {removed}"));
        }
    }
    reported
}

/// Names `--survivors` in an error that a lost majority may have caused.
async fn with_advice(client: &Client, error: ClientError) -> ClientError {
    if !error.is_transient() && error.exit() != Exit::NotFound {
        return error;
    }
    let Ok((_, status)) = api::get::<Status>(client, "/v1/cluster").await else {
        return error;
    };
    let has_leaders = status.meta_leader.is_some() && status.groups_without_leader.is_empty();
    if has_leaders && !status.problems.iter().any(api::Problem::has_left_history) {
        return error;
    }
    match error {
        ClientError::ErrorResponse { .. } => error.and(SURVIVORS_ADVICE),
        _ => ClientError::Incomplete {
            summary: format!("{error}; {SURVIVORS_ADVICE}"),
            exit: error.exit(),
        },
    }
}

/// What a backup holds, as JSON and as text.
pub(super) fn describe(dir: &Path, manifest: &Manifest, what: &str) -> (Value, String) {
    let bytes: u64 = manifest.groups.iter().map(|group| group.bytes).sum();
    let tokens = match manifest.tokens.len() {
        0 => String::new(),
        tokens => format!(", with {}", count(tokens as u64, "token")),
    };
    let text = format!(
        "{} has {what} of cluster {}, {} in {}{tokens}",
        dir.display(),
        manifest.cluster,
        size(bytes),
        count(manifest.groups.len() as u64, "group")
    );
    let mut value = json!(manifest);
    if let Some(fields) = value.as_object_mut() {
        // Do not print the tokens' hashes.
        fields.remove("tokens");
        fields.insert("location".to_owned(), json!(dir.to_string_lossy()));
    }
    (value, text)
}

async fn tokens(client: &Client) -> Result<Vec<BackupToken>, ClientError> {
    match api::get(client, "/v1/cluster/backup").await {
        Ok((_, Tokens { tokens })) => Ok(tokens),
        // A server without authentication, or an older one.
        Err(error) if error.exit() == Exit::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Records the backup in the cluster. Older servers do not support this.
async fn record(client: &Client) -> Result<(), ClientError> {
    match api::post(client, "/v1/cluster/backup/complete", &json!({})).await {
        Err(error) if matches!(error.exit(), Exit::NotFound | Exit::Conflict) => Ok(()),
        result => result.map(drop),
    }
}

/// `/v1/cluster/backup`.
#[derive(Deserialize)]
struct Tokens {
    tokens: Vec<BackupToken>,
}

/// Downloads a group's file, and verifies it.
pub(super) async fn copy_group(
    mut download: Download<'_>,
    target: &BackupTarget,
    cluster: &str,
    group: u64,
    mut progress: impl FnMut(u64),
) -> Result<GroupFile, ClientError> {
    let copied = async {
        loop {
            let mut file = target.create_group(group)?;
            let mut bytes = 0;
            let error = loop {
                match download.next().await {
                    Ok(Some(piece)) => {
                        file.write_all(&piece).map_err(|cause| target.failed(cause))?;
                        bytes += piece.len() as u64;
                        progress(bytes);
                    }
                    Ok(None) => return Ok::<_, ClientError>(file),
                    Err(error) => break error,
                }
            };
            download.begin_again_after(error).await?;
        }
    };
    let file = copied.await;
    download.end().await;
    Ok(target.finish_group(file?, cluster, group)?)
}
