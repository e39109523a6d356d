//! The model of trims, limits and policies, as `docs/retention.md` promises them.
//!
//! A trim only moves a number here. The manual leaves open when exactly limits drop a message, so the model gives bounds, and
//! adopts the store's earliest offset if that lies within them.

use std::ops::RangeInclusive;

use weir_protocol::{Feature, Offset, Retention, StreamName, TrimError};
use weir_storage::features::retention::{self, Command, PolicySet, Totals, Usage, UsageQuery};
use weir_storage::{Moment, Storage};

use super::world::{Life, Stream, World};
use crate::support::offset;

/// What the model knows of a stream for retention.
#[derive(Debug, Clone, Default)]
pub(super) struct Kept {
    pub(super) earliest: u64,
    /// The source's earliest offset when this fork was created.
    pub(super) inherited_from: u64,
    pub(super) own_limits: Retention,
    /// Whether a policy that retains all has reached it, so that it does not expire.
    pub(super) is_held: bool,
    /// The steady time of each write, and the tail after it.
    pub(super) writes: Vec<(u64, u64)>,
    /// Whether it had forks before version 5. Those may keep more than they need.
    pub(super) had_early_forks: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Policies {
    pub(super) set: PolicySet,
    /// The steady time at which a change last reached streams.
    changed_ms: u64,
}

impl Policies {
    /// Returns whether the command installs policies.
    pub(super) fn apply(&mut self, command: &Command, at: Moment) -> bool {
        let newer = command.install.clone().filter(|set| set.revision > self.set.revision);
        if newer.is_some() || command.scan > 0 {
            self.changed_ms = self.changed_ms.max(at.steady.as_millis());
        }
        newer.map(|set| self.set = set).is_some()
    }
}

fn covers(prefix: &str, name: &StreamName) -> bool {
    prefix.is_empty() || format!("{name}/").starts_with(&format!("{prefix}/"))
}

impl Stream {
    /// The last message boundary at or before a position.
    pub(super) fn boundary(&self, position: u64) -> u64 {
        let ends = self.messages.iter().scan(0, |end, message| {
            *end += message.len() as u64;
            Some(*end)
        });
        ends.take_while(|end| *end <= position).last().unwrap_or(0)
    }

    /// The end of what was written by this time.
    fn written_by(&self, time_ms: u64) -> u64 {
        let writes = self.kept.writes.iter().take_while(|(at_ms, _)| *at_ms <= time_ms);
        writes.last().map_or(0, |(_, end)| *end)
    }
}

impl World {
    pub(super) fn trim(&mut self, name: &StreamName, before: Offset, at: Moment) -> Result<Offset, TrimError> {
        match self.streams.get_mut(name).filter(|stream| !stream.is_over(at)) {
            None => Err(TrimError::NotFound),
            Some(stream) if stream.life == Life::Deleted => Err(TrimError::Gone),
            Some(stream) if before.position() > stream.tail() => Err(TrimError::OffsetBeyondTail),
            Some(stream) => {
                stream.kept.earliest = stream.kept.earliest.max(before.position());
                Ok(offset(stream.kept.earliest))
            }
        }
    }

    /// The limits of the longest prefix that has any.
    fn policy(&self, name: &StreamName) -> Option<retention::Limits> {
        let policies = self.policies.set.policies.iter();
        let covering = policies.filter(|policy| covers(&policy.prefix, name) && policy.retention.is_some());
        covering.max_by_key(|policy| policy.prefix.len())?.retention
    }

    pub(super) fn retains_all(&self, name: &StreamName) -> bool {
        self.rules.has(Feature::BindingPolicies) && self.policy(name) == Some(retention::Limits::default())
    }

    /// The lower of the stream's own limits and its policy's.
    pub(super) fn limits(&self, name: &StreamName) -> Retention {
        let own = self.streams[name].kept.own_limits;
        let lower = |own: Option<u64>, policy: Option<u64>| own.into_iter().chain(policy).min();
        match self.policy(name) {
            _ if self.retains_all(name) => Retention::default(),
            Some(policy) if !own.is_limited() || self.rules.has(Feature::BindingPolicies) => Retention {
                bytes: lower(own.bytes, policy.bytes),
                seconds: lower(own.seconds, policy.seconds),
            },
            _ => own,
        }
    }

