//! Compares the states of a group's replicas.
//!
//! The leader appends an entry that changes nothing. Each replica takes a view of its state when it applies that entry, hashes
//! it in the background, asks the others for their hashes, and judges itself.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use tokio::time::{Instant, sleep};
use weir_proto::raft::{self as pb, compare_reply::Progress, compare_request::Request};

use super::comparisons::Comparisons;
use super::encode::{self, Malformed};
use super::handle::Handle;
use super::history::Guards;
use super::observer::Observer;
use super::write_error::WriteError;
use super::writer::Writer;
use crate::peer::{CallError, Method, Status, TrafficClass};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a replica is waited for that has not applied the entry. It judges itself when it does.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);

/// Bounds of the pause between two requests for a hash.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Takes part in a replica's comparisons until it is closed.
async fn run(comparer: Weak<Comparer>, comparisons: Arc<Comparisons>, guards: Arc<Guards>) {
    loop {
        comparisons.begun.notified().await;
        if comparer
            .upgrade()
            .is_none_or(|comparer| comparer.handle.gate.is_closed())
        {
            return;
        }
        let Some((index, leader, hash)) = comparisons.hash_latest(&guards).await else {
            continue;
        };
        if let Some(hash) = hash {
            let others = other_hashes(&comparer, index).await;
            if let Some(comparer) = comparer.upgrade()
                && is_outvoted(&hash, &others, comparer.handle.id, leader)
            {
                comparer.handle.diverge(format!(
                    "its state at entry {index} differs from that of the other replicas"
                ));
            }
        }
        comparisons.ended.send_replace(index);
    }
}

/// Whether replica `id` is the one that is wrong. The most common hash counts, and among equally common ones the leader's, and
/// then that of the lowest id. So all replicas that see the same hashes agree, and one of them stays.
fn is_outvoted(own: &Bytes, others: &BTreeMap<u64, Bytes>, id: u64, leader: u64) -> bool {
    let all = || others.iter().chain([(&id, own)]);
    let rank = |(replica, hash): &(&u64, &Bytes)| {
        let count = all().filter(|(_, other)| other == hash).count();
        (count, **replica == leader, std::cmp::Reverse(**replica))
    };
    all().max_by_key(rank).is_some_and(|(_, hash)| hash != own)
}

/// The hashes of the other members, by replica id. Waits for those that are working on theirs.
async fn other_hashes(comparer: &Weak<Comparer>, index: u64) -> BTreeMap<u64, Bytes> {
    let began = Instant::now();
    let mut hashes = BTreeMap::new();
    while let Some(comparer) = comparer.upgrade().filter(|comparer| !comparer.handle.gate.is_closed()) {
        let mut missing = comparer.observer.status().members;
        missing.retain(|id, _| *id != comparer.handle.id && !hashes.contains_key(id));
        let calls = missing
            .iter()
            .map(|(id, node)| comparer.call(*id, *node, Request::Index(index)));
        let calls = Vec::from_iter(calls);
        // The replica's files must not stay open for these calls.
        drop(comparer);
        let mut is_complete = true;
        for (id, reply) in missing.keys().zip(join_all(calls).await) {
            let reply = reply.unwrap_or_default();
            match reply.progress() {
                Progress::Hashed => {
                    hashes.insert(*id, reply.hash);
                }
                Progress::Hashing => is_complete = false,
                Progress::Behind if began.elapsed() < LAG_TIMEOUT => is_complete = false,
                Progress::Behind | Progress::Absent => {}
            }
        }
        if is_complete {
            break;
        }
        pause(began).await;
    }
    hashes
}

async fn pause(began: Instant) {
    sleep((began.elapsed() / 2).clamp(MIN_PAUSE, MAX_PAUSE)).await;
}

/// Whether a leader has put off a comparison, because its node is hashing another state.
fn is_hashing(error: &CallError) -> bool {
    let CallError::Refused {
        status: Status::Unavailable,
        body,
    } = error
    else {
        return false;
    };
    pb::CompareReply::decode(body.clone()).is_ok_and(|reply| reply.progress() == Progress::Hashing)
}

/// Compares a replica's state with those of the others.
pub struct Comparer {
    handle: Handle,
    observer: Observer,
    writer: Writer,
    comparisons: Arc<Comparisons>,
    /// Held by a leader while it begins a comparison.
    beginning: tokio::sync::Mutex<()>,
}

impl Comparer {
    /// Also starts the task that judges the replica.
    pub(super) fn start(handle: &Handle, observer: &Observer, comparisons: Arc<Comparisons>) -> Arc<Self> {
        let comparer = Arc::new(Self {
            handle: handle.clone(),
            observer: observer.clone(),
            writer: Writer::new(handle, observer),
            comparisons: Arc::clone(&comparisons),
            beginning: tokio::sync::Mutex::default(),
        });
        tokio::spawn(run(Arc::downgrade(&comparer), comparisons, Arc::clone(&handle.guards)));
        comparer
    }

    /// Ends that task, once the replica's gate is closed.
    pub(super) fn close(&self) {
        self.comparisons.close();
    }

