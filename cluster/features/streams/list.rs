//! Lists streams across groups.

use std::future::ready;
use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_budget::{Client, Held};
use weir_consensus::peer::MemoryPermit;
use weir_protocol::list_filter::merge_by_update;
use weir_protocol::slot::SLOTS;
use weir_protocol::usage::MAX_SCANNED_STREAMS;
use weir_protocol::{
    Consistency, Fault, HeadError, ListFilter, ListPage, ListRequest, StreamName, StreamSummary, Timestamp,
};

use crate::base::limits::{LISTED_PER_STEP, MAX_LISTED_BYTES};
use crate::replication::group::Group;
use crate::replication::replicas::Router;

/// How many streams a group may have beyond its share. That is over ten standard deviations.
const BUDGET_MARGIN: u64 = 2000;

/// How many forks of one page are looked up at a time.
const CONCURRENT_LOOKUPS: usize = 16;

/// How many groups are read at a time.
const CONCURRENT_GROUPS: u64 = 16;

/// A list reads several groups at a time only within one part in so many of the working memory. It may wait long for one of them.
const MEMORY_PARTS: u64 = 4;

/// Reads from every group, and returns the first streams of all.
pub(crate) async fn page(
    client: &Client,
    router: &Router,
    request: ListRequest,
    filter: &ListFilter,
    consistency: Consistency,
) -> Result<Held<ListPage>, Fault> {
    let context = router.context();
    let scanned = if matches!(filter, ListFilter::Updated(_)) {
        LISTED_PER_STEP
    } else {
        0
    };
    let page_bytes = MAX_LISTED_BYTES.saturating_mul(request.limit.saturating_add(scanned) as u64);
    let groups = CONCURRENT_GROUPS.min(context.routing.now().groups.len() as u64);
    // One more page has the result so far.
    let pages = (context.working_memory.limit() / MEMORY_PARTS / page_bytes.max(1))
        .min(groups + 1)
        .max(2);
    let memory = context
        .reserve(client, context.max_result_bytes().min(page_bytes.saturating_mul(pages)))
        .await?;
    let concurrency = pages as usize - 1;
    let page = match filter {
        ListFilter::ForksOf(source) => forks(client, router, source, request, consistency).await?,
        ListFilter::Updated(updated_at) => {
            updated(client, router, &request, *updated_at, consistency, concurrency).await?
        }
        _ => by_name(client, router, &request, filter, consistency, concurrency).await?,
    };
    let bytes = MAX_LISTED_BYTES * page.streams.len() as u64;
    Ok(Held::new(page, memory, bytes))
}

async fn by_name(
    client: &Client,
    router: &Router,
    request: &ListRequest,
    filter: &ListFilter,
    consistency: Consistency,
    concurrency: usize,
) -> Result<ListPage, Fault> {
    let read_all = |groups: Vec<Arc<Group>>| async move {
        let read_parts = |limit: &dyn Fn(&Group) -> usize| {
            let limits = Vec::from_iter(groups.iter().map(|group| (Arc::clone(group), limit(group))));
            let part = move |(group, limit): (Arc<Group>, usize)| async move {
                let request = ListRequest {
                    limit,
                    ..request.clone()
                };
                let permit = &mut MemoryPermit::default();
                match filter {
                    ListFilter::Level(bytes) => group.reader.list_level(client, &request, *bytes, consistency).await,
                    _ => group.reader.list(client, request, consistency, permit).await,
                }
            };
            let parts = stream::iter(limits).map(part).buffer_unordered(concurrency);
            parts.try_fold(Merged::default(), |merged, part| {
                ready(Ok(merged.with(part, request.limit, filter)))
            })
        };
        // Every group has the folders of a level.
        if !matches!(filter, ListFilter::Level(_)) {
            let shares = read_parts(&|group| likely_share(request.limit, slots_of(router, group)));
            let merged = shares.await?;
            if merged.is_complete(request.limit) {
                return Ok(merged.page);
            }
        }
        let pages = read_parts(&|_| request.limit);
        Ok(pages.await?.page)
    };
    router.on_all(client, consistency, read_all).await
}

fn slots_of(router: &Router, group: &Group) -> usize {
    let table = router.context().routing.now();
    table.slots.iter().filter(|id| **id == group.id()).count()
}

/// How many streams of a page a group with so many slots hardly ever exceeds: the mean, and four standard deviations.
fn likely_share(limit: usize, slots: usize) -> usize {
    let mean = limit.saturating_mul(slots) / usize::from(SLOTS);
    limit.min(mean.saturating_add(4 * mean.isqrt() + 4))
}

/// The first streams of several groups' pages.
#[derive(Default)]
struct Merged {
    page: ListPage,
    /// The first name at which a group's page was cut off. That group may have any of the later ones.
    first_cut: Option<StreamName>,
}

