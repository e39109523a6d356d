//! `tier lost`, `repair`, `prune`, `claim` and `relocate`: a bucket that differs from the cluster's index.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;
use weir_admin_api::cluster::Status;
use weir_admin_api::groups::Group;
use weir_admin_api::tier::{
    AfterBlock, AfterStream, BlocksRestored, LostBlock, LostBlocks, LostRange, LostStream, TierCheck,
};
use weir_admin_api::{Json, NoArguments, Route, routes};
use weir_bucket::Folder;
use weir_cluster::{BlockSearch, Manifest, Series};

use super::api;
use super::backup::folder;
use super::download::Download;
use super::sources::Sources;
use super::wait;
use crate::client::{ApiClient, ClientError, report};
use crate::confirm::confirm;
use crate::format::{count, size, table};

/// Each node reads the marker within 30 s.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(75);

/// Sends requests to the groups' replicas.
struct Replicas<'a> {
    sources: Sources<'a>,
    cluster: String,
}

impl<'a> Replicas<'a> {
    async fn of(client: &'a ApiClient) -> Result<(Self, Vec<Group>), ClientError> {
        let (_, status) = api::get(client, routes::GetCluster).await?;
        let sources = Sources::new(client, status.answered_by, &status.nodes);
        let (_, groups) = api::groups(client).await?;
        let cluster = status.cluster;
        Ok((Self { sources, cluster }, groups))
    }

    /// Sends a request to a node that has a replica of the group.
    async fn request<T>(
        &mut self,
        group: &Group,
        request: impl AsyncFn(&ApiClient) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let has_replica = |node| group.replicas.iter().any(|replica| replica.node == node);
        let send = async |client: &ApiClient, _: &mut _| request(client).await;
        self.sources.try_nodes(has_replica, send).await
    }

    /// Calls a route of the group, and shows `action` meanwhile.
    async fn post<R, T>(&mut self, group: &Group, action: &str, route: fn(u64) -> R) -> Result<T, ClientError>
    where
        R: Route<Request = Json<NoArguments>, Response = Json<T>>,
        T: DeserializeOwned,
    {
        self.sources.progress.show(format!("group {}: {action}", group.id));
        let post = async |client: &ApiClient| api::long_post(client, route(group.id), &NoArguments {}).await;
        let (_, response) = self.request(group, post).await?;
        Ok(response)
    }

    /// Compares the bucket with the index of each group, and adds up the results.
    async fn check(&mut self, groups: &[Group]) -> Result<TierCheck, ClientError> {
        let mut total = TierCheck::default();
        for group in groups {
            let check = self.post(group, "check", routes::CheckGroupTier).await?;
            total.lost_bytes += check.lost_bytes;
            total.lost_streams += check.lost_streams;
            total.unknown_objects += check.unknown_objects;
        }
        Ok(total)
    }

