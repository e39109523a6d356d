//! `backup --every` and `backup --point`: the job that adds points to a series, begins new chains and removes old ones.

use std::io::ErrorKind;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::sleep;
use weir_admin_api::backup::{RecordBackup, RecordPoint};
use weir_admin_api::cluster::Status;
use weir_admin_api::routes;
use weir_cluster::points::{Chain, Keep, PointError, Pruned, ResumeError, Resumed, SeriesJob};
use weir_cluster::{BackupError, ListedPoint, Series};
use weir_server::exit::Exit;
use weir_server::signals::{Parent, Signals};

use super::AdminArgs;
use super::api;
use super::backup::{describe, quoted, report_pruned, with_advice};
use super::point::Contact;
use crate::client::{ApiClient, ClientError, print_stderr, report};
use crate::format::{duration, size};

/// The pause after a failure is as long as the failed attempt, within these limits. So a failing full copy loads the cluster at
/// most half of the time.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(600);

pub(super) struct Job {
    admin: AdminArgs,
    client: ApiClient,
    series: Series,
    series_job: SeriesJob,
    /// `None` for a single point.
    every: Option<Duration>,
    json: bool,
    /// The last status, whose nodes stand in for the given one.
    status: Option<Status>,
    /// Those of the last point, which are not repeated within a chain.
    warnings: Vec<String>,
    chain: Option<Chain>,
    next_chain: NextChain,
}

/// The full copy for the next chain. It may take hours, so points go to the current chain meanwhile.
enum NextChain {
    NotBefore(Instant),
    Copying {
        /// The chain that it is to follow.
        after: String,
        began: Instant,
        thread: JoinHandle<Result<Chain, ClientError>>,
    },
}

impl Job {
    pub(super) fn new(
        admin: &AdminArgs,
        client: &ApiClient,
        series: Series,
        series_job: SeriesJob,
        every: Option<Duration>,
        json: bool,
    ) -> Self {
        Self {
            admin: admin.clone(),
            client: client.clone(),
            series,
            series_job,
            every,
            json,
            status: None,
            warnings: Vec::new(),
            chain: None,
            next_chain: NextChain::NotBefore(Instant::now()),
        }
    }

    pub(super) async fn run(mut self) -> Result<(), ClientError> {
        let Some(every) = self.every else {
            let point = self.add_point().await?;
            // Then `restore --at` finds the point for any time after the command.
            sleep(point.completed_at.duration_since(SystemTime::now()).unwrap_or_default()).await;
            return Ok(());
        };
        let mut signals = Signals::install(Parent::Any).map_err(|error| ClientError::Setup(error.to_string()))?;
        // Files are written with blocking calls, which must not hold up a signal.
        let (sender, failure) = oneshot::channel();
        let runtime = Handle::current();
        thread::spawn(move || sender.send(runtime.block_on(self.repeat(every))));
        tokio::select! {
            failure = failure => Err(failure.unwrap_or_else(|_| panicked())),
            // An unfinished point harms nothing. The job's threads use the runtime, so it must not shut down first.
            _ = signals.next() => std::process::exit(0),
        }
    }

    /// Returns only with an error of the configuration, before the first point.
    async fn repeat(mut self, every: Duration) -> ClientError {
        let mut has_succeeded = false;
        loop {
            let began = Instant::now();
            let pause = match self.add_point().await {
                Ok(_) => {
                    has_succeeded = true;
                    every.saturating_sub(began.elapsed())
                }
                Err(error) if !has_succeeded && is_misconfiguration(&error) => return error,
                Err(error) => {
                    let pause = began.elapsed().clamp(MIN_PAUSE.min(every), MAX_PAUSE);
                    print_stderr(format_args!("weir: {error}; retrying in {}", duration(pause)));
                    // The token or the certificates may have been replaced.
                    if !error.is_transient()
                        && let Ok(client) = self.admin.client()
                    {
                        self.client = client;
                    }
                    pause
                }
            };
            sleep(pause).await;
        }
    }

    async fn add_point(&mut self) -> Result<ListedPoint, ClientError> {
        let contact = Contact::find(&self.client, self.status.as_ref()).await?;
        let result = self.add_point_with(&contact).await;
        self.status = Some(contact.status);
        match result {
            Err(error) => Err(with_advice(&contact.client, error).await),
            result => result,
        }
    }

