//! `backup`: copies a running cluster's data to a directory or a bucket.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use weir_admin_api::backup::{BackupTokens, RecordBackup};
use weir_admin_api::cluster::Status;
use weir_admin_api::groups::Group;
use weir_admin_api::repair::ReplicaProblem;
use weir_admin_api::routes;
use weir_bucket::Folder;
use weir_cluster::points::{Inventory, Pruned, SeriesJob};
use weir_cluster::{BackupError, BackupTarget, GroupFile, Manifest, Provenance, Series};
use weir_server::config;
use weir_server::data_dir::create_files_private;
use weir_server::exit::Exit;

use crate::client::{ApiClient, ClientError, print_stderr, report};

use super::api;
use super::backup_bar::BackupBar;
use super::download::Download;
use super::points::Job;
use super::sources::Sources;
use super::{AdminArgs, split, survivors};
use crate::format::{count, shell_quote, size};
use crate::progress::ProgressLine;

/// Groups that are split during a backup are copied again: the limit on passes, and the pause between two.
const MAX_PASSES: u32 = 20;
const SPLIT_PAUSE: Duration = Duration::from_millis(500);

const SURVIVORS_ADVICE: &str =
    "if a majority is lost, `weir cluster backup NEW_DIR --survivors` backs up the surviving nodes";

/// Back up the running cluster to a directory or a bucket.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("points")))]
pub(super) struct BackupArgs {
    /// A directory on this machine, or s3://bucket/path; must be new, be empty, or contain a series of backups
    dir: PathBuf,
    /// Keep running, and add a point to the series in DIR at this interval
    #[arg(long, value_name = "DURATION", group = "points", value_parser = interval)]
    every: Option<Duration>,
    /// Add a single point to the series in DIR, and exit
    #[arg(long, group = "points")]
    point: bool,
    /// With --every or --point: how often to make a new full copy [default: 1d]
    #[arg(long, value_name = "DURATION", requires = "points", value_parser = interval)]
    full_every: Option<Duration>,
    /// Keep a series in DIR with this cluster's last N full copies, and remove older copies [default with --every or
    /// --point: the previous run's value, or 7]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Back up the surviving nodes of a cluster that has lost its majority; the backup may lack recent writes and whole
    /// groups
    #[arg(long, conflicts_with_all = ["keep", "points"])]
    survivors: bool,
    /// With --survivors: if replicas conflict, copy the replica on this node
    #[arg(long, value_name = "NODE", requires = "survivors")]
    prefer: Option<u64>,
}

fn interval(text: &str) -> Result<Duration, String> {
    match config::duration(text)? {
        Duration::ZERO => Err("it must be longer than zero".to_owned()),
        interval => Ok(interval),
    }
}

/// A directory or a bucket, as an argument names it.
pub(super) fn folder(argument: &Path) -> Result<Folder, ClientError> {
    Folder::parse(argument).map_err(|error| ClientError::Argument(error.to_string()))
}

pub(super) async fn backup(
    admin: &AdminArgs,
    client: &ApiClient,
    args: &BackupArgs,
    json: bool,
) -> Result<(), ClientError> {
    let given = folder(&args.dir)?;
    create_files_private();
    if args.point || args.every.is_some() {
        let series_job = SeriesJob::new(given.clone(), args.full_every, args.keep.map(NonZeroUsize::get));
        return Job::new(admin, client, Series(given), series_job, args.every, json)
            .run()
            .await;
    }
    let now = SystemTime::now();
    let (_, status) = api::get(client, routes::GetCluster).await?;
    let mut manifest = begin_manifest(client, &status, now)?;
    let name = Series::name(&manifest.cluster, &manifest.begun_at);
    let advise = |error| with_other_location(error, &given, &name, args.survivors);
    if args.survivors {
        let written = survivors::backup(client, &status, given.clone(), manifest, args.prefer, json).await;
        return written.map_err(advise);
    }
    let series = Series(given.clone());
    let (name, target) = match args.keep {
        Some(_) => series.begin(&status.cluster, now)?,
        None => (
            String::new(),
            BackupTarget::begin(given.clone()).map_err(|error| advise(error.into()))?,
        ),
    };
    let mut sources = Sources::new(client, status.answered_by, &status.nodes).with_long_retries();
    let written = async {
        let files = Files {
            target: &target,
            cluster: &status.cluster,
            written: RefCell::default(),
        };
        copy_groups(client, &mut sources, &files).await?;
        manifest.groups = files.written.into_inner().into_values().collect();
        manifest.set_tokens(tokens(&mut sources).await?);
        Ok(target.finish(&mut manifest)?)
    };
    if let Err(error) = written.await {
        target.abandon();
        return Err(with_advice(client, error).await);
    }
    let record = async |client: &ApiClient, _: &mut _| {
        api::post(client, routes::RecordBackup, &RecordBackup { point: None }).await
    };
    let recorded = sources.try_nodes(|_| true, record).await;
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
        report_pruned(series.prune(&name, keep.get()))?;
    }
    reported
}