impl Merged {
    fn with(mut self, part: ListPage, limit: usize, filter: &ListFilter) -> Self {
        if part.more {
            let last = part.streams.last().map(|stream| stream.name.clone());
            self.first_cut = self.first_cut.into_iter().chain(last).min();
        }
        let all = &mut self.page;
        all.streams.extend(part.streams);
        all.streams.sort_by(|left, right| left.name.cmp(&right.name));
        // A folder's streams are spread over the groups. An eventual list may find a stream in a parent that lags, and in its child.
        all.streams.dedup_by(|next, first| {
            let folder = filter.folder(first.name.as_str());
            next.name == first.name || folder.is_some_and(|folder| next.name.as_str().starts_with(folder))
        });
        all.more |= part.more || all.streams.len() > limit;
        all.streams.truncate(limit);
        self
    }

    /// Whether whole pages of all groups would have given the same.
    fn is_complete(&self, limit: usize) -> bool {
        let streams = &self.page.streams;
        let is_before =
            |cut: &StreamName| streams.len() == limit && streams.last().is_none_or(|last| last.name <= *cut);
        self.first_cut.as_ref().is_none_or(is_before)
    }
}

async fn updated(
    client: &Client,
    router: &Router,
    request: &ListRequest,
    updated_at: Option<Timestamp>,
    consistency: Consistency,
    concurrency: usize,
) -> Result<ListPage, Fault> {
    let part = |group: Arc<Group>| async move {
        // Names spread evenly, so a refusal costs about the limit, however many groups there are.
        let budget = MAX_SCANNED_STREAMS * slots_of(router, &group) as u64 / u64::from(SLOTS) + BUDGET_MARGIN;
        match group
            .reader
            .list_updated(client, request, updated_at, budget, consistency)
            .await?
        {
            (_, scanned) if scanned > budget => Err(Fault::TooManyStreams),
            part => Ok(part),
        }
    };
    let merge = |(mut page, scanned): (ListPage, u64), (part, count): (ListPage, u64)| {
        merge_by_update(&mut page, part, request.limit);
        ready(Ok((page, scanned + count)))
    };
    let read_all = |groups: Vec<Arc<Group>>| {
        let parts = stream::iter(groups).map(part).buffer_unordered(concurrency);
        parts.try_fold(Default::default(), merge)
    };
    let (page, scanned) = router.on_all(client, consistency, read_all).await?;
    if scanned > MAX_SCANNED_STREAMS {
        return Err(Fault::TooManyStreams);
    }
    Ok(page)
}

/// Lists a stream's forks. The source's group has their names, but only a fork's own group knows whether it still exists.
async fn forks(
    client: &Client,
    router: &Router,
    source: &StreamName,
    mut request: ListRequest,
    consistency: Consistency,
) -> Result<ListPage, Fault> {
    let mut page = ListPage::default();
    let limit = request.limit;
    request.limit = limit.saturating_add(CONCURRENT_LOOKUPS);
    loop {
        let asked = &request;
        let names = router
            .on(source, |group| async move {
                group.reader.fork_names(client, source, asked, consistency).await
            })
            .await?;
        request.after = names.get(request.limit - 1).map(ToString::to_string);
        let lookups = stream::iter(names).map(|name| fork(client, router, source, name, consistency));
        let mut lookups = lookups.buffered(CONCURRENT_LOOKUPS);
        while let Some(lookup) = lookups.next().await {
            let Some(summary) = lookup? else { continue };
            if page.streams.len() == limit {
                return Ok(ListPage { more: true, ..page });
            }
            page.streams.push(summary);
        }
        if request.after.is_none() {
            return Ok(page);
        }
    }
}

/// The stream `name`, if it is a fork of `source`.
async fn fork(
    client: &Client,
    router: &Router,
    source: &StreamName,
    name: StreamName,
    consistency: Consistency,
) -> Result<Option<StreamSummary>, Fault> {
    let asked = &name;
    let metadata = match router
        .on(asked, |group| async move {
            group.reader.head(client, asked, consistency).await
        })
        .await
    {
        Ok(described) => described.value,
        Err(HeadError::NotFound | HeadError::Gone) => return Ok(None),
        Err(HeadError::Fault(fault)) => return Err(fault),
    };
    let is_fork = metadata.fork.as_ref().is_some_and(|(forked, _)| forked == source);
    Ok(is_fork.then_some(StreamSummary { name, metadata }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_is_a_small_part_of_a_large_page() {
        let share = |limit, groups| likely_share(limit, usize::from(SLOTS) / groups);
        assert_eq!([share(1000, 1), share(1000, 16), share(3, 16)], [1000, 94, 3]);
    }
}
