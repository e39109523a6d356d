//! Policies by prefix. Every group has a copy of all, and each record caches what they mean for its stream, so that appends
//! look nothing up. After a change, a scan updates the records below the prefix.

use std::collections::BTreeMap;

use weir_protocol::{Feature, StreamName};

use super::key::Key;
use super::{GroupPolicies, Limits, PolicyState, Totals, pattern_of, prefixes, quota, sweep};
use crate::contract::Storage;
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};

#[derive(prost::Message)]
struct Scan {
    #[prost(string, tag = "1")]
    prefix: String,
    #[prost(string, optional, tag = "2")]
    after: Option<String>,
    /// The path to visit, if that is not `prefix`.
    #[prost(string, optional, tag = "3")]
    scope: Option<String>,
}

impl Scan {
    fn of(state: &PolicyState) -> Self {
        Self {
            prefix: state.policy.prefix.clone(),
            after: None,
            scope: state.each_child.then(|| state.scope().to_owned()),
        }
    }

    fn save(&self, overlay: &mut Overlay<'_>) {
        overlay.put_entry(Key::Scan(&self.prefix).encode(), entry::encode(self));
    }

    /// Restarts the scan from the first stream. An unfinished scan of a policy for each child keeps its wider scope.
    fn restart(mut self, overlay: &mut Overlay<'_>) -> Result<(), StorageError> {
        let unfinished: Option<Self> = overlay.entry(&Key::Scan(&self.prefix).encode())?;
        self.scope = self.scope.or(unfinished.and_then(|scan| scan.scope));
        self.save(overlay);
        Ok(())
    }
}

/// The revision of a store's policies.
pub fn revision(storage: &dyn Storage) -> Result<u64, StorageError> {
    let (from, until) = entry::only(Key::Revision.encode());
    Ok(entry::decode_all(&storage.entries(&from, &until, 1)?)?
        .pop()
        .unwrap_or(0))
}

/// A store's policies.
pub fn policies(storage: &dyn Storage) -> Result<GroupPolicies, StorageError> {
    let entries = storage.entries_of(&entry::only(Key::Revision.encode()), &Key::policies(), usize::MAX)?;
    let Some(((_, revision), states)) = entries.split_first() else {
        return Ok(GroupPolicies::default());
    };
    Ok(GroupPolicies {
        revision: entry::decode(revision)?,
        states: entry::decode_all(states)?,
    })
}

/// Whether [`super::Command::scan`] would find anything to do.
pub fn has_scans(storage: &dyn Storage) -> Result<bool, StorageError> {
    let (from, until) = Key::scans();
    Ok(!storage.entries(&from, &until, 1)?.is_empty())
}

pub(super) fn install(overlay: &mut Overlay<'_>, set: GroupPolicies) -> Result<bool, StorageError> {
    if set.revision <= overlay.entry(&Key::Revision.encode())?.unwrap_or(0) {
        return Ok(false);
    }
    overlay.put_entry(Key::Revision.encode(), entry::encode(&set.revision));
    let (from, until) = Key::policies();
    let old: Vec<PolicyState> = entry::decode_all(&overlay.entries(&from, &until, usize::MAX)?)?;
    let mut old: BTreeMap<_, _> = old
        .into_iter()
        .map(|state| (state.policy.prefix.clone(), state))
        .collect();
    for new in set.states {
        let state = old.remove(&new.policy.prefix).unwrap_or_default();
        if state.is_same(&new) {
            continue;
        }
        let toggles_quota = state.policy.has_quota() != new.policy.has_quota() || state.each_child != new.each_child;
        let changes_retention =
            state.policy.retention != new.policy.retention || state.delete_when_empty != new.delete_when_empty;
        let needs_scan = toggles_quota || changes_retention;
        if needs_scan {
            let widest = if state.each_child { &state } else { &new };
            Scan::of(widest).restart(overlay)?;
        }
        let changed = PolicyState {
            used: if toggles_quota { Totals::default() } else { state.used },
            quota_since: if toggles_quota { set.revision } else { state.quota_since },
            pending: state.pending || needs_scan,
            ..new
        };
        changed.save(overlay);
    }
    for (prefix, state) in old {
        overlay.put_entry(Key::Policy(&prefix).encode(), None);
        Scan::of(&state).restart(overlay)?;
    }
    Ok(true)
}

