//! Bytes and streams by prefix.

use std::cmp::Reverse;

use weir_admin_api::policies::{PrefixUsage, Quota, StreamUsage, Usage, UsageQuery};
use weir_admin_api::routes;
use weir_protocol::input::{self, Input};

use super::problem::{Code, Problem};
use super::request::Parsed;
use super::routing::{Call, Routes};

pub(super) const DEFAULT_LIMIT: u32 = 10;
const MAX_LIMIT: u32 = 1000;

pub(super) fn add_to(router: &mut Routes) {
    router.add(usage);
}

async fn usage(call: Call<routes::GetUsage>, query: Parsed<UsageQuery>) -> Result<Usage, Problem> {
    let invalid = |text| Problem::new(Code::InvalidRequest, text);
    let UsageQuery { prefix, limit } = query?;
    let prefix = parse_prefix(&prefix)?;
    let limit = limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(invalid(format!("limit must be from 1 to {MAX_LIMIT}")));
    }
    let usage = call.node()?.policies.usage(&prefix.value, limit).await?;
    if usage.total.streams == 0 {
        refuse_mistake(&prefix)?;
    }
    let mut document = render(&prefix.value, &usage, limit);
    if let Some(quota) = call.node()?.policies.quota(&prefix.value).await {
        document.quota = Some(Quota {
            max_bytes: quota.policy.max_bytes,
            max_streams: quota.policy.max_streams,
            used_bytes: quota.used.bytes,
            used_streams: quota.used.streams,
        });
    }
    Ok(document)
}

/// A prefix as the cluster stores it: without a slash at either end.
pub(super) fn parse_prefix(text: &str) -> Result<Input<String>, Problem> {
    let invalid = |text| Problem::new(Code::InvalidRequest, format!("prefix: {text}"));
    let prefix = input::path(text).map_err(|error| invalid(error.to_string()))?;
    // The URL may be that of another cluster.
    if prefix.server.is_some() {
        return Err(invalid(format!(
            "leave out the server: write '{}'",
            render_prefix(&prefix.value)
        )));
    }
    Ok(prefix)
}

/// For a prefix that covers no stream: fails if it looks like a mistake.
pub(super) fn refuse_mistake(prefix: &Input<String>) -> Result<(), Problem> {
    if let Some(advice) = &prefix.advice {
        let text = format!("the prefix '{}' covers no stream; {advice}", prefix.value);
        return Err(Problem::new(Code::InvalidRequest, text));
    }
    Ok(())
}

pub(super) fn render_prefix(prefix: &str) -> String {
    if prefix.is_empty() { "/" } else { prefix }.to_owned()
}

pub(super) fn render(prefix: &str, usage: &weir_cluster::Usage, limit: u32) -> Usage {
    let mut prefixes: Vec<_> = usage.prefixes.iter().collect();
    prefixes.sort_by_key(|(_, totals)| Reverse((totals.bytes, totals.streams)));
    let prefixes = prefixes
        .iter()
        .take(limit as usize)
        .map(|(prefix, totals)| PrefixUsage {
            prefix: (*prefix).clone(),
            bytes: totals.bytes,
            streams: totals.streams,
        });
    Usage {
        prefix: render_prefix(prefix),
        bytes: usage.total.bytes,
        tiered_bytes: usage.tiered_bytes,
        streams: usage.total.streams,
        prefixes: prefixes.collect(),
        truncated: usage.truncated,
        largest: usage.largest.iter().map(render_stream).collect(),
        busiest: usage.busiest.iter().map(render_stream).collect(),
        kept_for_forks: usage.kept_for_forks.iter().map(render_stream).collect(),
        quota: None,
        drops: None,
    }
}

fn render_stream(stream: &weir_cluster::StreamUsage) -> StreamUsage {
    StreamUsage {
        name: stream.name.clone(),
        bytes: stream.bytes,
        bytes_per_minute: stream.bytes_per_minute,
    }
}
