//! Adds up the streams below a prefix, page by page. Pages of any groups merge into one result of bounded size.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use weir_protocol::StreamName;

use super::{Limits, StreamUsage, Totals, Usage, UsageQuery, pattern_of, prefixes};
use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::limits::USAGE_PAGE_STREAMS;
use crate::types::moment::Moment;
use crate::types::ranges;
use crate::types::record::{State, StreamRecord};
use crate::types::view::View;

impl Usage {
    fn add(&mut self, prefix: &str, name: &StreamName, record: &StreamRecord, now: u64) {
        let bytes = record.stored_bytes();
        self.total += Totals::of_stream(bytes);
        self.tiered_bytes += ranges::size(&record.tiered());
        let below = prefixes(name.as_str())
            .skip(1)
            .take_while(|longer| longer.len() > prefix.len());
        if let Some(child) = below.last() {
            *self.prefixes.entry(child.to_owned()).or_default() += Totals::of_stream(bytes);
        }
        let stream = StreamUsage {
            name: name.to_string(),
            bytes,
            bytes_per_minute: record.retention.bytes_per_minute(now),
        };
        if matches!(record.state, State::Deleted | State::Expired) {
            self.kept_for_forks.push(stream.clone());
        }
        self.largest.push(stream.clone());
        self.busiest.push(stream);
    }
}

/// See [`crate::contract::Queries::usage`].
pub(crate) fn usage(
    view: &dyn View,
    ownership: &crate::features::split::Ownership,
    query: &UsageQuery,
    at: Moment,
) -> Result<Usage, StorageError> {
    let previewed = query.preview.iter().flat_map(|set| &set.policies);
    let previewed: BTreeMap<&str, Limits> = previewed
        .filter_map(|policy| Some((&*policy.prefix, policy.retention?)))
        .collect();
    let mut page = Usage::default();
    let mut visited = 0;
    let now = at.steady.as_millis();
    let mut visit = |name: StreamName, record: StreamRecord| {
        if ownership.owns(name.as_str()) {
            page.add(&query.prefix, &name, &record, now);
            if query.preview.is_some()
                && let Some(dropped) = drops(record, previewed_limits(&previewed, name.as_str()), at)
            {
                page.drops += dropped;
            }
        }
        visited += 1;
        page.next = (visited == USAGE_PAGE_STREAMS).then(|| name.to_string());
        continue_if(page.next.is_none())
    };
    // Visit the stream at the path, then the streams below it. Many other names may begin with the same bytes: a query for
    // `users/1` must not read the streams below `users/10`.
    let mut below = query.prefix.clone();
    if !below.is_empty() {
        view.streams(&below, query.after.as_deref(), &mut |name, record| {
            if name.as_str() == below {
                let _ = visit(name, record);
            }
            ControlFlow::Break(())
        })?;
        below.push('/');
    }
    view.streams(&below, query.after.as_deref(), &mut visit)?;
    page.rank(query.ranked);
    Ok(page)
}

/// The limits of the previewed policy with the longest prefix that covers a stream.
fn previewed_limits(previewed: &BTreeMap<&str, Limits>, name: &str) -> Option<Limits> {
    if previewed.is_empty() {
        return None;
    }
    for path in prefixes(name) {
        if let Some(limits) = previewed.get(path) {
            return Some(*limits);
        }
        if let Some(pattern) = pattern_of(path)
            && let Some(limits) = previewed.get(pattern.as_str())
        {
            return Some(*limits);
        }
    }
    None
}

/// What a stream would lose under a policy with these limits, or without one.
fn drops(mut record: StreamRecord, policy: Option<Limits>, at: Moment) -> Option<Totals> {
    if record.state != State::Live || record.is_expired(at) {
        return None;
    }
    let retained_all = record.retention.retains_all();
    record.retention.policy_limits = policy;
    record.touch(at);
    let retention = &record.retention;
    let tail = record.tail;
    let limits = if retained_all { retention.limits() } else { policy? };
    let target = if record.is_expired(at) {
        tail.position()
    } else {
        limits
            .size_target(tail)
            .max(retention.age_target(limits, tail, at.steady.as_millis()))
    };
    (target > retention.earliest).then(|| Totals::of_stream(target - retention.earliest))
}