    /// The streams with recorded losses, also as JSON.
    async fn lost_streams(&mut self, groups: &[Group]) -> Result<(Vec<Value>, Vec<LostStream>), ClientError> {
        let mut values = Vec::new();
        let mut streams = Vec::new();
        for group in groups {
            let mut after: Option<String> = None;
            loop {
                let query = AfterStream { after };
                let get =
                    async |client: &ApiClient| api::query(client, routes::ListLostStreams(group.id), &query).await;
                let (value, page) = self.request(group, get).await?;
                values.extend(value["streams"].as_array().into_iter().flatten().cloned());
                streams.extend(page.streams);
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok((values, streams))
    }

    async fn lost_blocks(&mut self, group: &Group) -> Result<Vec<LostBlock>, ClientError> {
        let mut lost: Vec<LostBlock> = Vec::new();
        loop {
            let (stream_id, end) = lost.last().map_or((0, 0), |last| (last.stream_id, last.end));
            let query = AfterBlock { stream_id, end };
            let get = async |client: &ApiClient| api::query(client, routes::ListLostBlocks(group.id), &query).await;
            let (_, LostBlocks { blocks }) = self.request(group, get).await?;
            if blocks.is_empty() {
                return Ok(lost);
            }
            lost.extend(blocks);
        }
    }

    /// A search for the rest of partly trimmed blocks, if the backup is a point in the history of `source`, which had the streams.
    async fn search_trimmed(
        &mut self,
        group: &Group,
        source: &Group,
        backup: &Folder,
    ) -> Result<Option<BlockSearch>, ClientError> {
        let lost = self.lost_blocks(group).await?;
        if lost.is_empty() {
            return Ok(None);
        }
        let Some((search, history)) = BlockSearch::of_trimmed(backup, source.id, &lost)? else {
            return Ok(None);
        };
        let has_replica = |node| source.replicas.iter().any(|replica| replica.node == node);
        let continues = async |client: &ApiClient, _: &mut _| {
            let download = Download::begin_catalog(client, source.id, Some(history)).await?;
            let continues = download.history.is_some();
            download.end().await;
            Ok(continues)
        };
        Ok(self.sources.try_nodes(has_replica, continues).await?.then_some(search))
    }

    /// Sends a group what a search finds, and adds its size to `restored`.
    async fn put_back(
        &mut self,
        group: &Group,
        mut search: BlockSearch,
        restored: &mut u64,
    ) -> Result<(), ClientError> {
        loop {
            let progress = format!(
                "searching the backup for group {}, {} put back",
                group.id,
                size(*restored)
            );
            self.sources.progress.show(progress);
            let Some(blocks) = search.next_blocks()? else {
                return Ok(());
            };
            let post = async |client: &ApiClient| {
                let request = client.long_post(&routes::RestoreBlocks(group.id).path());
                let request = request.header(CONTENT_TYPE, "application/octet-stream");
                api::send::<BlocksRestored>(client, request.body(blocks.clone())).await
            };
            let (_, response) = self.request(group, post).await?;
            *restored += response.restored_bytes;
        }
    }
}

fn describe_losses(check: &TierCheck) -> String {
    format!("{} of {}", size(check.lost_bytes), count(check.lost_streams, "stream"))
}

/// Compares the bucket with the index, and describes what is lost. `None` if nothing is.
pub(super) async fn losses(client: &ApiClient) -> Result<Option<String>, ClientError> {
    let (mut replicas, groups) = Replicas::of(client).await?;
    let check = replicas.check(&groups).await?;
    Ok((check.lost_bytes > 0).then(|| describe_losses(&check)))
}

/// The names of the streams with lost data. Unlike [`losses`], it does not ask the bucket.
pub(super) async fn recorded_losses(client: &ApiClient) -> Result<BTreeSet<String>, ClientError> {
    let (mut replicas, groups) = Replicas::of(client).await?;
    let (_, streams) = replicas.lost_streams(&groups).await?;
    Ok(streams.into_iter().map(|lost| lost.stream).collect())
}

/// Deletes the objects that were never published.
pub(super) async fn sweep(client: &ApiClient) -> Result<(), ClientError> {
    let (mut replicas, groups) = Replicas::of(client).await?;
    for group in &groups {
        replicas.post(group, "sweep", routes::SweepGroupTier).await?;
    }
    Ok(())
}

pub(super) async fn lost(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (mut replicas, groups) = Replicas::of(client).await?;
    // Recorded losses are listed even if the bucket cannot be checked.
    let checked = replicas.check(&groups).await;
    let (values, streams) = replicas.lost_streams(&groups).await?;
    let mut rows = Vec::new();
    for lost in &streams {
        let name = format!("{}{}", lost.stream, if lost.deleted { " (deleted)" } else { "" });
        let row = |range: &LostRange| {
            [
                name.clone(),
                range.from.clone(),
                range.until.clone(),
                lost.forks.join(" "),
            ]
        };
        rows.extend(lost.ranges.iter().map(row));
    }
    drop(replicas);
    rows.sort();
    if rows.is_empty() && checked.is_err() {
        return checked.map(drop);
    }
    let text = if rows.is_empty() {
        "no data is known to be lost; `weir cluster scrub` also verifies the checksums".to_owned()
    } else {
        table(["STREAM", "FROM", "UNTIL", "FORKS"], &rows)
    };
    report(json, &json!({ "streams": values }), &text)?;
    checked.map(drop)
}

/// The group that had the streams of `group` at a backup: its parent, if that was before a split.
fn backed_up_ancestor<'a>(group: &'a Group, groups: &'a [Group], backup_groups: u64) -> Option<&'a Group> {
    let parent = |child: &&Group| groups.iter().find(|group| Some(group.id) == child.parent);
    std::iter::successors(Some(group), parent).find(|group| group.id <= backup_groups)
}

/// The groups of a backup, in the order in which to search them for the blocks of `group`. The likely one comes first. After a
/// restore or a recovery, they may be in any group.
fn search_order(group: &Group, groups: &[Group], backup_groups: u64) -> Vec<u64> {
    let likely = backed_up_ancestor(group, groups, backup_groups).map(|group| group.id);
    let others = (1..=backup_groups).filter(|other| Some(*other) != likely);
    likely.into_iter().chain(others).collect()
}

pub(super) async fn repair(client: &ApiClient, from: &Path, json: bool) -> Result<(), ClientError> {
    let backup = Series(folder(from)?).latest()?;
    let manifest = Manifest::read(&backup)?;
    let (mut replicas, groups) = Replicas::of(client).await?;
    let before = replicas.check(&groups).await?;
    let mut restored = 0;
    let mut unsearched = VecDeque::new();
    for group in &groups {
        for source in search_order(group, &groups, manifest.groups.len() as u64) {
            unsearched.push_back((group, source));
        }
    }
    while let Some((group, source)) = unsearched.pop_front() {
        let lost = replicas.lost_blocks(group).await?;
        let restored_before = restored;
        if lost.is_empty() {
            unsearched.retain(|(other, _)| other.id != group.id);
            continue;
        }
        let search = BlockSearch::new(&backup, &manifest, source, &lost)?;
        replicas.put_back(group, search, &mut restored).await?;
        // A search finds only one of the blocks that overlap, such as a block and a piece of it.
        let overlap = |pair: &[LostBlock]| pair[0].stream_id == pair[1].stream_id && pair[0].end > pair[1].start;
        if restored > restored_before && lost.windows(2).any(overlap) {
            unsearched.push_front((group, source));
        }
    }
    if manifest.cluster == replicas.cluster {
        for group in &groups {
            if let Some(source) = backed_up_ancestor(group, &groups, manifest.groups.len() as u64)
                && let Some(search) = replicas.search_trimmed(group, source, &backup).await?
            {
                replicas.put_back(group, search, &mut restored).await?;
            }
        }
    }
    let left = if before.lost_bytes > 0 {
        replicas.check(&groups).await?
    } else {
        before
    };
    drop(replicas);
    let location = backup.path().display();
    let text = if restored + left.lost_bytes == 0 {
        "no data is known to be lost; `weir cluster scrub` also verifies the checksums".to_owned()
    } else {
        let restored = size(restored);
        format!("put {restored} back from {location}; `weir cluster scrub` also verifies the other objects' checksums")
    };
    let value = json!({ "restored_bytes": restored, "lost_bytes": left.lost_bytes, "lost_streams": left.lost_streams });
    report(json, &value, &text)?;
    if left.lost_bytes == 0 {
        return Ok(());
    }
    Err(ClientError::Unhealthy(format!(
        "{} are still lost, as {location} does not have them. Try another backup, or delete or trim what `weir cluster tier lost` lists",
        describe_losses(&left)
    )))
}

pub(super) async fn prune(client: &ApiClient, yes: bool, json: bool) -> Result<(), ClientError> {
    let (mut replicas, groups) = Replicas::of(client).await?;
    if !yes {
        let check = replicas.check(&groups).await?;
        replicas.sources.progress = crate::progress::ProgressLine::new();
        confirm(&format!(
            "Delete {} that this cluster does not know? If another cluster with the same id still runs, such \
             as a copy or the old nodes from before a recovery, that cluster loses its data.",
            count(check.unknown_objects, "object")
        ))?;
    }
    let mut deleted = 0;
    for group in &groups {
        let pruned = replicas.post(group, "prune", routes::PruneGroupTier).await?;
        deleted += pruned.deleted_objects;
    }
    drop(replicas);
    report(
        json,
        &json!({ "deleted_objects": deleted }),
        &format!("deleted {}", count(deleted, "object")),
    )
}

pub(super) async fn relocate(client: &ApiClient, yes: bool, json: bool) -> Result<(), ClientError> {
    if !yes {
        confirm("Use the tier_url that most nodes have from now on? Data that is missing there counts as lost.")?;
    }
    let (response, location) = api::post(client, routes::RelocateTier, &NoArguments {}).await?;
    let url = location.url;
    let text = format!("the cold tier is at {url} now; `weir cluster tier lost` lists what is not there");
    report(json, &response, &text)
}

pub(super) async fn claim(client: &ApiClient, yes: bool, json: bool) -> Result<(), ClientError> {
    let get_status = || api::get(client, routes::GetCluster);
    let is_contested = |status: &Status| status.tier.as_ref().is_some_and(|tier| tier.is_contested);
    let (_, status) = get_status().await?;
    if !is_contested(&status) {
        return report(json, &json!({}), "no other cluster contests the folder");
    }
    if !yes {
        confirm(
            "Let this cluster delete objects again? If this cluster is the copy, and the original is only \
             stopped, the original loses its data.",
        )?;
    }
    let (response, _) = api::post(client, routes::ClaimTier, &NoArguments {}).await?;
    let pending = |(_, status): &(Value, Status)| {
        is_contested(status).then(|| "waiting for the nodes to see the new ownership marker in the bucket".to_owned())
    };
    let text = "the folder is still contested: the other cluster is running, or the ownership marker cannot be written \
     to the bucket";
    let claimed = timeout(CLAIM_TIMEOUT, wait::until(client, get_status, pending)).await;
    claimed.map_err(|_| ClientError::Unhealthy(text.to_owned()))??;
    report(
        json,
        &response,
        "the folder belongs to this cluster, unless the other cluster runs and contests it again",
    )
}