    /// Has the group compare its states, unless it has done so within `max_age`, and waits until this replica has judged itself.
    /// All nodes must understand the entry.
    ///
    /// # Errors
    /// If the group has no leader, or this replica did not take part.
    pub async fn compare(&self, max_age: Duration) -> Result<(), WriteError> {
        let failed = |reason: &str| WriteError::Refused(reason.to_owned());
        let began = Instant::now();
        let index = loop {
            if self.handle.gate.is_closed() {
                return Err(failed("the replica is closed"));
            }
            let leader = self.observer.leader().leader;
            let (leader, node) = leader.ok_or_else(|| failed("the group has no leader"))?;
            let max_age_ms = u64::try_from(max_age.saturating_add(began.elapsed()).as_millis()).unwrap_or(u64::MAX);
            match self.call(leader, node, Request::MaxAgeMs(max_age_ms)).await {
                Ok(reply) => break reply.index,
                Err(error) if is_hashing(&error) => pause(began).await,
                Err(_) => return Err(failed("the group's leader did not respond")),
            }
        };
        let applied = tokio::time::timeout(LAG_TIMEOUT, self.observer.until_applied(index)).await;
        applied.map_err(|_| failed("the replica is behind its leader"))??;
        let mut ended = self.comparisons.ended.subscribe();
        while *ended.borrow_and_update() < index {
            let is_begun = self.comparisons.latest.lock().iter().any(|kept| kept.index >= index);
            if !is_begun {
                return Err(failed("the replica has missed the comparison"));
            }
            let _ = tokio::time::timeout(MAX_PAUSE, ended.changed()).await;
        }
        Ok(())
    }

    fn call(
        &self,
        to: u64,
        node: u64,
        request: Request,
    ) -> impl Future<Output = Result<pb::CompareReply, CallError>> + use<> {
        let address = self.handle.address(to, node);
        let request = pb::CompareRequest { request: Some(request) };
        let body = request.encode_to_vec().into();
        let response = self
            .handle
            .peers
            .start(address, TrafficClass::Control, Method::Compare, body, CALL_TIMEOUT);
        async move { pb::CompareReply::decode(response.await?).map_err(|_| CallError::Broken) }
    }

    pub(super) async fn respond_to_compare(&self, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        let reply = match pb::CompareRequest::decode(body)?.request.ok_or(Malformed)? {
            Request::Index(index) => self.hash_at(index),
            Request::MaxAgeMs(max_age_ms) => match self.begin_comparison(Duration::from_millis(max_age_ms)).await {
                Ok(index) => pb::CompareReply {
                    index,
                    ..pb::CompareReply::default()
                },
                Err(progress) => {
                    let mut reply = pb::CompareReply::default();
                    reply.set_progress(progress);
                    return Ok((Status::Unavailable, reply.encode_to_vec().into()));
                }
            },
        };
        Ok((Status::Done, reply.encode_to_vec().into()))
    }

    fn hash_at(&self, index: u64) -> pb::CompareReply {
        // Read first: a comparison is recorded before its entry counts as applied.
        let has_applied = self.observer.has_applied(index);
        let latest = self.comparisons.latest.lock();
        let (progress, hash) = match latest.iter().find(|kept| kept.index == index) {
            Some(comparison) => (comparison.progress, comparison.hash.clone()),
            None if has_applied => (Progress::Absent, Bytes::new()),
            None => (Progress::Behind, Bytes::new()),
        };
        pb::CompareReply {
            index,
            progress: progress.into(),
            hash,
        }
    }

    /// Returns the index of a comparison that is at most `max_age` old. Fails with [`Progress::Hashing`] if one can begin later.
    async fn begin_comparison(&self, max_age: Duration) -> Result<u64, Progress> {
        let oldest = Instant::now().checked_sub(max_age);
        let _beginning = self.beginning.lock().await;
        let recent = || {
            let latest = self.comparisons.latest.lock();
            let last = latest.back().filter(|last| Some(last.applied_at) >= oldest)?;
            Some(last.index)
        };
        if recent().is_none() {
            // The group's writes wait while its leader flushes the store for a view. Beside a hash, which reads a whole store,
            // that can take seconds.
            let _permit = self
                .handle
                .guards
                .hashing
                .try_acquire()
                .map_err(|_| Progress::Hashing)?;
            let written = async {
                self.writer
                    .propose_encoded(None, encode::comparison(), None)
                    .await?
                    .await
            };
            let Ok(Ok(_)) = tokio::time::timeout(CALL_TIMEOUT, written).await else {
                return Err(Progress::Absent);
            };
        }
        recent().ok_or(Progress::Absent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas 1, 2 and so on have the letters as their hashes. Returns those that find themselves wrong.
    fn outvoted(hashes: &'static str, leader: u64) -> Vec<u64> {
        let all = BTreeMap::from_iter((1..).zip(hashes.as_bytes().chunks(1).map(Bytes::from_static)));
        let is_wrong = |id: &u64| {
            let mut others = all.clone();
            let own = others.remove(id).unwrap();
            is_outvoted(&own, &others, *id, leader)
        };
        all.keys().copied().filter(is_wrong).collect()
    }

    #[test]
    fn most_common_hash_counts_then_the_leaders() {
        assert_eq!(outvoted("aaa", 1), [0; 0]);
        assert_eq!(outvoted("aab", 1), [3]);
        assert_eq!(outvoted("baa", 1), [1]);
        assert_eq!(outvoted("abc", 2), [1, 3]);
        assert_eq!(outvoted("ab", 2), [1]);
        assert_eq!(outvoted("ab", 3), [2]);
        assert_eq!(outvoted("aabbc", 4), [1, 2, 5]);
        assert_eq!(outvoted("a", 2), [0; 0]);
    }
}
