//! Waits until the groups have acted on all that was deleted or has expired.
//!
//! Removing a fork releases its source in another group, which may remove that source and release the next one. The groups
//! cannot be read at one moment, so a release may pass from one that is not read yet to one that was read already. Hence the
//! wait ends only after a further round has shown that no release has removed a fork since the wait began. Otherwise it
//! begins again, as a new generation. Each generation shortens every chain, so the depth of the removed forks bounds their number,
//! even while clients keep deleting other chains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use weir_budget::Client;
use weir_consensus::peer::{Method, Status};
use weir_protocol::{Consistency, Fault, StreamName, Timestamp};
use weir_storage::contract::Storage;
use weir_storage::features::subscriptions;
use weir_storage::{MAX_FORK_DEPTH, Moment, StorageError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::codec::Malformed;
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::{Cascades, Group, NOT_SERVING, Scope, plain_reply};
use crate::replication::replicas::Router;

/// How many releases, and how many notifications, a group reports.
const PAGE: usize = 4096;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long one generation may take.
const GENERATION_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a group may fail to respond. Longer than an election.
const FAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a wait has timed out.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum PendingError {
    #[error(
        "group {0} has not removed its expired streams yet; with fewer than three nodes, removal takes ten minutes \
         for streams whose Stream-Expires-At passed during an outage"
    )]
    Expiry(u64),
    #[error("group {0} has not notified the other groups of its deleted streams yet")]
    Delivery(u64),
    #[error("a group that may still refer to deleted streams does not respond: {0}")]
    Group(#[from] Fault),
}

#[derive(Clone, Copy, prost::Message)]
struct Request {
    /// How long ago an erasure began. Unset for a backup, which waits for neither expiry nor notifications.
    #[prost(uint64, optional, tag = "1")]
    erasure_age_ms: Option<u64>,
}

/// One group's pending work.
#[derive(Clone, prost::Message)]
struct PendingDrops {
    /// The index of the last entry that the other fields reflect.
    #[prost(uint64, tag = "1")]
    applied: u64,
    #[prost(message, required, tag = "2")]
    cascades: Cascades,
    /// Whether streams wait for the expiry sweep.
    #[prost(bool, tag = "3")]
    has_due: bool,
    /// Identifies each undelivered release, and each notification of a stream that is gone.
    #[prost(uint64, repeated, tag = "4")]
    messages: Vec<u64>,
    /// Whether there may be more of them.
    #[prost(bool, tag = "5")]
    has_more: bool,
}

/// The pending work of all groups, by group.
type Round = BTreeMap<u64, PendingDrops>;

/// Waits until no source is kept for a fork that was deleted before the call.
pub(crate) async fn await_releases(router: &Router) -> Result<(), PendingError> {
    await_rounds(router, None).await
}

/// As [`await_releases`]. Also waits until expired streams are removed, and subscriptions are notified of all removed streams.
pub(super) async fn await_drops(router: &Router) -> Result<(), PendingError> {
    await_rounds(router, Some(Instant::now())).await
}

