//! Adds up the streams below a path, in all groups.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use weir_budget::{Client, Held};
use weir_consensus::peer::{Method, Status};
use weir_protocol::usage::{MAX_SCANNED_STREAMS, PrefixUsage};
use weir_protocol::{Consistency, Fault};
use weir_storage::features::retention::{Totals, Usage, UsageQuery};

use super::ClusterStreams;
use crate::base::codec::Malformed;
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::{Bounded, Group, Scope, plain_reply};
use crate::replication::replicas::Router;

/// The memory of a prefix and its totals, beside its name.
const PREFIX_BYTES: u64 = 160;

/// Reads the record of each stream. Fails with [`Fault::TooManyStreams`] beyond `max_streams`.
pub(crate) async fn add_up(
    client: &Client,
    router: &Router,
    query: &UsageQuery,
    max_streams: u64,
) -> Result<Held<Usage>, Fault> {
    let within = |max_bytes| {
        let add_up = move |groups| add_up_groups(client, groups, query.clone(), max_streams, max_bytes);
        router.on_all(client, Consistency::Linearizable, add_up)
    };
    router.context().read_bounded(client, within).await
}

/// Leaves out the last prefixes beyond `max_bytes`. Gives up instead if the caller can reserve more.
async fn add_up_groups(
    client: &Client,
    groups: Vec<Arc<Group>>,
    mut query: UsageQuery,
    max_streams: u64,
    max_bytes: u64,
) -> Result<Bounded<Usage>, Fault> {
    let mut sum = Bounded {
        value: Usage::default(),
        bytes: 0,
        is_cut: false,
    };
    let mut prefix_bytes = PREFIX_BYTES;
    // One page at a time, so that clients' reads keep their threads.
    for group in groups {
        loop {
            let mut page = page(client, &group, &query).await?;
            query.after = page.next.take();
            let longest = page.prefixes.keys().map(String::len).max().unwrap_or(0);
            prefix_bytes = prefix_bytes.max(PREFIX_BYTES + longest as u64);
            let usage = &mut sum.value;
            usage.merge(page, query.ranked);
            if usage.total.streams > max_streams {
                return Err(Fault::TooManyStreams);
            }
            while usage.prefixes.len() as u64 * prefix_bytes > max_bytes {
                usage.prefixes.pop_last();
                usage.truncated = true;
                sum.is_cut = true;
            }
            sum.bytes = usage.prefixes.len() as u64 * prefix_bytes;
            if sum.is_cut && max_bytes < group.context().max_result_bytes() {
                return Ok(sum);
            }
            if query.after.is_none() {
                break;
            }
        }
    }
    Ok(sum)
}

impl ClusterStreams {
    /// The totals of all streams of one group. Reads the record of each.
    pub(crate) async fn totals_of(group: &Group) -> Result<Totals, Fault> {
        let mut query = UsageQuery::default();
        let mut totals = Totals::default();
        loop {
            let page = page(Client::node(), group, &query).await?;
            totals += page.total;
            query.after = page.next;
            if query.after.is_none() {
                return Ok(totals);
            }
        }
    }
}

async fn page(client: &Client, group: &Group, query: &UsageQuery) -> Result<Usage, Fault> {
    let result = local_page(group, query.clone()).await;
    let remote = |_| group.remote.ask(client, Method::Usage, query, READ_TIMEOUT);
    group
        .reader
        .with_failover(result, Consistency::Linearizable, remote)
        .await
}

async fn local_page(group: &Group, query: UsageQuery) -> Result<Usage, Fault> {
    group
        .reader
        .read_in(Scope::Whole, move |storage, now| storage.usage(&query, now))
        .await
}

pub(crate) async fn serve_usage(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    let query = UsageQuery::decode(body)?;
    Ok(plain_reply(local_page(group, query).await))
}

/// The usage below a path, for a client. If the path has too many streams to scan, returns the running totals of its quota.
pub(super) async fn of_path(client: &Client, streams: &ClusterStreams, path: &str) -> Result<Held<PrefixUsage>, Fault> {
    let query = UsageQuery {
        prefix: path.to_owned(),
        ..UsageQuery::default()
    };
    let quota = streams.quotas.of_path(path).await;
    let mut usage = Held::from(PrefixUsage::default());
    let total = match (
        add_up(client, &streams.router, &query, MAX_SCANNED_STREAMS).await,
        &quota,
    ) {
        (Ok(Held { value: scanned, memory }), _) => {
            usage.memory = memory;
            let prefixes = scanned.prefixes.into_iter();
            usage.prefixes = prefixes.map(|(path, used)| (path, used.bytes, used.streams)).collect();
            usage.truncated = scanned.truncated;
            scanned.total
        }
        (Err(Fault::TooManyStreams), Some(quota)) => {
            usage.truncated = true;
            quota.used
        }
        (Err(fault), _) => return Err(fault),
    };
    usage.bytes = total.bytes;
    usage.streams = total.streams;
    usage.max_bytes = quota.and_then(|quota| quota.max_bytes);
    usage.max_streams = quota.and_then(|quota| quota.max_streams);
    Ok(usage)
}