/// Lets the policies that retain all reach the streams of earlier rules. That drops nothing, so it need not wait for a change.
pub(crate) fn bind_holds(overlay: &mut Overlay<'_>) -> Result<(), StorageError> {
    let (from, until) = Key::policies();
    let states: Vec<PolicyState> = entry::decode_all(&overlay.entries(&from, &until, usize::MAX)?)?;
    let mut holds = states
        .iter()
        .filter(|state| state.policy.retention == Some(Limits::default()));
    holds.try_for_each(|state| Scan::of(state).restart(overlay))
}

/// Advances the first unfinished scan by up to `limit` streams.
pub(super) fn scan(overlay: &mut Overlay<'_>, limit: usize, at: Moment) -> Result<(), StorageError> {
    let (from, until) = Key::scans();
    let Some(mut scan) = entry::decode_all::<Scan>(&overlay.entries(&from, &until, limit.min(1))?)?.pop() else {
        return Ok(());
    };
    let prefix = scan.prefix.clone();
    let scope = scan.scope.clone().unwrap_or_else(|| prefix.clone());
    let streams = overlay.streams(&scope, scan.after.as_deref(), limit)?;
    let has_more = streams.len() == limit;
    for (name, mut record) in streams {
        scan.after = Some(name.to_string());
        if prefixes(name.as_str()).any(|covering| covering == scope) && overlay.ownership().owns(name.as_str()) {
            refresh(overlay, &name, &mut record, at)?;
            sweep::schedule(overlay, &name, &mut record, at.steady.as_millis());
            overlay.put_stream(&name, record);
        }
    }
    if has_more {
        scan.save(overlay);
        return Ok(());
    }
    overlay.put_entry(Key::Scan(&prefix).encode(), None);
    if let Some(mut state) = overlay.entry::<PolicyState>(&Key::Policy(&prefix).encode())? {
        state.pending = false;
        state.save(overlay);
    }
    Ok(())
}

/// Makes a record reflect the current policies.
pub(super) fn refresh(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    at: Moment,
) -> Result<(), StorageError> {
    let revision = overlay.entry(&Key::Revision.encode())?.unwrap_or(0);
    let may_bind = overlay.rules().has(Feature::BindingPolicies);
    let awaits_hold =
        may_bind && !record.retention.is_bound && record.retention.policy_limits == Some(Limits::default());
    if revision == record.retention.revision && !awaits_hold {
        return Ok(());
    }
    // The policies that cover the stream, each with its path, longest path first. A path's own policy precedes the pattern
    // that it shares with its siblings.
    let mut covering: Vec<(&str, PolicyState)> = Vec::new();
    for path in prefixes(name.as_str()) {
        if let Some(state) = overlay.entry::<PolicyState>(&Key::Policy(path).encode())?
            && !state.each_child
        {
            covering.push((path, state));
        }
        if overlay.rules().has(Feature::PolicyOptions)
            && let Some(pattern) = pattern_of(path)
            && let Some(state) = overlay.entry::<PolicyState>(&Key::Policy(&pattern).encode())?
            && state.each_child
        {
            covering.push((path, state));
        }
    }
    let retaining = covering.iter().find(|(_, state)| state.policy.retention.is_some());
    let limits = retaining.and_then(|(_, state)| state.policy.retention);
    let retained_all = record.retention.retains_all();
    if may_bind {
        record.retention.is_bound |= limits != record.retention.policy_limits || limits == Some(Limits::default());
    }
    record.retention.policy_limits = limits;
    if record.state == State::Live && record.retention.retains_all() != retained_all {
        // Reads have not renewed a TTL while it had no effect.
        record.touch(at);
        overlay.index_deadline(name, record, at);
    }
    record.retention.deletes_when_empty = retaining.is_some_and(|(_, state)| state.delete_when_empty);
    // Earlier versions recorded only the wall clock, which may have been wrong.
    record.retention.written_at.get_or_insert(at.steady.as_millis());
    quota::enroll(overlay, name, record, covering)?;
    record.retention.revision = revision;
    Ok(())
}