    async fn add_point_with(&mut self, contact: &Contact) -> Result<ListedPoint, ClientError> {
        let resumed = self.series_job.resume(&contact.status.cluster, &mut self.chain);
        let (resumed, keep) = resumed.map_err(|error| match error {
            ResumeError::Folder(error) => ClientError::Backup(error),
            error => ClientError::Argument(error.to_string()),
        })?;
        let Some(mut chain) = self.choose_chain(contact, resumed) else {
            return self.add_full_copy(contact, keep, false).await;
        };
        let mut failure = None;
        if self.every.is_none() && self.series_job.is_full_copy_due_in_single_run(&chain) {
            match self.add_full_copy(contact, keep, true).await {
                Ok(point) => return Ok(point),
                // Points go on without it.
                Err(error) => failure = Some(error),
            }
        }
        match self.add_to(contact, &mut chain, keep).await {
            Err(ClientError::Point(PointError::NeedsFullCopy(reason))) if failure.is_none() => {
                print_stderr(format_args!("weir: beginning a full copy, as {reason}"));
                chain.abandon();
                self.add_full_copy(contact, keep, false).await
            }
            result => {
                self.chain = Some(chain);
                failure.map_or(result, Err)
            }
        }
    }

    /// With `catches_up`, the point also has what changed during the copy, which other runs have added to the last chain.
    async fn add_full_copy(
        &mut self,
        contact: &Contact,
        keep: Keep,
        catches_up: bool,
    ) -> Result<ListedPoint, ClientError> {
        let cluster = &contact.status.cluster;
        // Under cron, full copies would pile up until the first is done.
        if let (Some(running), None) = (self.series.remove_interrupted(cluster)?, self.every) {
            return Err(ClientError::Incomplete {
                summary: format!("the full copy {running} is still being written"),
                exit: Exit::Failed,
            });
        }
        let mut chain = self.series.begin_chain(cluster, SystemTime::now())?;
        let added = async {
            if catches_up {
                contact.copy(&mut chain).await?;
            }
            self.add_to(contact, &mut chain, keep).await
        };
        let result = added.await;
        match result {
            Ok(_) => self.chain = Some(chain),
            Err(_) => chain.abandon(),
        }
        result
    }

    /// The chain for the next point. `None` if that has to be a full copy.
    fn choose_chain(&mut self, contact: &Contact, resumed: Resumed) -> Option<Chain> {
        let mut chain = match resumed {
            Resumed::Chain(chain) if !chain.has_points() => return Some(*chain),
            Resumed::Chain(chain) => *chain,
            Resumed::Damaged(reason) => {
                print_stderr(format_args!("weir: beginning a full copy, as {reason}"));
                return None;
            }
            Resumed::None => return None,
        };
        for path in chain.take_lost_points() {
            print_stderr(format_args!(
                "weir: continuing from an earlier point, as {} is missing or damaged",
                path.display()
            ));
        }
        let is_due = self.every.is_some() && self.series_job.full_due_in(&chain) <= 0;
        if let Some(next) = self.take_next_chain(&chain) {
            return Some(next);
        }
        if is_due && matches!(self.next_chain, NextChain::NotBefore(time) if time <= Instant::now()) {
            self.begin_next_chain(&chain, &contact.client);
        }
        Some(chain)
    }

    fn begin_next_chain(&mut self, current: &Chain, client: &ApiClient) {
        let runtime = Handle::current();
        let series = self.series.clone();
        let client = client.clone();
        let copy = async move || {
            let contact = Contact::find(&client, None).await?;
            series.remove_interrupted(&contact.status.cluster)?;
            let mut chain = series.begin_chain(&contact.status.cluster, SystemTime::now())?;
            match contact.copy(&mut chain).await {
                Ok(_) => Ok(chain),
                Err(error) => {
                    chain.abandon();
                    Err(error)
                }
            }
        };
        self.next_chain = NextChain::Copying {
            after: current.name().to_owned(),
            began: Instant::now(),
            thread: thread::spawn(move || runtime.block_on(copy())),
        };
    }