/// Says where else a backup can go, if its location is not empty.
fn with_other_location(error: ClientError, given: &Folder, name: &str, is_of_survivors: bool) -> ClientError {
    let is_not_empty = matches!(&error, ClientError::Backup(BackupError::File { source, .. }) if source.kind() == io::ErrorKind::DirectoryNotEmpty);
    if !is_not_empty {
        return error;
    }
    let advice = if is_of_survivors {
        // It may lack whole groups, so it must not become the latest backup of a series.
        let beside = given.path().join(format!("survivors-{name}"));
        format!(
            "A backup of survivors needs a folder of its own: `weir cluster backup {} --survivors`",
            quoted(&beside)
        )
    } else if Inventory::load(given).is_ok_and(|inventory| inventory.is_member()) {
        "Give an empty location".to_owned()
    } else {
        "Give an empty location, or use --keep N for a series of backups".to_owned()
    };
    ClientError::Incomplete {
        summary: format!("{error}. {advice}"),
        exit: error.exit(),
    }
}

/// A location as an argument of a printed command.
pub(super) fn quoted(location: &Path) -> String {
    shell_quote(&location.to_string_lossy())
}

pub(super) fn report_pruned(pruned: Result<Pruned, BackupError>) -> Result<(), ClientError> {
    let not_removed = |cause: String| ClientError::Incomplete {
        summary: format!("the backup is written, but older ones were not removed: {cause}"),
        exit: Exit::Failed,
    };
    let pruned = pruned.map_err(|error| not_removed(error.to_string()))?;
    for removed in &pruned.removed {
        print_stderr(format_args!("weir: removed {removed}"));
    }
    for warning in &pruned.warnings {
        print_stderr(format_args!("weir: {warning}"));
    }
    match &pruned.failures[..] {
        [] => Ok(()),
        [only] => Err(not_removed(only.to_string())),
        [first, others @ ..] => Err(not_removed(format!("{first} (and {} more)", others.len()))),
    }
}

/// A manifest without groups and tokens.
pub(super) fn begin_manifest(client: &ApiClient, status: &Status, now: SystemTime) -> Result<Manifest, ClientError> {
    if status.replication_factor == 0 {
        let cause = format!("the node at {} does not know its cluster yet; try again", client.url());
        return Err(ClientError::Unhealthy(cause));
    }
    let mut provenance = Provenance::default();
    provenance.had_auth = status.requires_auth;
    provenance.began_empty = status.began_empty;
    provenance.original.clone_from(&status.original);
    provenance.is_of_copy = status.is_copy;
    Ok(Manifest {
        cluster: status.cluster.clone(),
        begun_at: humantime::format_rfc3339_seconds(now).to_string(),
        replication_factor: status.replication_factor,
        groups: Vec::new(),
        tokens: Vec::new(),
        provenance,
    })
}

/// What the groups are copied to: the files of a backup, or a point.
pub(super) trait Destination {
    /// See [`BackupTarget::is_outdated`].
    fn is_outdated(&self, group: &Group, has_children: bool) -> bool;