async fn await_rounds(router: &Router, erasure_began: Option<Instant>) -> Result<(), PendingError> {
    let mut wait = Wait::default();
    let mut generation_began = Instant::now();
    let mut responded_at = Instant::now();
    loop {
        let request = Request {
            erasure_age_ms: erasure_began.map(|began| began.elapsed().as_millis() as u64),
        };
        match read_round(router, request).await {
            Ok(round) => {
                responded_at = Instant::now();
                match wait.observe(&round) {
                    Step::Done => return Ok(()),
                    Step::Confirm => continue,
                    Step::NextGeneration => generation_began = Instant::now(),
                    Step::Wait(cause) if generation_began.elapsed() >= GENERATION_TIMEOUT => return Err(cause),
                    Step::Wait(_) => {}
                }
            }
            Err(fault) if responded_at.elapsed() >= FAULT_TIMEOUT => return Err(fault.into()),
            Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn read_round(router: &Router, request: Request) -> Result<Round, Fault> {
    let read = |group: Arc<Group>| async move { Ok::<_, Fault>((group.id(), pending_drops(&group, request).await?)) };
    let read_all = |groups: Vec<Arc<Group>>| try_join_all(groups.into_iter().map(read));
    let round = router
        .on_all(Client::node(), Consistency::Linearizable, read_all)
        .await?;
    Ok(round.into_iter().collect())
}

async fn pending_drops(group: &Group, request: Request) -> Result<PendingDrops, Fault> {
    let result = pending_drops_local(group, request).await;
    let remote = |_| {
        group
            .remote
            .ask(Client::node(), Method::PendingDrops, &request, READ_TIMEOUT)
    };
    group
        .reader
        .with_failover(result, Consistency::Linearizable, remote)
        .await
}

pub(crate) async fn serve_pending_drops(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    Ok(plain_reply(pending_drops_local(group, Request::decode(body)?).await))
}

async fn pending_drops_local(group: &Group, request: Request) -> Result<PendingDrops, Fault> {
    let machine = Arc::clone(&group.host.local().ok_or(NOT_SERVING)?.machine);
    let read = move |store: &dyn Storage, now: Moment| {
        // Reads causes before their effects: if work completes before one read, a later read finds its effect.
        let (applied, cascades) = machine.cascades();
        let cutoff = request
            .erasure_age_ms
            .map_or_else(Moment::default, |age_ms| earlier(now, age_ms));
        let mut pending = PendingDrops {
            applied,
            cascades,
            has_due: store.has_due(cutoff)?,
            ..PendingDrops::default()
        };
        pending.add_releases(store)?;
        if request.erasure_age_ms.is_some() {
            pending.add_notifications(store)?;
        }
        Ok(pending)
    };
    group.reader.read_in(Scope::Whole, read).await
}

fn earlier(now: Moment, millis: u64) -> Moment {
    let earlier = |at: Timestamp| Timestamp::from_millis(at.as_millis().saturating_sub(millis));
    Moment {
        steady: earlier(now.steady),
        wall: earlier(now.wall),
        settled: earlier(now.settled),
    }
}

impl PendingDrops {
    fn add_releases(&mut self, store: &dyn Storage) -> Result<(), StorageError> {
        let Some(replica) = store.replica() else { return Ok(()) };
        let releases = replica.outbox(PAGE)?;
        self.has_more |= releases.len() == PAGE;
        self.messages.extend(releases.iter().map(|release| release.fork_id));
        Ok(())
    }

    fn add_notifications(&mut self, store: &dyn Storage) -> Result<(), StorageError> {
        let notifications = subscriptions::notes(store, PAGE, 1, |_| true)?;
        self.has_more |= notifications.len() == PAGE;
        for notification in notifications {
            let name = StreamName::new(&notification.stream);
            let exists = name.is_ok_and(|name| store.head(&name, Moment::default()).is_ok());
            if !exists {
                let id = xxh3_64_with_seed(notification.stream.as_bytes(), notification.seen.incarnation);
                self.messages.push(id);
            }
        }
        Ok(())
    }
}

/// Decides from successive rounds when the wait ends.
#[derive(Default)]
struct Wait {
    current: Option<Generation>,
    /// At most how many generations are needed, the current one included, if that is known.
    remaining: Option<u32>,
    /// How many generations have finished.
    finished: u32,
}

struct Generation {
    /// Each group's applied index at the start.
    applied: BTreeMap<u64, u64>,
    /// The messages that were pending at the start and are not delivered yet, each after its group.
    awaited: BTreeSet<(u64, u64)>,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait(PendingError),
    /// All messages are delivered. The next round shows whether that has removed streams.
    Confirm,
    NextGeneration,
    Done,
}

impl Wait {
    fn observe(&mut self, round: &Round) -> Step {
        let Some(generation) = &mut self.current else {
            return self.begin(round);
        };
        if !generation.awaited.is_empty() {
            let listed = messages(round);
            let may_have_more = |group: &u64| round.get(group).is_some_and(|pending| pending.has_more);
            generation
                .awaited
                .retain(|message| listed.contains(message) || may_have_more(&message.0));
            return generation.step();
        }
        let depth = generation.depth_of_removed(round);
        self.remaining = match (depth, self.remaining) {
            (Some(depth), Some(remaining)) => Some(depth.min(remaining - 1)),
            (depth, _) => depth,
        };
        if self.remaining == Some(0) || self.finished >= MAX_FORK_DEPTH {
            return Step::Done;
        }
        self.current = None;
        self.finished += 1;
        Step::NextGeneration
    }

    fn begin(&mut self, round: &Round) -> Step {
        for (group, pending) in round {
            if pending.has_due {
                return Step::Wait(PendingError::Expiry(*group));
            }
            if pending.has_more {
                return Step::Wait(PendingError::Delivery(*group));
            }
        }
        let generation = self.current.insert(Generation {
            applied: round.iter().map(|(group, pending)| (*group, pending.applied)).collect(),
            awaited: messages(round),
        });
        generation.step()
    }
}

impl Generation {
    /// At most how many sources lie above any fork that was removed since the start. `None` if that is unknown.
    fn depth_of_removed(&self, round: &Round) -> Option<u32> {
        let mut deepest = 0;
        for (group, pending) in round {
            deepest = deepest.max(pending.cascades.depth_after(*self.applied.get(group)?)?);
        }
        Some(deepest)
    }

    fn step(&self) -> Step {
        match self.awaited.first() {
            Some((group, _)) => Step::Wait(PendingError::Delivery(*group)),
            None => Step::Confirm,
        }
    }
}

fn messages(round: &Round) -> BTreeSet<(u64, u64)> {
    let mut messages = BTreeSet::new();
    for (group, pending) in round {
        messages.extend(pending.messages.iter().map(|message| (*group, *message)));
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The applied index, the last cascade and the messages of the groups from 1 on.
    fn round(groups: &[(u64, u64, &[u64])]) -> Round {
        let pending = |(applied, cascaded_at, messages): &(u64, u64, &[u64])| PendingDrops {
            applied: *applied,
            cascades: Cascades::unknown_until(*cascaded_at),
            messages: messages.to_vec(),
            ..PendingDrops::default()
        };
        (1..).zip(groups.iter().map(pending)).collect()
    }

    fn steps(rounds: &[Round]) -> Vec<Step> {
        let mut wait = Wait::default();
        rounds.iter().map(|round| wait.observe(round)).collect()
    }

    #[test]
    fn later_deletes_do_not_prolong_wait() {
        let rounds = [
            round(&[(5, 2, &[7])]),
            round(&[(6, 2, &[7, 8])]),
            round(&[(7, 2, &[8])]),
            round(&[(8, 2, &[9])]),
        ];
        let waits = || Step::Wait(PendingError::Delivery(1));
        assert_eq!(steps(&rounds), [waits(), waits(), Step::Confirm, Step::Done]);
    }

    #[test]
    fn release_between_two_reads_begins_generation() {
        let rounds = [round(&[(5, 0, &[]), (9, 0, &[])]), round(&[(6, 6, &[]), (9, 0, &[])])];
        assert_eq!(steps(&rounds), [Step::Confirm, Step::NextGeneration]);
    }

    #[test]
    fn new_group_begins_generation() {
        let rounds = [round(&[(5, 0, &[])]), round(&[(6, 0, &[]), (1, 0, &[])])];
        assert_eq!(steps(&rounds), [Step::Confirm, Step::NextGeneration]);
    }

    #[test]
    fn expiry_and_unlisted_messages_are_awaited() {
        let with = |has_due, has_more| {
            Round::from([(
                1,
                PendingDrops {
                    has_due,
                    has_more,
                    ..PendingDrops::default()
                },
            )])
        };
        let rounds = [
            with(true, false),
            with(false, true),
            round(&[(5, 0, &[7])]),
            with(false, true),
            with(false, false),
        ];
        let waits = || Step::Wait(PendingError::Delivery(1));
        assert_eq!(
            steps(&rounds),
            [
                Step::Wait(PendingError::Expiry(1)),
                waits(),
                waits(),
                waits(),
                Step::Confirm
            ]
        );
    }

    /// How many generations it takes while every round shows the removal of a fork of the depth that `depth` returns.
    fn generations(depth: impl Fn(u32) -> u32) -> u32 {
        let mut wait = Wait::default();
        for index in 1.. {
            let mut round = round(&[(index, 0, &[])]);
            round.get_mut(&1).unwrap().cascades.record(depth(wait.finished), index);
            if wait.observe(&round) == Step::Done {
                break;
            }
        }
        wait.finished + 1
    }

    /// Also if the cascades never end.
    #[test]
    fn chain_depth_bounds_generations() {
        assert_eq!(generations(|_| 1), 2);
        assert_eq!(generations(|_| 30), 32);
        // Deeper chains that are deleted later do not count.
        assert_eq!(generations(|generation| if generation == 0 { 3 } else { 5000 }), 4);
        // The forks of early releases have no depth.
        assert_eq!(generations(|generation| if generation == 1 { u32::MAX } else { 1 }), 4);
        assert_eq!(generations(|_| u32::MAX), MAX_FORK_DEPTH + 1);
    }
}
