//! Requests to a group's replicas on other nodes.
//!
//! | file | contents |
//! |---|---|
//! | `watch` | a watch on another node's replica |

pub(super) mod watch;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;
use weir_budget::{Client, Kind, Pool};
use weir_consensus::limits::MAX_GROUP_REMOTE_READS;
use weir_consensus::peer::{Address, CallError, Method, Status, TrafficClass};
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Fault, Timestamp};
use weir_storage::Moment;

use crate::base::codec::fault_from_pb;
use crate::base::limits::LEADER_PAUSE;
use crate::replication::group::clock::{offset_ms, time_at};
use crate::replication::group::faults::UNREACHABLE;
use crate::replication::group::host::Host;
use crate::replication::group::leader::LeaderTracker;
use crate::replication::group::trace::Spans;
use crate::replication::group::wait::until_changed;

/// Asks a group's replicas on other nodes.
pub(crate) struct Remote {
    host: Arc<Host>,
    leader: Arc<LeaderTracker>,
    /// Limits the concurrent requests.
    places: Arc<Pool>,
    /// The steady clock in the last response, minus this machine's monotonic clock.
    offset_ms: Mutex<Option<i64>>,
}

impl Remote {
    pub(super) fn new(host: &Arc<Host>, leader: &Arc<LeaderTracker>) -> Self {
        Self {
            host: Arc::clone(host),
            leader: Arc::clone(leader),
            places: Pool::new(Kind::GroupQueue, MAX_GROUP_REMOTE_READS as u64, 0),
            offset_ms: Mutex::default(),
        }
    }

    /// Sends a request to one replica after the other, until one responds with intact data.
    pub(crate) async fn ask<R: Message + Default>(
        &self,
        client: &Client,
        method: Method,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<R, Fault> {
        self.ask_with(client, Consistency::Linearizable, method, request, timeout)
            .await
    }

    /// As [`Self::ask`]. Any replica that this node reaches can serve an eventual request, even if the node is cut off or stalled.
    pub(crate) async fn ask_with<R: Message + Default>(
        &self,
        client: &Client,
        consistency: Consistency,
        method: Method,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<R, Fault> {
        // A watch waits for a change that may never come. Its traffic class has room for many of them.
        let (class, _permit) = match method {
            Method::Wait => (TrafficClass::Watch, None),
            _ => {
                let permit = self.places.try_reserve(client, 1).map_err(|_| Fault::Overloaded)?;
                (TrafficClass::Read, Some(permit))
            }
        };
        let body = Bytes::from(request.encode_to_vec());
        let deadline = Instant::now() + timeout;
        let mut attempt = 0;
        let mut damaged = Vec::new();
        let mut failure = UNREACHABLE;
        while Instant::now() < deadline && !self.has_no_usable_replica(&damaged) {
            if let Some(fault) = self.outage_for(consistency) {
                return Err(fault);
            }
            if self.host.has_only_replica() {
                // The only replica has moved to this node meanwhile. The router retries, and finds it.
                return Err(weir_storage::features::split::WRONG_GROUP);
            }
            if let Some((replica, node)) = self.next_reader(attempt, &damaged) {
                let address = Address {
                    node,
                    group: self.host.id,
                    from: 0,
                    to: replica,
                };
                let time_left = deadline.saturating_duration_since(Instant::now());
                let spans = Spans::current().forward(&address);
                let call = self
                    .host
                    .context
                    .peers
                    .call(address, class, method, body.clone(), time_left);
                // The other node may be paused, or its connection cut. This node may learn sooner that it is to blame.
                let is_hopeless = || self.host.avoids(node) || self.outage_for(consistency).is_some();
                let response = until_changed(call, is_hopeless).await;
                let response = response.unwrap_or(Err(CallError::Timeout));
                if let Err(error) = &response {
                    spans.fail(error);
                }
                match response {
                    Ok(response) => return R::decode(response).map_err(|_| UNREACHABLE),
                    Err(CallError::Refused {
                        status: Status::Damaged,
                        body,
                    }) => {
                        let fault = pb::Failure::decode(body)
                            .ok()
                            .and_then(|fault| fault_from_pb(&fault).ok());
                        failure = fault.unwrap_or(UNREACHABLE);
                        damaged.push(node);
                        continue;
                    }
                    Err(CallError::Refused {
                        status: Status::WrongGroup,
                        ..
                    }) => return Err(weir_storage::features::split::WRONG_GROUP),
                    Err(error) if error.is_away() => self.leader.forget(replica),
                    // The replica may only be overloaded. It still leads, so writes still go to it.
                    Err(_) => {}
                }
            }
            attempt += 1;
            tokio::time::sleep(LEADER_PAUSE).await;
        }
        Err(failure)
    }

    /// Whether all other nodes with a replica are silent or stalled, or are among the `damaged` ones.
    fn has_no_usable_replica(&self, damaged: &[u64]) -> bool {
        let others = self.host.other_replicas();
        let is_unusable = |(_, node): &(u64, u64)| self.host.avoids(*node) || damaged.contains(node);
        !others.is_empty() && others.iter().all(is_unusable)
    }

    /// The outage of this node, if it concerns requests with this consistency.
    fn outage_for(&self, consistency: Consistency) -> Option<Fault> {
        if consistency == Consistency::Linearizable {
            self.leader.node_outage()
        } else {
            None
        }
    }

    /// The remote replica to ask next.
    fn next_reader(&self, attempt: usize, damaged: &[u64]) -> Option<(u64, u64)> {
        let is_candidate = |(_, node): &(u64, u64)| {
            *node != self.host.context.node && !self.host.avoids(*node) && !damaged.contains(node)
        };
        let leader = self.leader.current().filter(is_candidate);
        let table = self.host.context.routing.now();
        let candidates = table.replicas(self.host.id).iter().copied().filter(is_candidate);
        let is_behind = self.host.voting().is_some_and(|local| local.lag().is_some());
        choose_reader(attempt, leader, candidates, is_behind)
    }

    /// The time that goes with the last read of subscriptions, which another node may have served.
    pub(crate) fn reported_now(&self) -> Moment {
        let time = &self.host.context.time;
        let is_local = self.host.serving().is_some_and(|local| local.is_caught_up());
        let remote_offset_ms = *self.offset_ms.lock();
        match remote_offset_ms {
            Some(offset_ms) if !is_local => time.moment(time_at(offset_ms, time.monotonic_ms())),
            _ => self.host.now(),
        }
    }

    /// Records the steady clock in a response from another node. `steady` is 0 if the response has none.
    pub(crate) fn record_remote_time(&self, steady: u64) {
        let now_ms = self.host.context.time.monotonic_ms();
        *self.offset_ms.lock() = (steady != 0).then(|| offset_ms(Timestamp::from_millis(steady), now_ms));
    }
}

/// Alternates between the leader and its followers, which take turns.
///
/// The leader comes first, as it needs no read index from another node. But a replica that is behind begins with a follower:
/// its link to the leader may be the cause, and reads would only add to that link's load.
pub(super) fn choose_reader<T: Copy + PartialEq>(
    attempt: usize,
    leader: Option<T>,
    candidates: impl Iterator<Item = T> + Clone,
    is_behind: bool,
) -> Option<T> {
    let mut followers = candidates.filter(|candidate| Some(*candidate) != leader);
    let count = followers.clone().count();
    let follower = followers.nth((attempt / 2) % count.max(1));
    let is_leaders_turn = attempt % 2 == usize::from(is_behind);
    if is_leaders_turn {
        leader.or(follower)
    } else {
        follower.or(leader)
    }
}