    /// See [`BackupTarget::is_whole`].
    fn is_whole(&self) -> bool;

    /// Copies a group from a node.
    async fn copy(&self, client: &ApiClient, group: u64) -> Result<(), ClientError>;
}

/// Copies all groups, and then again those that were split meanwhile.
pub(super) async fn copy_groups(
    client: &ApiClient,
    sources: &mut Sources<'_>,
    destination: &impl Destination,
) -> Result<(), ClientError> {
    for _ in 0..MAX_PASSES {
        let (_, groups) = sources
            .try_nodes(|_| true, async |client, _| api::groups(client).await)
            .await?;
        let is_outdated = |group: &&Group| {
            let has_children = groups.iter().any(|child| child.parent == Some(group.id));
            destination.is_outdated(group, has_children)
        };
        let bar = BackupBar::new(groups.iter().filter(is_outdated).map(|group| (group.id, group.bytes)));
        for group in groups.iter().filter(is_outdated) {
            let has_replica = |node| group.replicas.iter().any(|replica| replica.node == node);
            let copy = async |client: &ApiClient, progress: &mut ProgressLine| {
                bar.during(client, group.id, progress, destination.copy(client, group.id))
                    .await
            };
            split::retry_during_split(client, Some(group.id), async || {
                sources.try_nodes(has_replica, &copy).await
            })
            .await?;
        }
        if destination.is_whole() {
            break;
        }
        tokio::time::sleep(SPLIT_PAUSE).await;
    }
    Ok(())
}

struct Files<'a> {
    target: &'a BackupTarget,
    cluster: &'a str,
    written: RefCell<BTreeMap<u64, GroupFile>>,
}

impl Destination for Files<'_> {
    fn is_outdated(&self, group: &Group, has_children: bool) -> bool {
        self.target.is_outdated(group.id, group.slots, has_children)
    }

    fn is_whole(&self) -> bool {
        self.target.is_whole()
    }

    async fn copy(&self, client: &ApiClient, group: u64) -> Result<(), ClientError> {
        let download = Download::begin(client, group).await?;
        let file = copy_group(download, self.target, self.cluster, group).await?;
        self.written.borrow_mut().insert(group, file);
        Ok(())
    }
}

/// Names `--survivors` in an error that a lost majority may have caused.
pub(super) async fn with_advice(client: &ApiClient, error: ClientError) -> ClientError {
    if !error.is_transient() && error.exit() != Exit::NotFound {
        return error;
    }
    let Ok((_, status)) = api::get(client, routes::GetCluster).await else {
        return error;
    };
    let has_leaders = status.meta_leader.is_some() && status.groups_without_leader.is_empty();
    if has_leaders && !status.problems.iter().any(ReplicaProblem::has_left_history) {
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
        fields.remove("revoked_tokens");
        fields.insert("location".to_owned(), json!(dir.to_string_lossy()));
    }
    (value, text)
}

pub(super) async fn tokens(sources: &mut Sources<'_>) -> Result<BackupTokens, ClientError> {
    sources
        .try_nodes(|_| true, async |client, _| tokens_of(client).await)
        .await
}

async fn tokens_of(client: &ApiClient) -> Result<BackupTokens, ClientError> {
    match api::get(client, routes::BackUpTokens).await {
        Ok((_, response)) => Ok(response),
        // A server without authentication lacks the route.
        Err(error) if error.exit() == Exit::NotFound => Ok(BackupTokens::default()),
        Err(error) => Err(error),
    }
}

/// Downloads a group's file, and verifies it.
pub(super) async fn copy_group(
    mut download: Download<'_>,
    target: &BackupTarget,
    cluster: &str,
    group: u64,
) -> Result<GroupFile, ClientError> {
    let copied = async {
        loop {
            let mut file = target.create_group(group)?;
            let error = loop {
                match download.next().await {
                    Ok(Some(piece)) => file.write_all(&piece).map_err(|cause| target.failed(cause))?,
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
