//! `split`: splits groups, and follows the progress.

use std::time::Duration;

use clap::{ArgGroup, Args};
use serde_json::Value;
use tokio::time::Instant;
use weir_admin_api::groups::{CurrentSplit, SplitTo, Splits};
use weir_admin_api::{NoArguments, routes};

use super::api;
use super::job::{self, Step};
use crate::client::{ApiClient, ClientError, report};
use crate::format::count;
use crate::progress::{Figures, ProgressLine};

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How long `--wait` tolerates a node that does not respond, or a split that cannot begin or keeps failing.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long other commands wait for splits that block them.
const SPLIT_WAIT_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").args(["group", "to", "cancel"])))]
pub(super) struct SplitArgs {
    /// The group to split in two. Without any argument, the command shows the split in progress
    group: Option<u64>,
    /// Split the largest groups until the cluster has N groups
    #[arg(long, value_name = "N")]
    to: Option<u64>,
    /// Cancel all requested splits, and abort the current split if that is still possible
    #[arg(long)]
    cancel: bool,
    /// Wait until all splits are finished; fail after a minute without progress
    #[arg(long)]
    wait: bool,
}

/// The progress of a split's copying.
#[derive(Clone, Copy, Default)]
struct Copied {
    bytes: u64,
    objects_left: u64,
}

impl Copied {
    fn is_beyond(self, earlier: Self) -> bool {
        self.bytes > earlier.bytes || (1..earlier.objects_left).contains(&self.objects_left)
    }
}

/// `None` if no split is in progress or wanted.
pub(super) fn describe(splits: &Splits) -> Option<String> {
    let Some(current) = &splits.current else {
        let cause = splits.waiting_for.as_ref().or(splits.failure.as_ref());
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        return Some(format!("group {} waits to be split{cause}", splits.next?));
    };
    let CurrentSplit { group, child, .. } = current;
    if let Some(cause) = &splits.waiting_for {
        return Some(format!("the split of group {group} waits: {cause}"));
    }
    Some(match current.stage.as_str() {
        "copying" if current.objects_left > 0 => {
            let left = count(current.objects_left, "object");
            format!("splitting group {group}: {left} of the cold tier left to copy for group {child}")
        }
        "copying" => format!("splitting group {group}: copying streams for group {child}"),
        "cleaning" => {
            format!(
                "splitting group {group}: group {child} serves requests, and its data is being removed from \
             group {group}"
            )
        }
        _ => format!(
            "aborting the split of group {group}: {}",
            splits.failure.as_deref().unwrap_or("cancelled")
        ),
    })
}

/// A line about the slowest replica's copy, which begins with a line break. Empty unless a split is copying.
fn describe_copy(splits: &Splits) -> String {
    let Some(current) = splits.current.as_ref().filter(|current| current.stage == "copying") else {
        return String::new();
    };
    let figures = Figures {
        done_bytes: current.copied_bytes,
        total_bytes: current.total_bytes,
        seconds_left: None,
    };
    format!("\nthe slowest replica has copied {figures}")
}

/// The lines about later splits. Each begins with a line break.
fn describe_queue(splits: &Splits) -> String {
    let described = splits.group().or(splits.next);
    let mut lines = Vec::new();
    for &group in &splits.requested {
        if Some(group) != described {
            lines.push(format!("\ngroup {group} is split afterwards"));
        }
    }
    if let Some(goal) = splits.goal {
        lines.push(format!("\nsplits go on until there are {goal} groups"));
    }
    let automatic = if splits.automatic { "on" } else { "off" };
    lines.push(format!("\nautomatic splits are {automatic}"));
    lines.concat()
}

fn copied(splits: &Splits) -> Copied {
    splits.current.as_ref().map_or_else(Copied::default, |current| Copied {
        bytes: current.copied_bytes,
        objects_left: current.objects_left,
    })
}