    /// The next chain, once its full copy is done. That copy is older than the last point, so it is not published itself.
    fn take_next_chain(&mut self, current: &Chain) -> Option<Chain> {
        let (after, began, thread) = match std::mem::replace(&mut self.next_chain, NextChain::NotBefore(Instant::now()))
        {
            NextChain::Copying { after, began, thread } if thread.is_finished() => (after, began, thread),
            other => {
                self.next_chain = other;
                return None;
            }
        };
        match thread.join().unwrap_or_else(|_| Err(panicked())) {
            Ok(next) if after == current.name() && next.cluster() == current.cluster() => return Some(next),
            Ok(needless) => needless.abandon(),
            Err(error) => {
                print_stderr(format_args!(
                    "weir: the next full copy has failed, so new points still build on the previous copy: \
                     {error}"
                ));
                self.next_chain = NextChain::NotBefore(Instant::now() + began.elapsed().min(MAX_PAUSE));
            }
        }
        None
    }

    async fn add_to(&mut self, contact: &Contact, chain: &mut Chain, keep: Keep) -> Result<ListedPoint, ClientError> {
        let mut manifest = contact.copy(chain).await?;
        let added_bytes = chain.unpublished_bytes();
        let (point, location) = chain.publish(&mut manifest)?;
        let point_record = RecordBackup {
            point: Some(RecordPoint {
                interval_seconds: self.every.map_or(0, |every| every.as_secs().max(1)),
                full_due_in_seconds: self.series_job.full_due_in(chain),
            }),
        };
        let record = async |client: &ApiClient, _: &mut _| api::post(client, routes::RecordBackup, &point_record).await;
        if let Err(error) = contact.sources().try_nodes(|_| true, record).await {
            print_stderr(format_args!(
                "weir: the point is complete, but the cluster's metrics do not show it: {error}"
            ));
        }
        let (mut value, text) = describe(location.path(), &manifest, "a point");
        value["completed_at"] = json!(point.time());
        value["added_bytes"] = json!(added_bytes);
        // A closed stdout must not end the job.
        let _ = report(self.json, &value, &format!("{text}; {} added", size(added_bytes)));
        if point.number == 1 {
            self.warnings.clear();
        }
        if point.number == 1
            && let Keep::Recorded(retention) = keep
        {
            print_stderr(format_args!(
                "weir: the series keeps {} full copies, and at least {} of history; use --keep to change this",
                retention.copies,
                duration(retention.time)
            ));
        }
        match report_pruned(self.prune(chain, keep)) {
            Err(error) if self.every.is_some() => print_stderr(format_args!("weir: {error}")),
            result => result?,
        }
        Ok(point)
    }

    /// The result has only the warnings that are new.
    fn prune(&mut self, chain: &Chain, keep: Keep) -> Result<Pruned, BackupError> {
        let after = self.series_job.finish_point(chain, keep)?;
        let mut pruned = after.pruned;
        if let Some(earlier) = after.before_empty_cluster {
            pruned.warnings.push(format!(
                "this cluster began empty, and lacks the streams of another cluster in the series. Keep the \
                 other cluster's backups, which may be the only copy. If its nodes have lost their data, stop \
                 them all and run `weir cluster restore {} --data-dir NEW_DIR`; otherwise give this cluster a \
                 series of its own",
                quoted(&earlier)
            ));
        }
        let known = std::mem::replace(&mut self.warnings, pruned.warnings.clone());
        pruned.warnings.retain(|warning| !known.contains(warning));
        Ok(pruned)
    }
}

fn panicked() -> ClientError {
    ClientError::Incomplete {
        summary: "a thread of the backup has panicked".to_owned(),
        exit: Exit::Failed,
    }
}

/// Whether no retry will help, unlike during an outage of the nodes or the bucket.
fn is_misconfiguration(error: &ClientError) -> bool {
    match error {
        ClientError::Backup(BackupError::File { source, .. }) => matches!(
            source.kind(),
            ErrorKind::PermissionDenied
                | ErrorKind::NotFound
                | ErrorKind::NotADirectory
                | ErrorKind::ReadOnlyFilesystem
                | ErrorKind::InvalidInput
        ),
        ClientError::Untrusted { .. } | ClientError::NoAdminPort(_) => true,
        _ => !error.is_transient() && matches!(error.exit(), Exit::Conflict | Exit::Refused | Exit::Usage),
    }
}