    /// The earliest offset: from what it must be once all sweeps are done, to what it may be.
    pub(super) fn earliest_bounds(&self, name: &StreamName, now_ms: u64) -> RangeInclusive<u64> {
        let (stream, limits) = (&self.streams[name], self.limits(name));
        let by_size = limits
            .bytes
            .map_or(0, |bytes| stream.boundary(stream.tail().saturating_sub(bytes)));
        let least = stream.kept.earliest.max(by_size);
        let Some(period_ms) = limits.seconds.map(|seconds| seconds * 1000) else {
            return least..=least;
        };
        let overdue_ms = now_ms - period_ms - period_ms / 32 - 2_000;
        // Messages from before a policy go at most one period after it.
        let is_dated = self.policies.changed_ms <= overdue_ms;
        let overdue = if is_dated { stream.written_by(overdue_ms) } else { 0 };
        least.max(overdue)..=least.max(stream.written_by(now_ms - period_ms))
    }

    /// The stream's own bytes that lie at or after `earliest`, or that a fork has inherited.
    fn needed_bytes(&self, stream: &Stream, earliest: u64) -> u64 {
        let forks = self.streams.values().filter(|fork| fork.source_id() == Some(stream.id));
        let mut ranges: Vec<_> = forks.map(|fork| (fork.kept.inherited_from, fork.base())).collect();
        ranges.push((earliest, stream.tail()));
        ranges.sort_unstable();
        let (mut counted_until, mut bytes) = (stream.base(), 0);
        for (start, end) in ranges {
            bytes += end.saturating_sub(start.max(counted_until));
            counted_until = counted_until.max(end);
        }
        bytes
    }

    /// Each stream stores what it needs, and no more unless a sweep is due. Quotas count exactly that.
    pub(crate) fn compare_usage(&self, storage: &dyn Storage, now: Moment) {
        let usage = |prefix: &str| {
            let query = UsageQuery {
                prefix: prefix.to_owned(),
                ranked: u32::MAX,
                ..UsageQuery::default()
            };
            storage.usage(&query, now).unwrap()
        };
        let Usage { largest, .. } = usage("");
        let stored = |name: &StreamName| {
            let found = largest.iter().find(|stream| stream.name == name.as_str());
            found.map_or(0, |stream| stream.bytes)
        };
        let due = retention::due(storage, now.steady, usize::MAX).unwrap();
        for (name, stream) in &self.streams {
            // Nobody sees how far limits have trimmed a tombstone.
            let visible_from = if stream.life == Life::Live {
                stream.kept.earliest
            } else {
                stream.tail()
            };
            let may_keep_more = stream.kept.had_early_forks || due.contains(name);
            let kept_from = if may_keep_more { 0 } else { stream.kept.earliest };
            let bounds = self.needed_bytes(stream, visible_from)..=self.needed_bytes(stream, kept_from);
            assert!(
                bounds.contains(&stored(name)),
                "{name} stores {}, not {bounds:?}",
                stored(name)
            );
        }
        let policies = retention::policies(storage).unwrap();
        assert_eq!(PolicySet::from(&policies), self.policies.set);
        for state in &policies.states {
            let prefix = &state.policy.prefix;
            let names = self.streams.keys().filter(|name| covers(prefix, name));
            let recount = Totals {
                bytes: names.clone().map(stored).sum(),
                streams: names.count() as u64,
            };
            assert_eq!(usage(prefix).total, recount, "the usage of {prefix:?}");
            if state.pending {
                assert!(retention::has_scans(storage).unwrap(), "{prefix:?} stays pending");
            } else if state.policy.has_quota() {
                assert_eq!(state.used, recount, "the quota of {prefix:?}");
            }
        }
    }
}