fn is_progressing(splits: &Splits) -> bool {
    match &splits.current {
        Some(_) if splits.waiting_for.is_some() => false,
        Some(current) => current.stage == "cleaning" || (current.stage == "copying" && splits.failure.is_none()),
        None => splits.failure.is_none() && (splits.waiting_for.is_none() || splits.waits_for_moves),
    }
}

pub(super) async fn split(client: &ApiClient, args: &SplitArgs, json: bool) -> Result<(), ClientError> {
    let mut version = 0;
    let mut slots_before = None;
    if args.group.is_some() || args.to.is_some() || args.cancel {
        slots_before = slots(client, args.group).await?;
        let (_, accepted) = match (args.group, args.to) {
            (Some(group), _) => api::post(client, routes::SplitGroup(group), &NoArguments {}).await?,
            (_, Some(groups)) => api::post(client, routes::SplitGroups, &SplitTo { groups }).await?,
            _ => api::post(client, routes::CancelSplits, &NoArguments {}).await?,
        };
        version = accepted.version;
    }
    let (value, splits) = follow(client, version, args.wait).await?;
    let text = describe(&splits).unwrap_or_else(|| format!("the cluster has {}", count(splits.groups as u64, "group")));
    report(
        json,
        &value,
        &(text + &describe_copy(&splits) + &describe_queue(&splits)),
    )?;
    if !args.wait {
        return Ok(());
    }
    let has_same_slots = slots_before.is_some() && slots(client, args.group).await? == slots_before;
    if has_same_slots || (splits.groups as u64) < args.to.unwrap_or_default() {
        return Err(ClientError::Unhealthy("the split was cancelled".to_owned()));
    }
    Ok(())
}

/// How many slots a group has.
async fn slots(client: &ApiClient, group: Option<u64>) -> Result<Option<usize>, ClientError> {
    let Some(id) = group else { return Ok(None) };
    let (_, groups) = api::groups(client).await?;
    Ok(groups.iter().find(|group| group.id == id).map(|group| group.slots))
}

/// Retries a request after transient errors while `group` is being split. `None` stands for any group.
pub(super) async fn retry_during_split<T>(
    client: &ApiClient,
    group: Option<u64>,
    mut request: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let began = Instant::now();
    let is_splitting = async || {
        let current = status(client).await.ok().and_then(|(_, splits)| splits.group());
        current.is_some_and(|current| group.is_none_or(|group| group == current))
    };
    loop {
        let was_splitting = is_splitting().await;
        let error = match request().await {
            Err(error) if error.is_transient() && began.elapsed() < SPLIT_WAIT_TIMEOUT => error,
            result => return result,
        };
        if !was_splitting && !is_splitting().await {
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn status(client: &ApiClient) -> Result<(Value, Splits), ClientError> {
    api::get(client, routes::GetSplits).await
}

/// Polls until the status has at least `version`. With `waits`, also until no split is left.
async fn follow(client: &ApiClient, version: u64, waits: bool) -> Result<(Value, Splits), ClientError> {
    let stalled = |cause: &str| {
        let advice = "the cluster keeps trying until you run `weir cluster split --cancel`";
        Step::Stalled(Err(ClientError::Unhealthy(format!("{cause}; {advice}"))))
    };
    let mut furthest = Copied::default();
    let poll = async |progress: &mut ProgressLine| {
        let (value, splits) = match status(client).await {
            Ok(response) => response,
            Err(error) if error.is_transient() => return Ok(stalled(&error.to_string())),
            Err(error) => return Err(error),
        };
        if splits.version < version {
            return Ok(stalled("this node has not learnt of the request"));
        }
        let text = match describe(&splits) {
            Some(text) if waits => text,
            _ => return Ok(Step::Done((value, splits))),
        };
        progress.show_if_changed(text.clone());
        // A split that is tried again copies the same bytes again.
        let copied = copied(&splits);
        if !is_progressing(&splits) && !copied.is_beyond(furthest) {
            return Ok(stalled(&text));
        }
        furthest = copied;
        Ok(Step::Running)
    };
    job::follow(client, &["split", "copy"], STALL_TIMEOUT, poll).await
}
