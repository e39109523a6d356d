//! Policies by prefix. Every group has a copy of all, and each record caches what they mean for its stream, so that appends
//! look nothing up. After a change, a scan updates the records below the prefix.

use std::collections::BTreeMap;

use weir_protocol::StreamName;

use super::key::Key;
use super::{Limits, Totals, quota, sweep};
use crate::contract::Storage;
use crate::entry;
use crate::error::StorageError;
use crate::overlay::Overlay;
use crate::record::StreamRecord;
use crate::rows::Rows;

/// Retention and quota of the stream at a path, and of all streams below it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Policy {
    /// The path, without slashes at its ends. Empty for all streams.
    #[prost(string, tag = "1")]
    pub prefix: String,
    /// `None` leaves retention to shorter prefixes. Empty limits override theirs, and keep everything.
    #[prost(message, optional, tag = "2")]
    pub retention: Option<Limits>,
    /// The quota of stored bytes, in all groups together.
    #[prost(uint64, optional, tag = "3")]
    pub max_bytes: Option<u64>,
    /// The quota of streams, in all groups together.
    #[prost(uint64, optional, tag = "4")]
    pub max_streams: Option<u64>,
}

impl Policy {
    /// Whether it limits bytes or streams.
    #[must_use]
    pub fn has_quota(&self) -> bool {
        self.max_bytes.or(self.max_streams).is_some()
    }
}

/// All policies of a cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PolicySet {
    /// Counts changes; 0 before the first.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// At most one per prefix.
    #[prost(message, repeated, tag = "2")]
    pub policies: Vec<Policy>,
}

/// A policy, with the state of its enforcement.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PolicyState {
    /// The policy.
    #[prost(message, required, tag = "1")]
    pub policy: Policy,
    /// What counts against its quota, if it has one.
    #[prost(message, required, tag = "2")]
    pub used: Totals,
    /// Whether the scan of existing streams is unfinished.
    #[prost(bool, tag = "3")]
    pub pending: bool,
    /// The revision that introduced the quota.
    #[prost(uint64, tag = "4")]
    pub(super) quota_since: u64,
}

/// The policies as one store has them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupPolicies {
    /// See [`PolicySet::revision`].
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// Ordered by prefix.
    #[prost(message, repeated, tag = "2")]
    pub states: Vec<PolicyState>,
}

impl From<&GroupPolicies> for PolicySet {
    fn from(group: &GroupPolicies) -> Self {
        Self {
            revision: group.revision,
            policies: group.states.iter().map(|state| state.policy.clone()).collect(),
        }
    }
}

#[derive(prost::Message)]
struct Scan {
    #[prost(string, tag = "1")]
    prefix: String,
    #[prost(string, optional, tag = "2")]
    after: Option<String>,
}

/// The prefixes that cover a name, the longest first.
pub fn prefixes(name: &str) -> impl Iterator<Item = &str> {
    let parents = name.rmatch_indices('/').map(|(at, _)| &name[..at]);
    [name].into_iter().chain(parents).chain([""])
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

pub(super) fn install(overlay: &mut Overlay<'_, impl Rows>, set: PolicySet) -> Result<bool, StorageError> {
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
    for policy in set.policies {
        let mut state = old.remove(&policy.prefix).unwrap_or_default();
        if state.policy == policy {
            continue;
        }
        let toggles_quota = state.policy.has_quota() != policy.has_quota();
        if toggles_quota {
            (state.used, state.quota_since) = (Totals::default(), set.revision);
        }
        if toggles_quota || state.policy.retention != policy.retention {
            state.pending = true;
            save_scan(overlay, policy.prefix.clone(), None);
        }
        PolicyState { policy, ..state }.save(overlay);
    }
    for prefix in old.into_keys() {
        overlay.put_entry(Key::Policy(&prefix).encode(), None);
        save_scan(overlay, prefix, None);
    }
    Ok(true)
}

fn save_scan(overlay: &mut Overlay<'_, impl Rows>, prefix: String, after: Option<String>) {
    overlay.put_entry(Key::Scan(&prefix).encode(), entry::encode(&Scan { prefix, after }));
}

/// Advances the first unfinished scan by up to `limit` streams.
pub(super) fn scan(overlay: &mut Overlay<'_, impl Rows>, limit: usize, now: u64) -> Result<(), StorageError> {
    let (from, until) = Key::scans();
    let Some(Scan { prefix, mut after }) = entry::decode_all(&overlay.entries(&from, &until, limit.min(1))?)?.pop()
    else {
        return Ok(());
    };
    let streams = overlay.streams(&prefix, after.as_deref(), limit)?;
    let has_more = streams.len() == limit;
    for (name, mut record) in streams {
        after = Some(name.to_string());
        if prefixes(name.as_str()).any(|covering| covering == prefix) && overlay.ownership().owns(name.as_str()) {
            refresh(overlay, &name, &mut record, now)?;
            sweep::schedule(overlay, &name, &mut record, now);
            overlay.put_stream(&name, record);
        }
    }
    if has_more {
        save_scan(overlay, prefix, after);
        return Ok(());
    }
    overlay.put_entry(Key::Scan(&prefix).encode(), None);
    if let Some(state) = overlay.entry(&Key::Policy(&prefix).encode())? {
        PolicyState {
            pending: false,
            ..state
        }
        .save(overlay);
    }
    Ok(())
}

/// Makes a record reflect the current policies.
pub(super) fn refresh(
    overlay: &mut Overlay<'_, impl Rows>,
    name: &StreamName,
    record: &mut StreamRecord,
    now: u64,
) -> Result<(), StorageError> {
    let revision = overlay.entry(&Key::Revision.encode())?.unwrap_or(0);
    if revision == record.history.revision {
        return Ok(());
    }
    let covering =
        prefixes(name.as_str()).filter_map(|prefix| overlay.entry(&Key::Policy(prefix).encode()).transpose());
    let covering: Vec<PolicyState> = covering.collect::<Result<_, _>>()?;
    record.history.policy_limits = covering.iter().find_map(|state| state.policy.retention);
    // Earlier versions recorded only the wall clock, which may have been wrong.
    record.history.written_at.get_or_insert(now);
    quota::enroll(overlay, record, covering);
    record.history.revision = revision;
    Ok(())
}
